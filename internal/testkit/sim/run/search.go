package main

import (
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/testkit/sim"
)

// A trial is the run of one seed.
type trial struct {
	seed uint64
	result
}

// trials runs the plans of the seeds of a source, some at a time, and yields them in order. limit, unless
// it is 0, is the number of seeds.
func (s *simulator) trials(from source, limit int) iter.Seq[trial] {
	run := s.run
	if *twice {
		run = s.runTwice
	}
	return func(yield func(trial) bool) {
		nextSeed, stop := iter.Pull(from.seeds())
		defer stop()
		var running []chan trial
		defer func() {
			for _, done := range running {
				<-done
			}
		}()
		for started := 0; ; {
			for ; len(running) < *jobs && (limit == 0 || started < limit); started++ {
				seed, _ := nextSeed()
				done := make(chan trial, 1)
				running = append(running, done)
				go func() { done <- trial{seed, run(from.plan(seed), from.mutation)} }()
			}
			if len(running) == 0 {
				return
			}
			t := <-running[0]
			running = running[1:]
			if !yield(t) {
				return
			}
		}
	}
}

// totals are the sums over some runs.
type totals struct {
	runs, failures, checked int
	faults, planned         sim.Tally
	messages, changes       sim.Tally
	excused, excusedChecks  sim.Tally
	cpu, simulated          time.Duration
	memory                  uint64
	// inside has the runs that have stayed inside the fault model, and recommended those of them with that set-up.
	inside, recommended share
}

// A share is a part of the runs.
type share struct {
	runs int
	cpu  time.Duration
}

func (s *share) add(r result) { s.runs, s.cpu = s.runs+1, s.cpu+r.cpu }

func (t *totals) describe(s share) string {
	return fmt.Sprintf("%.0f %% of the runs and %.0f %% of the CPU time", 100*float64(s.runs)/float64(t.runs), 100*s.cpu.Seconds()/t.cpu.Seconds())
}

func (t *totals) add(p *sim.Plan, r result) {
	t.runs++
	if r.isInside() {
		t.inside.add(r)
		if p.IsRecommended() {
			t.recommended.add(r)
		}
	}
	t.faults.Add(r.Faults)
	t.planned.Add(r.Planned)
	t.messages.Add(r.Messages)
	t.changes.Add(r.Changes)
	t.checked += r.Checked
	t.excused.Add(r.Excused)
	t.excusedChecks.Add(r.ExcusedChecks)
	t.cpu, t.simulated, t.memory = t.cpu+r.cpu, t.simulated+r.Simulated, max(t.memory, r.Memory)
}

func (t *totals) print(first uint64) {
	fmt.Printf("sim: %d faults in %d runs from seed %d %v\n", t.faults.Sum(), t.runs, first, t.faults)
	fmt.Printf("sim: %d planned actions %v\n", t.planned.Sum(), t.planned)
	fmt.Printf("sim: inside the fault model %s; inside with the recommended set-up %s\n", t.describe(t.inside), t.describe(t.recommended))
	fmt.Printf("sim: %d messages acknowledged, %d changes confirmed\n", t.messages.Sum(), t.changes.Sum())
	fmt.Printf("sim: %s\n", describeExcused(t.checked, t.excused, t.excusedChecks))
	fmt.Printf("sim: %v simulated in %v of CPU, %.0f faults a CPU minute, at most %d MiB\n",
		t.simulated.Round(time.Second), t.cpu.Round(time.Second), float64(t.faults.Sum())/t.cpu.Minutes(), t.memory>>20)
	fmt.Printf("sim: %d passed, %d failed\n", t.runs-t.failures, t.failures)
}

func describeExcused(checked int, excused, otherChecks sim.Tally) string {
	text := fmt.Sprintf("%d messages checked, %d excused", checked, excused.Sum())
	if len(excused) > 0 {
		text += fmt.Sprintf(", which is %.1f %% %v", 100*float64(excused.Sum())/float64(checked), excused)
	}
	if len(otherChecks) > 0 {
		text += fmt.Sprint(", other checks excused ", otherChecks)
	}
	return text
}

func search(s *simulator, from source) error {
	limit := *runs
	if limit == 0 && *minFaults == 0 && *maxCPU == 0 {
		limit = 1
	}
	sum := totals{faults: sim.Tally{}, planned: sim.Tally{}, messages: sim.Tally{}, changes: sim.Tally{}, excused: sim.Tally{}, excusedChecks: sim.Tally{}}
	var failure *trial
	for t := range s.trials(from, limit) {
		sum.add(from.plan(t.seed), t.result)
		printTrial(from, t)
		if t.failed() {
			sum.failures++
		}
		if t.failed() && !*keepGoing {
			failure = &t
			break
		}
		if *minFaults > 0 && sum.faults.Sum() >= *minFaults || *maxCPU > 0 && sum.cpu >= *maxCPU {
			break
		}
	}
	if failure != nil {
		s.explain(from, *failure)
	}
	sum.print(from.first)
	if sum.failures > 0 {
		return errFailed
	}
	return nil
}

// printTrial prints a line for a run. .ci/results.sh sums up the seeds, faults and planned actions of these lines.
func printTrial(from source, t trial) {
	p, verdict := from.plan(t.seed), "ok"
	if t.failed() {
		verdict = "FAIL"
	}
	fmt.Printf("%-4s seed %d: %s %v, %s, %d faults and %d planned actions in %v simulated, %.1f s of CPU, trace %016x, %s\n",
		verdict, t.seed, p.Shape, p.Traits, t.place(), t.Faults.Sum(), t.Planned.Sum(), t.Simulated.Round(time.Second), t.cpu.Seconds(), t.Trace, describeExcused(t.Checked, t.Excused, t.ExcusedChecks))
	if t.failed() {
		fmt.Printf("     %s: %.400s\n", t.Broken, strings.Join(strings.Fields(t.Failure), " "))
	} else if len(t.Unproved) > 0 {
		fmt.Printf("     does not reach %v\n", t.Unproved)
	} else if t.Waived != "" {
		fmt.Printf("     not promised: %.200s\n", strings.Join(strings.Fields(t.Waived), " "))
	}
}

// explain shortens a run that has failed, and prints its story, its plan and its command.
func (s *simulator) explain(from source, t trial) {
	fmt.Printf("\nThis repeats the failure:\n\n\t%s -shrink 0\n", from.command(t.seed))
	if t.Broken != unsettled && t.Broken != hung && len(outputFiles()) == 0 {
		from, t = s.shrink(from, t)
	}
	p := from.plan(t.seed)
	fmt.Printf("\nThe story of a run with %d steps that breaks the same promise:\n\n", t.Steps)
	for _, line := range t.Story {
		fmt.Printf("\t%v\n", line)
	}
	if len(t.Story) == 0 {
		fmt.Println(t.Failure)
	}
	p.Steps = p.Steps[:t.Steps]
	fmt.Printf("\nIts plan. Once the fault is mended, keep that in %s/scenarios:\n\n\t%s\n", simDir, strings.ReplaceAll(p.String(), "\n", "\n\t"))
	if *logFile == "" {
		fmt.Printf("This repeats the story, and writes the servers' logs:\n\n\t%s -log %s\n\n", from.command(t.seed), filepath.Join(os.TempDir(), "servers.log"))
	} else {
		fmt.Printf("The servers' logs are in %s.\n\n", *logFile)
	}
}
