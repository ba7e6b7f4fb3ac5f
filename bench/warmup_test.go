package main

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestWarmUpLastsUntilTheCompilersAreQuiet(t *testing.T) {
	const s = time.Second
	for compiles, want := range map[time.Duration]time.Duration{0: 40 * s, 30 * s: 40 * s, 60 * s: 65 * s, time.Hour: 120 * s} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			err := warmUp(40*s, func() time.Duration { return min(time.Since(began), compiles) }, func(d time.Duration) error {
				time.Sleep(d)
				return nil
			})
			if got := time.Since(began); err != nil || got != want {
				t.Errorf("compilers that work for %v: a warm-up of %v, %v; want %v", compiles, got, err, want)
			}
		})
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
