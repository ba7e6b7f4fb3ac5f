package certs

import (
	"log/slog"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/base/certs/certstest"
)

var newYear = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

func day(n int) time.Time { return newYear.AddDate(0, 0, n) }

func TestExpiryIsWarnedOf(t *testing.T) {
	cert, key := certstest.WriteValid(t, day(0), day(90))
	source, err := Load(Files{Cert: cert, Key: key})
	if err != nil {
		t.Fatal(err)
	}
	var log strings.Builder
	w := ExpiryWatch{Source: source, Log: slog.New(slog.NewTextHandler(&log, nil))}
	for _, step := range []struct {
		now  time.Time
		want string
	}{
		{day(-1), "not valid yet"}, {day(1), ""}, {day(75), ""}, {day(77), "expires soon"}, {day(77).Add(time.Hour), ""},
		{day(90).Add(-time.Second), "expires soon"}, {day(90).Add(time.Second), "has expired"}, {day(91), ""}, {day(92), "has expired"},
	} {
		log.Reset()
		w.Check(step.now)
		if got := log.String(); !strings.Contains(got, step.want) || (got == "") != (step.want == "") {
			t.Errorf("at %v: %q, want %q", step.now, got, step.want)
		}
	}
}

func TestValidityOfSeveralCertificates(t *testing.T) {
	cert, key := certstest.WriteValid(t, day(0), day(90))
	other, _ := certstest.WriteValid(t, day(-10), day(30))
	first, _ := os.ReadFile(cert)
	second, _ := os.ReadFile(other)
	for _, name := range []string{cert, other} {
		if err := os.WriteFile(name, append(first, second...), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	source, err := Load(Files{Cert: cert, Key: key, ClientCA: other})
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]Validity{cert: {day(0), day(30)}, other: {day(-10), day(90)}} {
		if got := source.Validities()[name]; !got.From.Equal(want.From) || !got.Until.Equal(want.Until) {
			t.Errorf("%s: %v, want %v", name, got, want)
		}
	}
}
