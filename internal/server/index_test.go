package server

import (
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"testing"
)

func TestPortWithoutConsoleSaysHowToGetIt(t *testing.T) {
	compose, err := os.ReadFile("../../deploy/compose/single.yaml")
	variables := regexp.MustCompile(`\$\{(GANTRY_CONSOLE_\w+)`).FindAllStringSubmatch(string(compose), -1)
	if err != nil || len(variables) != 2 {
		t.Fatalf("the compose file passes on %q, %v", variables, err)
	}
	for _, tc := range []struct {
		http     HTTPOptions
		loopback bool
		says     string
		advises  bool
	}{
		{HTTPOptions{Console: true}, false, "it has no user", true},
		{HTTPOptions{}, true, "only for monitoring", true},
		{HTTPOptions{Console: true}, true, "is starting", false},
		{HTTPOptions{Console: true, User: "op"}, false, "is starting", false},
	} {
		w := httptest.NewRecorder()
		(&httpServer{loopback: tc.loopback}).index(&Options{HTTP: tc.http, Version: "<b>"})(w, nil)
		page := w.Body.String()
		if !strings.Contains(page, tc.says) || strings.Contains(page, "<b>") {
			t.Errorf("%+v: %s", tc, page)
		}
		for _, advice := range []string{"export " + variables[0][1], "export " + variables[1][1], "docker compose -f single.yaml up"} {
			if strings.Contains(page, advice) != tc.advises {
				t.Errorf("%+v: %q in %s", tc, advice, page)
			}
		}
	}
}
