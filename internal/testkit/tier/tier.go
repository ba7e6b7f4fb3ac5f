// Package tier lets a test do less in a plain go test than in the scripts of .ci, which set
// GANTRY_TEST_SLOW, and still less under -short. With the value "sample" the slow tests run, but
// each test still takes only a sample of its cases. With any other value all cases run.
//
// Importing it also sets defaults of the test binary. Properties are checked with a fixed
// seed, so that a run does not depend on luck; -rapid.seed=0 takes a fresh one. A sample
// has a fifth of their cases. And the garbage collector runs less often.
package tier

import (
	"flag"
	"os"
	"runtime"
	"testing"

	_ "pgregory.net/rapid" // defines -rapid.seed and -rapid.checks
)

const slowVariable = "GANTRY_TEST_SLOW"

// ballast counts as live heap but is never touched. Without it the heap of most
// tests is so small that opening a store or two starts a collection.
var ballast []byte

func init() {
	ballast = make([]byte, 32<<20)
	runtime.KeepAlive(ballast)
	replaceDefault("rapid.seed", "0", "1")
	if !wantsAllCases() {
		replaceDefault("rapid.checks", "100", "20")
	}
}

// replaceDefault gives a flag another default, unless the environment has done so.
func replaceDefault(name, usual, ours string) {
	if value := flag.Lookup(name).Value; value.String() == usual {
		if err := value.Set(ours); err != nil {
			panic(err)
		}
	}
}

// Pick returns all if the slow cases run, and sample otherwise.
func Pick[T any](sample, all T) T {
	if RunsSlow() {
		return all
	}
	return sample
}

// Sample returns all cases if the slow ones run, and otherwise every nth from the first on.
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

func wantsAllCases() bool {
	value := os.Getenv(slowVariable)
	return value != "" && value != "sample"
}

// RunsSlow reports whether the slow cases run.
func RunsSlow() bool { return wantsAllCases() && !testing.Short() }

// Slow skips the test unless the slow tests run. why says what makes it slow.
func Slow(tb testing.TB, why string) {
	tb.Helper()
	if os.Getenv(slowVariable) == "" || testing.Short() {
		tb.Skip("only with GANTRY_TEST_SLOW=1:", why)
	}
}

// Stride returns the step of a loop over many cases: short under -short, 1 if the slow
// cases run, and full otherwise.
func Stride(short, full int) int {
	if testing.Short() {
		return short
	}
	return Pick(full, 1)
}
