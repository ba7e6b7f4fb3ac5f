//go:build sim

package sim

import (
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/testkit/sim/model"
)

// The tests of the manual check that each link of the table has its target.
func TestManualListsAllExcuses(t *testing.T) {
	page, err := os.ReadFile("../../../docs/internals/simulator.md")
	if err != nil {
		t.Fatal(err)
	}
	_, table, _ := strings.Cut(string(page), "\n| excuse |")
	table, _, _ = strings.Cut(table, "\n\n")
	listed := map[model.Excuse]string{}
	for _, row := range regexp.MustCompile("\n\\| `(.*?)` \\|.*\\((.*)\\) \\|").FindAllStringSubmatch(table, -1) {
		listed[model.Excuse(row[1])] = path.Join("internals", row[2])
	}
	for _, e := range slices.Concat(slices.Sorted(maps.Keys(listed)), slices.Sorted(maps.Keys(model.Excuses))) {
		if listed[e] != model.Excuses[e] {
			t.Errorf("the rule of %s is %q in the manual, and %q in the model", e, listed[e], model.Excuses[e])
		}
	}
}

func TestPlannedActionsAreCountedApart(t *testing.T) {
	n := &nemesis{group: &group{cluster: &cluster{outcome: Outcome{Faults: Tally{}, Planned: Tally{}}}}}
	for _, f := range faults {
		n.step.Fault = f.name
		n.count(nil)
	}
	if got := n.outcome; len(got.Planned) != len(plannedActions) || got.Planned["restarted"] != 1 || got.Faults["restarted"] != 0 || got.Faults["crashed"] != 1 {
		t.Errorf("the faults are %v, and the planned actions %v", got.Faults, got.Planned)
	}
}
