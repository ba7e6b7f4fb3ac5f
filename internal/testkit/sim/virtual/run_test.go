//go:build sim

package virtual

import (
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"os"
	"runtime/metrics"
	"runtime/pprof"
	"syscall"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/testkit/sim"
	"github.com/gantrymq/gantry/internal/testkit/sim/seeded"
)

var (
	logFile     = flag.String("log", "", "write the servers' logs to this file")
	wireFile    = flag.String("wire", "", "write the segments of the network to this file")
	garbage     = flag.Uint64("garbage", 192, "the MiB of garbage after which it is collected")
	profileFile = flag.String("profile", "", "write a CPU profile to this file")
)

// TestRun runs the plan on standard input. It writes a space to standard output for each
// simulated second, which the watchdog waits for, and then its Result.
func TestRun(t *testing.T) {
	if !seeded.Available() {
		t.Skip("needs the overlay: go run ./internal/testkit/sim/run")
	}
	text, err := io.ReadAll(os.Stdin)
	must(err)
	plan, err := sim.ParsePlan(string(text))
	must(err)
	if profile := create(*profileFile); profile != nil {
		must(pprof.StartCPUProfile(profile))
	}
	// The goroutines of killed processes never end, so neither does the bubble.
	done, never := make(chan struct{}), make(chan struct{})
	time.Local = time.UTC
	cryptotest.SetGlobalRandom(t, plan.Seed)
	seeded.Start(plan.Seed)
	go synctest.Test(t, func(*testing.T) {
		time.Sleep(time.Until(time.Date(2026, 6, 1, 0, 0, 0, 0, time.UTC)))
		w, began := New(), time.Now()
		w.Log, w.Wire = create(*logFile), create(*wireFile)
		go keepHouse(w)
		outcome := sim.Run(w, plan, sim.Options{Pace: 50 * time.Millisecond, StopLimit: 30 * time.Second, Log: w.Log})
		if w.Log != nil && outcome.Broken != "" { // they show what a server waits for
			must(pprof.Lookup("goroutine").WriteTo(w.Log, 1))
		}
		must(json.NewEncoder(os.Stdout).Encode(sim.Result{Outcome: outcome, Trace: w.Trace(), Simulated: time.Since(began), Memory: memory()}))
		close(done)
		<-never
	})
	<-done
	pprof.StopCPUProfile()
	if testing.CoverMode() == "" { // otherwise package testing has yet to write the profile
		syscall.Exit(0)
	}
}

func create(name string) io.Writer {
	if name == "" {
		return nil
	}
	file, err := os.Create(name)
	must(err)
	return file
}

// A run that exceeds these waits for ever, or leaks. The files on the simulated disks do not count.
const maxSimulated, maxMemory = time.Hour, 1 << 30

// perProcess is allowed for each start of a server. The goroutines of a killed one stay, with all its memory.
const perProcess = 24 << 20

// keepHouse collects garbage while all else waits, and tells the watchdog that time passes.
func keepHouse(w *World) {
	var live uint64
	for tick, began := 0, time.Now(); ; tick++ {
		time.Sleep(100 * time.Millisecond)
		synctest.Wait()
		if left := seeded.Collect(live + *garbage<<20); left > 0 {
			live = left
		}
		if tick%10 > 0 {
			continue
		}
		fmt.Print(" ")
		if time.Since(began) > maxSimulated || memory() > maxMemory && memory() > maxMemory+onDisks(w)+uint64(w.processes)*perProcess {
			if w.Log != nil {
				must(pprof.Lookup("goroutine").WriteTo(w.Log, 1))
			}
			panic(fmt.Sprintf("the run has taken %v and %d MiB", time.Since(began), memory()>>20))
		}
	}
}

func onDisks(w *World) uint64 {
	used := w.share.Used()
	for _, m := range w.machines {
		used += m.files.Used()
	}
	return uint64(used)
}

func memory() uint64 {
	sample := []metrics.Sample{{Name: "/memory/classes/total:bytes"}}
	metrics.Read(sample)
	return sample[0].Value.Uint64()
}
