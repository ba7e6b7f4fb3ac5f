package main

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/testkit/golden"
	"github.com/gantrymq/gantry/internal/testkit/sim"
)

func allScenarios(t *testing.T) (root string, all []scenario) {
	root, err := golden.Root()
	if err == nil {
		all, err = readScenarios(root, nil, source{})
	}
	if err != nil || len(all) == 0 {
		t.Fatalf("got %d scenarios and the error %v", len(all), err)
	}
	return root, all
}

func TestEveryScenarioHasAProof(t *testing.T) {
	_, all := allScenarios(t)
	for _, sc := range all {
		plan := sc.from.fixed
		if len(plan.Proofs) == 0 && len(plan.Breaks) == 0 {
			t.Errorf("%s has no line \"reaches\"", sc.name)
		}
		if plan.Seed != 0 {
			t.Errorf("%s has a seed, which means something else after the next change", sc.name)
		}
		if isProved, exists := slices.Contains(plan.Proofs, sim.Proof{Kind: sim.ByMutation}), slices.Contains(mutationNames(), sc.name); isProved != exists {
			t.Errorf("%s has the line \"reaches mutation\": %t, and a mutation of its name: %t", sc.name, isProved, exists)
		}
	}
}

// A counter that no scenario names is dead code.
func TestEveryCounterHasAScenario(t *testing.T) {
	root, all := allScenarios(t)
	isWanted := map[string]bool{}
	for _, sc := range all {
		for _, p := range sc.from.fixed.Proofs {
			isWanted[p.Name] = isWanted[p.Name] || p.Kind == sim.ByCounter
		}
	}
	counter := regexp.MustCompile(`(?m)^\s*base\.Reached(?:If)?\(.*"([a-z0-9-]+)"\)`)
	err := filepath.WalkDir(root, func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") {
			return err
		}
		text, err := os.ReadFile(path)
		if !strings.Contains(string(text), "base.Reached") {
			return err
		}
		for _, match := range counter.FindAllStringSubmatch(string(text), -1) {
			if !isWanted[match[1]] {
				t.Errorf("%s: no scenario reaches the counter %s", path, match[1])
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestAScenarioMustComeToItsCase(t *testing.T) {
	counter, mutation := sim.Proof{Kind: sim.ByCounter, Name: "c"}, sim.Proof{Kind: sim.ByMutation}
	var (
		passes        = sim.Outcome{}
		misses        = sim.Outcome{Unproved: []sim.Proof{counter}}
		fails         = sim.Outcome{Broken: hung}
		passesOutside = sim.Outcome{Outside: "three faults"}
		failsOutside  = sim.Outcome{Broken: hung, Outside: "three faults"}
	)
	for name, c := range map[string]struct {
		proof sim.Proof
		runs  []sim.Outcome // the last one repeats
		ok    bool
		count int
	}{
		"the first seed":        {counter, []sim.Outcome{passes}, true, 1},
		"a later seed":          {counter, []sim.Outcome{misses, misses, passes}, true, 3},
		"no seed":               {counter, []sim.Outcome{misses}, false, seedsForCase},
		"a failure on the way":  {counter, []sim.Outcome{misses, fails, passes}, false, 2},
		"outside the model":     {counter, []sim.Outcome{passesOutside}, false, 1},
		"the mutation fails":    {mutation, []sim.Outcome{passes, passes, passes, fails}, true, 4},
		"the mutation passes":   {mutation, []sim.Outcome{passes}, false, 2 * seedsForCase},
		"it fails only outside": {mutation, []sim.Outcome{passes, failsOutside, passes}, false, 2 * seedsForCase},
	} {
		count := 0
		sc := scenario{"s", source{first: 1, fixed: &sim.Plan{Proofs: []sim.Proof{c.proof}}}}
		v := sc.judge(func(_ uint64, chosen string) (r result) {
			if isMutant := c.proof == mutation && count%2 == 1; isMutant != (chosen == "s") {
				t.Errorf("%s: run %d has the mutation %q", name, count, chosen)
			}
			r.Outcome = c.runs[min(count, len(c.runs)-1)]
			count++
			return r
		})
		if v.isOK != c.ok || count != c.count {
			t.Errorf("%s: got %v after %d runs (%s), want %v after %d", name, v.isOK, count, v.text, c.ok, c.count)
		}
	}
}
