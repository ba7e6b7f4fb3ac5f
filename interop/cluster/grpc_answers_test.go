//go:build interop

package cluster

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// otherAnswers has the status codes of the answers that differ from the genuine
// proxy's on purpose, by section and request.
var otherAnswers = map[string]string{
	// Calls do not depend on settings.
	"settings and heartbeat: heartbeat before settings": "20000",
	"receive: without settings":                         "40401",
	"the rest: termination of an unknown client":        "20000",
	"the rest: heartbeat after termination":             "20000",

	// Go gets single messages of an ordered group; an unknown group has the defaults.
	"settings and heartbeat: push consumer, fifo group":      "20000",
	"settings and heartbeat: simple consumer, fifo group":    "20000",
	"settings and heartbeat: simple consumer, unknown group": "20000",

	// Each message has an entry, delays are longer, transactions end late or twice.
	"send: two messages":             "20000",
	"send: delay 25 h":               "20000",
	"transaction: commit":            "20000",
	"transaction: commit again":      "20000",
	"transaction: commit after that": "20000",

	// The code names the client's mistake.
	"send: unknown topic":              "40402",
	"transaction: unknown transaction": "40008",
	"recall: bad handle":               "40000",
	"recall: no handle":                "40000",
	"receive: unknown topic":           "40402",
	"receive: broken sql":              "40010",
	"acknowledge: two, one bad":        "30000",
	"acknowledge: bad handle":          "40013",
	"acknowledge: no entry":            "40000",
	"acknowledge: change after ack":    "40013",
	"acknowledge: change, bad handle":  "40013",

	// Lite topics came with 5.5; this group is bound to none.
	"the rest: sync lite subscription": "40002",

	// A rejected change returns the old handle.
	"acknowledge: change to 13 h":           "40011",
	"acknowledge: change an expired handle": "40013",
}

// incidental matches the texts of statuses, times, and blanks that protojson varies.
var incidental = regexp.MustCompile(`(\d{5} [A-Z_]+) "(?:\\.|[^"\\])*"|,"message":"(?:\\.|[^"\\])*"|(grpc \w+):.*|\| after \d+ s| `)

// TestGRPCAnswers compares the answers to single requests, good and bad, with those
// that RocketMQ's proxy 5.4.0 gave to the same program.
func TestGRPCAnswers(t *testing.T) {
	skipIfShort(t)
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
		if codes, ok := otherAnswers[section+": "+request]; ok {
			if code, _, _ := strings.Cut(answer, " "); !slices.Contains(strings.Fields(codes), code) {
				t.Errorf("%s: %s, want %s", section, line, codes)
			}
		} else if incidental.ReplaceAllString(line, "$1$2") != incidental.ReplaceAllString(want[i], "$1$2") {
			t.Errorf("%s:\n got %s\nwant %s", section, line, want[i])
		}
	}
}
