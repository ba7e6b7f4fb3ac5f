//go:build interop && linux

package faults

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/testkit/sim"
)

// runPlan fails the test if a promise is broken. On a real machine, a time limit only ends a hang.
func runPlan(t *testing.T, p *sim.Plan, o sim.Options) sim.Outcome {
	p.Settings = append(p.Settings, strings.Fields(*extra)...)
	o.Pace, o.StopLimit = 20*time.Millisecond, 2*time.Minute
	outcome := sim.Run(newWorld(t), p, o)
	var story strings.Builder
	for _, line := range outcome.Story {
		fmt.Fprintln(&story, line)
	}
	if outcome.Broken != "" {
		p.Steps = p.Steps[:outcome.Steps]
		t.Errorf("%s: %s\n%s\n-faults.seed %d draws these faults again, and the simulator can run their plan:\n%v", outcome.Broken, outcome.Failure, &story, p.Seed, p)
	}
	must(t, os.WriteFile(filepath.Join(t.ArtifactDir(), "faults.log"), []byte(story.String()), 0o600))
	return outcome
}

// The time from killing the master to the next acknowledged send, with default time-outs.
// The median decides, because a busy machine can delay any single failover.
func TestFailOverTime(t *testing.T) {
	skipUnlessAsked(t)
	if testing.Short() {
		t.Skip("depends on the speed of the machine")
	}
	const kills, target = 20, 5 * time.Second
	p := sim.DrawForKernel(12) // three brokers, without an archive
	p.Steps = slices.Repeat([]sim.Step{{Fault: "fail-over-timed", Target: sim.Master}}, kills)
	times := runPlan(t, p, sim.Options{DefaultTimeouts: true}).FailOvers
	if t.Failed() {
		return
	}
	slices.Sort(times)
	fmt.Printf("fail-over in %d kills: least %v, median %v, most %v\n", kills, times[0], times[kills/2], times[kills-1])
	if times[kills/2] > target {
		t.Errorf("want at most %v, got %v", target, times)
	}
}

const (
	// runLength is how long one cluster suffers faults before it is checked.
	runLength = 90 * time.Second
	// checkTime is kept free at the end for the last check.
	checkTime = 15 * time.Second
)

func TestFaults(t *testing.T) {
	skipUnlessAsked(t)
	first, end := cmp.Or(*firstSeed, 1+rand.Uint64N(1e9)), began.Add(*duration-checkTime)
	var started atomic.Uint64
	var wg sync.WaitGroup
	var mu sync.Mutex
	var passed []sim.Outcome
	for range *clusters {
		wg.Go(func() {
			for more := true; more; more = !t.Failed() && time.Until(end) > checkTime {
				p := sim.DrawForKernel(first + started.Add(1) - 1)
				t.Run(fmt.Sprintf("seed=%d,%s,%v", p.Seed, p.Shape, p.Traits), func(t *testing.T) {
					if outcome := runPlan(t, p, sim.Options{Length: min(runLength, max(checkTime, time.Until(end)))}); !t.Failed() {
						mu.Lock()
						defer mu.Unlock()
						passed = append(passed, outcome)
					}
				})
			}
		})
	}
	wg.Wait()
	printTotals(passed, first)
}

func printTotals(passed []sim.Outcome, firstSeed uint64) {
	line := func(format string, args ...any) { fmt.Printf("faults: "+format+"\n", args...) }
	sum := sim.Outcome{Faults: sim.Tally{}, Planned: sim.Tally{}, Excused: sim.Tally{}, Changes: sim.Tally{}}
	for _, o := range passed {
		sum.Faults.Add(o.Faults)
		sum.Planned.Add(o.Planned)
		sum.Checked += o.Checked
		sum.Excused.Add(o.Excused)
		sum.Changes.Add(o.Changes)
		sum.Recoveries = append(sum.Recoveries, o.Recoveries...)
		sum.Expired, sum.Switches, sum.LocksKept = sum.Expired+o.Expired, sum.Switches+o.Switches, sum.LocksKept+o.LocksKept
	}
	if len(passed) == 0 {
		return
	}
	slices.Sort(sum.Recoveries)
	line("%d in the %d runs from seed %d that passed %v", sum.Faults.Sum(), len(passed), firstSeed, sum.Faults)
	line("%d planned actions besides %v", sum.Planned.Sum(), sum.Planned)
	line("in sync again after a median of %v, at most %v", sum.Recoveries[len(sum.Recoveries)/2], slices.Max(sum.Recoveries))
	line("retention deleted %d log files meanwhile; a queue lock survived %d of %d planned switches", sum.Expired, sum.LocksKept, sum.Switches)
	line("%d messages checked, %d excused %v, no other lost, replicas equal", sum.Checked, sum.Excused.Sum(), sum.Excused)
	line("%d changes done, none lost %v; state outside the log equal", sum.Changes.Sum(), sum.Changes)
}
