package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/testkit/sim"
)

const (
	// mayMiss is how many of the mutations the new seeds of a whole table may miss.
	mayMiss = 3
	// searchTime is the CPU time after which the search for one fault ends. Most of a table's time goes to those that it misses.
	searchTime = 2 * time.Minute
)

// table searches for each mutation and each known fault, or for those that the arguments name. A fault
// that the search misses still has its effect, because the scenario of its name must fail with it.
func table(s *simulator, flags source) error {
	all := mutationNames()
	for _, k := range sim.AllKnown {
		all = append(all, string(k))
	}
	names, allowed := flag.Args()[1:], 0
	if len(names) == 0 {
		names, allowed = all, mayMiss
	}
	if i := slices.IndexFunc(names, func(name string) bool { return !slices.Contains(all, name) }); i >= 0 {
		return fmt.Errorf("%q is none of %v", names[i], all)
	}
	fmt.Printf("Seeds from %d.\n\n| fault | CPU until a new seed finds it | seed | broken promise |\n|---|--:|--:|---|\n", flags.first)
	var errs []error
	for _, name := range names {
		from, isKnown := source{first: flags.first, mutation: name, features: featuresOf[name] + " -outside"}, !slices.Contains(mutationNames(), name)
		if isKnown {
			from.mutation, from.known = "", []sim.Known{sim.Known(name)}
		}
		cpu, finding, err := s.find(name, from)
		errs = append(errs, err)
		found := finding != nil
		if found {
			fmt.Printf("| %s | %.0f s | %d | %s: %.140s |\n", name, cpu.Seconds(), finding.seed, finding.Broken, strings.Join(strings.Fields(finding.Failure), " "))
		} else {
			fmt.Printf("| %s | not in %.0f s | | |\n", name, cpu.Seconds())
		}
		switch {
		case !found && isKnown:
			errs = append(errs, fmt.Errorf("%s was not found", name))
		case !found:
			allowed--
		}
	}
	if allowed < 0 {
		errs = append(errs, errors.New("too many mutations were not found"))
	}
	return errors.Join(errs...)
}

// find returns the first run that shows a fault, or nil. A failure counts only if its run is inside the
// fault model, and its seed passes without the fault.
func (s *simulator) find(name string, from source) (cpu time.Duration, finding *trial, err error) {
	for t := range s.trials(from, 0) {
		cpu += t.cpu
		if t.failed() && t.isInside() {
			plain := from.plan(t.seed)
			plain.Known = nil
			r := s.run(plain, "")
			if !r.failed() {
				return cpu, &t, err
			}
			err = errors.Join(err, fmt.Errorf("%s also fails without %s: %s: %.300s", from.command(t.seed), name, r.Broken, r.Failure))
		}
		if cpu >= cmp.Or(*maxCPU, searchTime) {
			break
		}
	}
	return cpu, nil, err
}
