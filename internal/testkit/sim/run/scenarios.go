package main

import (
	"flag"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/gantrymq/gantry/internal/testkit/sim"
)

const (
	// seedsForCase is the number of seeds of which one must bring a scenario to its case. One fixed seed
	// would not do, because a seed means something else after the next change.
	seedsForCase = 16
	// outsidePrefix marks a scenario that leaves the fault model. Any other would lose most of its checks there unnoticed.
	outsidePrefix = "outside-"
)

// A scenario is a plan in the directory of that name.
type scenario struct {
	name string
	from source
}

// A verdict is the result of all runs of a scenario.
type verdict struct {
	isOK   bool
	text   string
	failed *trial // the run that has broken a promise, if any
	cpu    time.Duration
}

// scenarios runs the scenarios that the arguments name, or all. A fixed failure must pass and come to its
// case. A known fault must still fail, so nobody can fix it and leave its checks switched off.
func scenarios(s *simulator, flags source) error {
	all, err := readScenarios(s.root, flag.Args()[1:], flags)
	if err != nil {
		return err
	}
	verdicts := make([]verdict, len(all))
	var running errgroup.Group
	running.SetLimit(*jobs)
	for i, sc := range all {
		running.Go(func() error {
			v := sc.judge(func(seed uint64, mutation string) result { return s.run(sc.from.plan(seed), mutation) })
			fmt.Printf("%-4s %s: %s, %.1f s of CPU\n", map[bool]string{true: "ok", false: "FAIL"}[v.isOK], sc.name, v.text, v.cpu.Seconds())
			verdicts[i] = v
			return nil
		})
	}
	_ = running.Wait() // no scenario returns an error
	failures := 0
	for i, v := range verdicts {
		if !v.isOK {
			failures++
		}
		if v.failed != nil && !*keepGoing {
			s.explain(all[i].from, *v.failed)
		}
	}
	fmt.Printf("sim: %d passed, %d failed\n", len(all)-failures, failures)
	if failures > 0 {
		return errFailed
	}
	return nil
}

// readScenarios reads the named scenarios, or all if there is no name.
func readScenarios(root string, names []string, flags source) (all []scenario, err error) {
	if len(names) == 0 {
		files, err := filepath.Glob(filepath.Join(root, simDir, "scenarios", "*.txt"))
		if err != nil {
			return nil, err
		}
		for _, file := range files {
			names = append(names, strings.TrimSuffix(filepath.Base(file), ".txt"))
		}
	}
	for _, name := range names {
		from := source{first: max(*firstSeed, 1), file: filepath.Join(simDir, "scenarios", name+".txt"), mutation: flags.mutation}
		if from.fixed, err = readPlan(filepath.Join(root, from.file)); err != nil {
			return nil, err
		}
		all = append(all, scenario{name, from})
	}
	return all, nil
}

// judge runs one seed after the other until one has come to the scenario's case, and at least as many as
// -runs asks for. All these runs must pass.
func (sc scenario) judge(run func(seed uint64, mutation string) result) (v verdict) {
	plan := sc.from.fixed
	needsMutation := slices.Contains(plan.Proofs, sim.Proof{Kind: sim.ByMutation}) && *coverFile == ""
	var missing []sim.Proof
	tried, reached := 0, 0
	for ; tried < *runs || (reached == 0 && tried < seedsForCase); tried++ {
		t := trial{seed: sc.from.first + uint64(tried)}
		t.result = run(t.seed, sc.from.mutation)
		v.cpu += t.cpu
		switch {
		case slices.Contains(plan.Breaks, t.Broken):
			v.isOK, v.text = true, fmt.Sprintf("still fails: %s: %.200s", t.Broken, t.Failure)
			return v
		case t.failed():
			v.failed, v.text = &t, fmt.Sprintf("seed %d: %s: %s", t.seed, t.Broken, t.Failure)
			return v
		case t.isInside() == strings.HasPrefix(sc.name, outsidePrefix):
			v.text = fmt.Sprintf("seed %d runs %s; a scenario leaves the fault model only if its name begins with %s", t.seed, t.place(), outsidePrefix)
			return v
		}
		missing = t.Unproved
		if needsMutation && len(missing) == 0 {
			mutant := run(t.seed, sc.name)
			v.cpu += mutant.cpu
			if !mutant.failed() || !mutant.isInside() {
				missing = []sim.Proof{{Kind: sim.ByMutation}}
			}
		}
		if len(missing) == 0 && len(plan.Known) == 0 {
			reached++
		}
	}
	switch {
	case len(plan.Known) > 0:
		v.text = fmt.Sprintf("passes with %d seeds; if the fault is fixed, remove %v from known.go and from this scenario", tried, plan.Known)
	case reached == 0:
		v.text = fmt.Sprintf("none of %d seeds comes to its case; the last one does not reach %v", tried, missing)
	default:
		v.isOK, v.text = true, fmt.Sprintf("comes to its case with %d of %d seeds", reached, tried)
	}
	return v
}
