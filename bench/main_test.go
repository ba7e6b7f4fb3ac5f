package main

import (
	"context"
	"encoding/xml"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/cli/bench"
)

func TestStepsMakeTheReport(t *testing.T) {
	o := options{tools: "unused", dir: t.TempDir(), out: t.TempDir(), scale: 1, timeout: time.Hour}
	burst := func(name string, rate, cpu float64, err error) action {
		return func(_ context.Context, r *runner) error {
			r.Results = []bench.Result{{Name: name, Mode: "burst", Seconds: 1, PerSecond: rate, CPU: cpu}}
			if name == ourName {
				r.Results[0].Limits = []bench.Result{{Name: "copy", Mode: "burst", Seconds: 1, PerSecond: 8000, CPU: 1}}
			}
			return err
		}
	}
	pageHas := func(wanted ...string) {
		t.Helper()
		text, _ := os.ReadFile(filepath.Join(o.out, developersPage+".md"))
		for _, want := range wanted {
			if !strings.Contains(string(text), want) {
				t.Fatalf("%q is missing in:\n%s", want, text)
			}
		}
	}
	steps := []step{
		{"peer", burst("A&B", 3000, 9, errors.New("broken"))},
		{"1", burst(ourName, 6000, 3, nil)}, {"2", burst(ourName, 1000, 3, nil)}, {"3", burst(ourName, 2000, 3, nil)},
	}
	const ourRow = "| `burst` | gantry | 2.00 k/s (1.00 k/s – 6.00 k/s) | 25 % | 3.00 µs | 3.0 × | |\n"
	if err := o.run(t.Context(), steps, nil); err == nil {
		t.Error("the failed step is not reported")
	}
	pageHas(ourRow, "**failed:** broken", "- `burst`, A&B: rate 1.5 ×\n", "- `burst`, copy: rate 4.0 ×\n")

	steps[0].run, steps[1].run = burst("A&B", 500, 1.5, nil), nil
	if err := o.run(t.Context(), steps, []string{"peer"}); err != nil {
		t.Fatal(err)
	}
	pageHas(ourRow, "| | A&B | 500/s |", "- `burst`, A&B: CPU 2.0 ×\n")

	svg, _ := os.ReadFile(filepath.Join(o.out, developersPage, "burst.svg"))
	if err := xml.Unmarshal(svg, new(struct{})); err != nil || !strings.Contains(string(svg), `width="70"`) {
		t.Errorf("want XML with a bar a quarter as long as the limit's: %v\n%s", err, svg)
	}
}

func TestPageShowsEveryCase(t *testing.T) {
	for _, c := range bench.Cases {
		if !regexp.MustCompile(`\.Table "([^"]* )?` + c.Mode + `[ "]`).MatchString(developersTemplate) {
			t.Errorf("no table shows %s", c.Mode)
		}
	}
}
