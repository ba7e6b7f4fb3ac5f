package main

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/cli/bench"
)

func TestMeasurementIsRepeatedUntilTheCompilersAreQuiet(t *testing.T) {
	const s = time.Second
	for compiles, want := range map[time.Duration]warmth{0: {0, 0}, 21 * s: {0, 3}, 20*s + s/4: {0.025, 2}, time.Hour: {1, 5}} {
		synctest.Test(t, func(t *testing.T) {
			began, runs := time.Now(), 0
			res, got, err := untilWarm(60*s, func() time.Duration { return s + min(time.Since(began), compiles) }, func() (bench.Result, error) {
				time.Sleep(10 * s)
				runs++
				return bench.Result{Messages: runs, Seconds: 10}, nil
			})
			if err != nil || *got != want || res.Messages != want.Discarded+1 {
				t.Errorf("compilers that work for %v: run %d with %+v, %v; want %+v", compiles, res.Messages, got, err, want)
			}
		})
	}
}

func TestUnseenCompilersAreNotQuiet(t *testing.T) {
	_, got, err := untilWarm(time.Minute, func() time.Duration { return 0 }, func() (bench.Result, error) { return bench.Result{Seconds: 1}, nil })
	if err == nil {
		t.Errorf("got %+v, want an error", got)
	}
}

func TestOnlyCompilerThreadsCount(t *testing.T) {
	const rest = " S 1 7 7 0 -1 4194368 90 0 0 0 120 3 0 0 20 0 31 0"
	for stat, want := range map[string]time.Duration{"8 (C2 CompilerThre)" + rest: 1230 * time.Millisecond, "9 (GC Thread#0)" + rest: 0, "": 0} {
		if got := compilerTimeIn([]byte(stat)); got != want {
			t.Errorf("%q: got %v, want %v", stat, got, want)
		}
	}
}
