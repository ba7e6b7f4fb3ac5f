package main

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
)

const (
	// A scenario runs with several seeds, since each seed means something else after a change.
	seedsOfMended = 2
	// That of a known fault must show it with one of so many.
	seedsOfKnown = 12
	// outsidePrefix marks a scenario that leaves the fault model. Any other would lose most of its checks there unnoticed.
	outsidePrefix = "outside-"
)

// scenarios runs the failures that were fixed, which must pass, and those of known faults, which must
// fail. So nobody can fix a known fault and leave its checks switched off.
func scenarios(s *simulator, flags source) error {
	files, err := filepath.Glob(filepath.Join(s.root, simDir, "scenarios", "*.txt"))
	if err != nil {
		return err
	}
	failures := 0
	for _, file := range files {
		from := source{file: filepath.Join(simDir, "scenarios", filepath.Base(file)), mutation: flags.mutation}
		if from.fixed, err = readPlan(file); err != nil {
			return err
		}
		from.first = cmp.Or(from.fixed.Seed, 1)
		if !s.runScenario(strings.TrimSuffix(filepath.Base(file), ".txt"), from) {
			failures++
		}
	}
	fmt.Printf("sim: %d passed, %d failed\n", len(files)-failures, failures)
	if failures > 0 {
		return errFailed
	}
	return nil
}

func (s *simulator) runScenario(name string, from source) (ok bool) {
	isKnown, seeds := len(from.fixed.Known) > 0, cmp.Or(*runs, seedsOfMended)
	if isKnown {
		seeds = seedsOfKnown
	}
	for t := range s.trials(from, seeds) {
		switch {
		case slices.Contains(from.fixed.Breaks, t.Broken):
			fmt.Printf("ok   %s still fails: %s: %.200s\n", name, t.Broken, t.Failure)
			return true
		case !t.failed() && t.isInside() == strings.HasPrefix(name, outsidePrefix):
			fmt.Printf("FAIL %s: seed %d runs %s; a scenario leaves the fault model only if its name begins with %s\n", name, t.seed, t.place(), outsidePrefix)
			return false
		case t.failed():
			fmt.Printf("FAIL %s: %s: %s\n", name, t.Broken, t.Failure)
			s.explain(from, t)
			return false
		}
	}
	if isKnown {
		fmt.Printf("FAIL %s passes with %d seeds: if the fault is mended, remove %v from known.go and from this scenario\n", name, seeds, from.fixed.Known)
	} else {
		fmt.Printf("ok   %s\n", name)
	}
	return !isKnown
}
