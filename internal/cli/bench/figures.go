package bench

import (
	"fmt"
	"math"
	"strings"
)

// A Figure is one number of a Result, as text and reports show it.
type Figure struct {
	Name         string
	Of           func(Result) float64 // 0: not measured
	Format       func(float64) string
	MoreIsBetter bool
}

// The figures of a Result.
var (
	Rate       = Figure{"rate", func(r Result) float64 { return r.PerSecond }, units("/s", " k/s", " M/s"), true}
	Throughput = Figure{"throughput", func(r Result) float64 { return float64(r.Bytes) / r.Seconds / 1e6 }, units(" MB/s", " GB/s"), true}
	Time       = Figure{"time", func(r Result) float64 { return r.Seconds * 1e6 }, micros, false}
	CPU        = Figure{"CPU", func(r Result) float64 { return r.CPU }, micros, false}
	Memory     = Figure{"memory", func(r Result) float64 { return float64(r.Memory) / (1 << 20) }, units(" MiB"), false}
	P50        = Figure{"p50", func(r Result) float64 { return r.P50 * 1e3 }, micros, false}
	P99        = Figure{"p99", func(r Result) float64 { return r.P99 * 1e3 }, micros, false}
	P999       = Figure{"p99.9", func(r Result) float64 { return r.P999 * 1e3 }, micros, false}
	Longest    = Figure{"max", func(r Result) float64 { return r.Max * 1e3 }, micros, false}
	Growth     = Figure{"last tenth to first", func(r Result) float64 { return r.Growth }, units(" ×"), false}
)

var micros = units(" µs", " ms", " s")

// units returns a format of about three digits. Each unit is a thousand of the one before.
func units(names ...string) func(float64) string {
	return func(v float64) string {
		i := 0
		for ; v >= 999.5 && i < len(names)-1; i++ {
			v /= 1000
		}
		decimals := max(0, 2-int(math.Log10(max(v*1.0005, 1))))
		return fmt.Sprintf("%.*f%s", decimals, v, names[i])
	}
}

// String returns the measured figures of r on one line.
func (r Result) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%9s in %7s", Rate.Format(r.PerSecond), Time.Format(Time.Of(r)))
	if r.Bytes > 0 {
		fmt.Fprintf(&b, "  %9s", Throughput.Format(Throughput.Of(r)))
	}
	for _, f := range []Figure{CPU, P50, P99, P999, Longest, Memory, Growth} {
		if v := f.Of(r); v > 0 {
			fmt.Fprintf(&b, "  %s %7s", f.Name, f.Format(v))
		}
	}
	return b.String()
}
