package bench

import (
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"math"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"testing"
	"time"
)

var (
	guard       = flag.Bool("guard", false, "compare the costs of a message with "+guardFile)
	guardUpdate = flag.Bool("guard.update", false, "store the costs of a message in "+guardFile)
)

const (
	guardFile = "testdata/guard.json"

	allowed = 1.25
	// CPU ratios differ between processors, kernels and file systems.
	allowedCPUElsewhere = 2.5
	// Background work adds a few allocations and system calls to counts near 0.
	countSlack = 0.02
)

// A cost is what one message of a load takes.
type cost struct {
	CPUToCopy    float64 `json:"cpuToCopy"`
	CPUToCompute float64 `json:"cpuToCompute"`
	Allocations  float64 `json:"allocations"`
	Syscalls     float64 `json:"ioCalls"`
}

type costs struct {
	Machine string          `json:"machine"`
	Loads   map[string]cost `json:"loads"`
}

// costsOf takes for each figure of a load the round of that rank, the best being 0,
// and the lower quartile of each yardstick: its median would hide a loss on a busy
// machine, and its best could be luck. For the computation it is at most the third best.
func costsOf(rounds []round, rank int) costs {
	ranked := func(name string, rank int, figure func(Result) float64) float64 {
		var all []float64
		for _, r := range rounds {
			all = append(all, figure(r[name]))
		}
		slices.Sort(all)
		return all[rank]
	}
	short := func(v float64) float64 { return math.Round(v*1000) / 1000 }
	c := costs{Machine(os.TempDir()), make(map[string]cost)}
	for name := range rounds[0] {
		if name == "copy" || name == "compute" {
			continue
		}
		cpu := ranked(name, rank, CPU.Of)
		c.Loads[name] = cost{
			short(cpu / ranked("copy", len(rounds)/4, CPU.Of)),
			short(cpu / ranked("compute", min(len(rounds)/4, 2), CPU.Of)),
			short(ranked(name, rank, func(r Result) float64 { return r.Allocations })),
			short(ranked(name, rank, func(r Result) float64 { return r.Syscalls })),
		}
	}
	return c
}

// losses names the costs that are too far above the stored ones.
func (c costs) losses(stored costs) (found []string) {
	allowedCPU := allowed
	if c.Machine != stored.Machine {
		allowedCPU = allowedCPUElsewhere
	}
	for name, now := range c.Loads {
		was := stored.Loads[name]
		if now.CPUToCopy > was.CPUToCopy*allowedCPU && now.CPUToCompute > was.CPUToCompute*allowedCPU {
			found = append(found, fmt.Sprintf("%s: %v times the CPU time of the copy, was %v", name, now.CPUToCopy, was.CPUToCopy))
		}
		if now.Allocations > was.Allocations*allowed+countSlack {
			found = append(found, fmt.Sprintf("%s: %v allocations a message, were %v", name, now.Allocations, was.Allocations))
		}
		if now.Syscalls > was.Syscalls*allowed+countSlack {
			found = append(found, fmt.Sprintf("%s: %v reads and writes a message, were %v", name, now.Syscalls, was.Syscalls))
		}
	}
	slices.Sort(found)
	return found
}

// byCopyAlone returns c without the second yardstick. That one varies most, so it may
// excuse a loss only after the last round.
func (c costs) byCopyAlone() costs {
	c.Loads = maps.Clone(c.Loads)
	for name, load := range c.Loads {
		load.CPUToCompute = 0
		c.Loads[name] = load
	}
	return c
}

func measureRound(t *testing.T) round {
	r := make(round)
	must(t, Warm(guardCase.Space(), func() error {
		if !t.Run("yardsticks", r.yardsticks) || !t.Run("store", r.store) || !t.Run("broker", r.broker) {
			t.FailNow()
		}
		return nil
	}))
	line := "µs of CPU:"
	for _, name := range slices.Sorted(maps.Keys(r)) {
		line += fmt.Sprintf("  %s %.2f", name, r[name].CPU)
	}
	t.Log(line)
	return r
}

// TestGuard fails when a message costs more than is stored, in every round.
func TestGuard(t *testing.T) {
	if !*guard && !*guardUpdate {
		t.Skip("measures; see -guard")
	}
	// With one processor no thread spins, and the number of cores does not matter.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	defer debug.SetGCPercent(debug.SetGCPercent(100))
	const atLeast, beforeFailing, forStoring, patience = 7, 9, 20, 45 * time.Second
	var rounds []round
	if *guardUpdate {
		for range forStoring {
			rounds = append(rounds, measureRound(t))
		}
		text, err := json.MarshalIndent(costsOf(rounds, 2), "", "\t") // a lucky round must not set the standard
		must(t, err)
		must(t, os.WriteFile(guardFile, append(text, '\n'), 0o644))
		return
	}
	var stored, now costs
	text, err := os.ReadFile(guardFile)
	must(t, err)
	must(t, json.Unmarshal(text, &stored))
	began := time.Now()
	mayGoOn := func() bool { return len(rounds) < beforeFailing || time.Since(began) < patience }
	for len(rounds) < atLeast || now.losses(stored.byCopyAlone()) != nil && mayGoOn() {
		rounds = append(rounds, measureRound(t))
		now = costsOf(rounds, 0)
	}
	t.Logf("%d rounds on %s; stored on %s", len(rounds), now.Machine, stored.Machine)
	for _, name := range slices.Sorted(maps.Keys(now.Loads)) {
		t.Logf("%-12s %+v, stored %v", name, now.Loads[name], stored.Loads[name])
	}
	for _, loss := range now.losses(stored) {
		t.Errorf("%s; if that is intended, run with -guard.update", loss)
	}
}

func TestLosses(t *testing.T) {
	of := func(copyCPU, computeCPU float64, put Result) round {
		return round{"copy": {CPU: copyCPU}, "compute": {CPU: computeCPU}, "put": put}
	}
	for _, c := range []struct {
		name, storedOn string
		rounds         []round
		want           int
	}{
		{"24 % more", "", []round{of(1, 1, Result{CPU: 1.24, Allocations: 0.01, Syscalls: 1.24})}, 0},
		{"30 % more", "", []round{of(1, 1, Result{CPU: 1.3, Allocations: 1, Syscalls: 1.3})}, 3},
		{"a busy neighbour", "", []round{of(1, 1.5, Result{CPU: 1.5})}, 0},
		{"one good round", "", []round{of(0.5, 0.5, Result{CPU: 9}), of(1, 1, Result{CPU: 1}), of(1, 1, Result{CPU: 9}), of(1, 1, Result{CPU: 9})}, 0},
		{"slow rounds hide no loss", "", []round{of(1, 1, Result{CPU: 1.3}), of(2, 2, Result{CPU: 3}), of(2, 2, Result{CPU: 3})}, 1},
		{"counts hold on another machine", "other", []round{of(1, 1, Result{CPU: 2, Syscalls: 1.3})}, 1},
		{"far more CPU on another machine", "other", []round{of(1, 1, Result{CPU: 3})}, 1},
	} {
		stored := costsOf([]round{of(1, 1, Result{CPU: 1, Syscalls: 1})}, 0)
		stored.Machine += c.storedOn
		if got := costsOf(c.rounds, 0).losses(stored); len(got) != c.want {
			t.Errorf("%s: %q, want %d losses", c.name, got, c.want)
		}
	}
}
