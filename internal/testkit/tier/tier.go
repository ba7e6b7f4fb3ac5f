// Package tier lets a test do less under go test -short than in the full run.
//
// Importing it also sets two defaults of the test binary. Properties are checked
// with a fixed seed, so that a run does not depend on luck; -rapid.seed=0 takes a
// fresh one. And the garbage collector runs less often.
package tier

import (
	"flag"
	"runtime"
	"testing"

	_ "pgregory.net/rapid" // defines -rapid.seed
)

// ballast counts as live heap but is never touched. Without it the heap of most
// tests is so small that opening a store or two starts a collection.
var ballast []byte

func init() {
	ballast = make([]byte, 32<<20)
	runtime.KeepAlive(ballast)
	if seed := flag.Lookup("rapid.seed").Value; seed.String() == "0" {
		if err := seed.Set("1"); err != nil {
			panic(err)
		}
	}
}

// Pick returns short under -short, and full otherwise.
func Pick[T any](short, full T) T {
	if testing.Short() {
		return short
	}
	return full
}

// Sample returns every nth case, from the first on, under -short, and all cases
// otherwise.
func Sample[T any](n int, cases []T) []T {
	var sample []T
	for i := 0; i < len(cases); i += Pick(n, 1) {
		sample = append(sample, cases[i])
	}
	return sample
}

// Full skips the test under -short. why says what makes it slow, or what it needs.
func Full(tb testing.TB, why string) {
	tb.Helper()
	if testing.Short() {
		tb.Skip("not with -short:", why)
	}
}
