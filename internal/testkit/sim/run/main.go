// Run builds the simulator and runs it. docs/internals/simulator.md has examples.
//
// Usage:
//
//	go run ./internal/testkit/sim/run [flags] [search | scenarios [NAME...] | table [NAME...] | print]
//
// search runs the plans of seeds until one fails, and then drops the steps that the failure does
// not need. scenarios runs those in the directory of that name, and checks that each comes to its case.
// table measures how soon a search finds each mutation and known fault. print prints a plan.
package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/testkit/sim"
)

const command = "go run ./internal/testkit/sim/run"

var (
	firstSeed = flag.Uint64("seed", 0, "the first seed; 0 takes a random one, or that of -plan")
	runs      = flag.Int("runs", 0, "end a search after so many seeds; without any limit it runs one")
	minFaults = flag.Int("faults", 0, "end a search after so many faults; planned actions do not count")
	maxCPU    = flag.Duration("cpu", 0, "end a search after so much CPU time; for table, 2m for each fault")
	jobs      = flag.Int("jobs", runtime.NumCPU(), "how many runs go on at a time")
	twice     = flag.Bool("twice", false, "run each plan twice, and fail unless the traces are equal")
	keepGoing = flag.Bool("keep-going", false, "only list a seed that fails, and go on")
	shrinkFor = flag.Duration("shrink", 3*time.Minute, "the most CPU time for dropping the steps that a failure does not need")

	planFile = flag.String("plan", "", "run the plan in this `file`, instead of the plans of seeds")
	keep     = flag.String("keep", "", "run only these `steps` of the plan, counted from 0, such as 0-3,7 or none")
	only     = flag.String("only", "", "run only the seeds whose plans have all these `features`: shapes, traits, workloads, steps or outside, with | between alternatives and - before an unwanted one")
	known    = flag.String("known", "", "switch these known `faults` on, separated by commas, or all")
	mutant   = flag.String("mutation", "", "put the mended fault of this `name` back")

	buildDir    = flag.String("dir", "", "keep the test binary in this `directory`, which saves linking it again")
	logFile     = flag.String("log", "", "write the servers' logs of one run to this `file`")
	wireFile    = flag.String("wire", "", "write the network's segments of one run to this `file`")
	profileFile = flag.String("profile", "", "write a CPU profile of one run to this `file`")
	coverFile   = flag.String("cover", "", "report what the runs do not reach of the broker's code, and write their coverage profile to this `file`")
)

// errFailed is returned after a failure has been printed.
var errFailed = errors.New("FAILED")

func main() {
	flag.Usage = func() {
		fmt.Fprintf(os.Stderr, "Usage: %s [flags] [search | scenarios [NAME...] | table [NAME...] | print]\nSee docs/internals/simulator.md.\n", command)
		flag.PrintDefaults()
	}
	flag.Parse()
	if err := run(cmp.Or(flag.Arg(0), "search")); err != nil {
		fmt.Fprintln(os.Stderr, "sim:", err)
		os.Exit(1)
	}
}

// outputFiles returns those that the flags name.
func outputFiles() []string {
	return slices.DeleteFunc([]string{*logFile, *wireFile, *profileFile}, func(name string) bool { return name == "" })
}

