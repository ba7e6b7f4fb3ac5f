//go:build interop

package cluster

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// otherAnswers has the status codes of the answers that differ from the genuine
// proxy's on purpose, by section and request.
var otherAnswers = map[string]string{}

// incidental matches the texts of statuses, times, and blanks that protojson varies.
var incidental = regexp.MustCompile(`(\d{5} [A-Z_]+) "(?:\\.|[^"\\])*"|,"message":"(?:\\.|[^"\\])*"|(grpc \w+):.*|\| after \d+ s| `)

// TestGRPCAnswers compares the answers to single requests, good and bad, with those
// that RocketMQ's proxy 5.4.0 gave to the same program.
func TestGRPCAnswers(t *testing.T) {
	t.Parallel()
	raw := grpcGoProgram(t, "raw")
	p, endpoint := startGRPCPair(t)
	suffix := newSuffix()
	createGRPCScenarios(t, p.broker, "raw", suffix, grpcScenarios...)
	ours, runErr := exec.CommandContext(t.Context(), raw, endpoint, suffix).Output()
	genuine, err := os.ReadFile(filepath.Join("testdata", "grpc-answers-5.4.0.txt"))
	got, want := strings.Split(string(ours), "\n"), strings.Split(string(genuine), "\n")
	if err = cmp.Or(runErr, err); err != nil || len(got) != len(want) {
		t.Fatalf("%d lines, want %d: %v\n%s", len(got), len(want), err, ours)
	}
	var section string
	for i, line := range got {
		if title, ok := strings.CutPrefix(line, "# "); ok {
			section = title
		}
		request, answer, _ := strings.Cut(line, " | ")
		if code, ok := otherAnswers[section+": "+request]; ok {
			if !strings.HasPrefix(answer, code) {
				t.Errorf("%s: %s, want %s", section, line, code)
			}
		} else if incidental.ReplaceAllString(line, "$1$2") != incidental.ReplaceAllString(want[i], "$1$2") {
			t.Errorf("%s:\n got %s\nwant %s", section, line, want[i])
		}
	}
}