func run(verb string) error {
	plans, err := plansOfFlags()
	switch {
	case err != nil:
		return err
	case *jobs < 1 || *runs < 0:
		return errors.New("-jobs must be 1 or more, and -runs not negative")
	case verb != "table" && verb != "scenarios" && flag.NArg() > 1:
		return fmt.Errorf("%s takes no arguments; flags come before it", verb)
	case *coverFile != "" && (plans.mutation != "" || verb == "table"): // Go's coverage reads a file from the disk, and not from the overlay
		return errors.New("-cover cannot be used with mutations")
	case verb == "print":
		_, err := fmt.Print(plans.plan(plans.first))
		return err
	}
	do := map[string]func(*simulator, source) error{"search": search, "scenarios": scenarios, "table": table}[verb]
	if do == nil {
		return fmt.Errorf("%q is none of search, scenarios, table and print", verb)
	}
	for _, name := range outputFiles() {
		if err := os.WriteFile(name, nil, 0o600); err != nil {
			return err
		}
	}
	dir := *buildDir
	if dir == "" {
		if dir, err = os.MkdirTemp("", "gantry-sim-"); err != nil {
			return err
		}
		defer os.RemoveAll(dir)
	}
	fmt.Fprintln(os.Stderr, "sim: building; the first time takes some minutes")
	s, err := build(dir)
	if err != nil {
		return err
	}
	err = do(s, plans)
	if s.coverage != nil {
		err = errors.Join(err, s.coverage.report(os.Stdout, s.root), os.WriteFile(*coverFile, []byte(s.coverage.profile()), 0o600))
	}
	return err
}

// A source gives the plan of each seed.
type source struct {
	first    uint64
	known    []sim.Known
	mutation string
	features string // see featuresOf
	file     string
	fixed    *sim.Plan // that of the file
	keep     []int     // nil: all steps
}

func plansOfFlags() (s source, err error) {
	s = source{first: *firstSeed, mutation: *mutant, file: *planFile, features: *only}
	if s.known, err = sim.AddKnown(nil, strings.FieldsFunc(*known, func(r rune) bool { return r == ',' })); err != nil {
		return s, fmt.Errorf("-known: %w", err)
	}
	if s.keep, err = parseSteps(*keep); err != nil {
		return s, fmt.Errorf("-keep: %w", err)
	}
	if names := mutationNames(); s.mutation != "" && !slices.Contains(names, s.mutation) {
		return s, fmt.Errorf("-mutation: %q is none of %v", s.mutation, names)
	}
	if s.file != "" {
		if s.fixed, err = readPlan(s.file); err != nil {
			return s, err
		}
		if err := s.plan(0).Check(); err != nil {
			return s, fmt.Errorf("%s: %w", s.file, err)
		}
		s.first = cmp.Or(s.first, s.fixed.Seed, 1)
	}
	s.first = cmp.Or(s.first, 1+rand.Uint64N(1e9))
	if s.first, err = s.firstWithFeatures(); err != nil {
		return s, fmt.Errorf("-only: %w", err)
	}
	if kept := len(s.plan(s.first).Steps); kept < len(s.keep) {
		return s, fmt.Errorf("-keep: the plan has no step %d; the first is 0", s.keep[kept])
	}
	return s, nil
}

func readPlan(file string) (*sim.Plan, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	p, err := sim.ParsePlan(string(text))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return p, nil
}

func (s source) plan(seed uint64) *sim.Plan {
	var p sim.Plan
	if s.fixed != nil {
		p = *s.fixed
		p.Seed, p.Known = seed, slices.Compact(slices.Sorted(slices.Values(slices.Concat(p.Known, s.known))))
	} else {
		p = *sim.Draw(seed, s.known)
	}
	if s.keep != nil {
		all := p.Steps
		p.Steps = nil
		for _, i := range s.keep {
			if i < len(all) {
				p.Steps = append(p.Steps, all[i])
			}
		}
	}
	return &p
}

// command returns the command that runs the plan of a seed.
func (s source) command(seed uint64) string {
	words := []string{command, "-seed", fmt.Sprint(seed)}
	add := func(flag, value string) {
		if value != "" {
			words = append(words, flag, value)
		}
	}
	add("-dir", *buildDir)
	add("-plan", s.file)
	add("-known", strings.ReplaceAll(strings.Trim(fmt.Sprint(s.known), "[]"), " ", ","))
	add("-mutation", s.mutation)
	if *twice {
		words = append(words, "-twice")
	}
	if s.keep != nil {
		add("-keep", formatSteps(s.keep))
	}
	return strings.Join(words, " ")
}
