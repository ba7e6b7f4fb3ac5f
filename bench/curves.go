package main

import (
	"fmt"
	"slices"

	"github.com/gantrymq/gantry/internal/cli/bench"
)

// A curve is a figure over the intervals of a long run.
type curve struct {
	bench.Figure
	// tolerance is the factor by which it may get worse and still be level. 0: it is only drawn.
	tolerance float64
}

func mebibytes(name string, of func(bench.Footprint) int64) bench.Figure {
	return bench.Figure{Name: name, Of: func(r bench.Result) float64 { return float64(of(r.Footprint)) / (1 << 20) }, Format: format("%.1f MiB")}
}

func counted(name string, of func(bench.Footprint) int64) bench.Figure {
	return bench.Figure{Name: name, Of: func(r bench.Result) float64 { return float64(of(r.Footprint)) }, Format: format("%.0f")}
}

func named(name string, f bench.Figure) bench.Figure {
	f.Name = name
	return f
}

// Counts hardly vary. Memory varies with the garbage collector, and times vary with the machine.
const countTolerance, memoryTolerance, timeTolerance = 1.1, 1.2, 1.5

var footprintCurves = []curve{
	{named("memory without files", bench.Memory), memoryTolerance},
	{mebibytes("resident memory", func(f bench.Footprint) int64 { return f.Resident }), memoryTolerance},
	{mebibytes("cgroup's memory", func(f bench.Footprint) int64 { return f.Cgroup }), memoryTolerance},
	{mebibytes("page tables", func(f bench.Footprint) int64 { return f.PageTables }), memoryTolerance},
	{counted("mappings", func(f bench.Footprint) int64 { return f.Mappings }), countTolerance},
	{counted("descriptors", func(f bench.Footprint) int64 { return f.Descriptors }), countTolerance},
	{counted("threads", func(f bench.Footprint) int64 { return f.Threads }), memoryTolerance},
}

// curvesOf has the curves of each mode whose results are intervals.
var curvesOf = map[string][]curve{
	largeFillMode: slices.Concat(footprintCurves, []curve{{bench.Rate, timeTolerance}, {bench.CPU, timeTolerance}}),
	largeLoadMode: slices.Concat(footprintCurves, []curve{
		{named("log and index", figures["disk"]), countTolerance},
		{bench.Figure{Name: "replay", Of: func(r bench.Result) float64 { return ratio(float64(r.Replayed)/1e6, r.Seconds) }, Format: bench.Throughput.Format}, 0},
		{bench.P50, timeTolerance}, {bench.P99, timeTolerance}, {bench.Longest, 0},
	}),
}

// verdict returns the cells of a table that compare the medians of early and late runs.
func (c curve) verdict(early, late []bench.Result) string {
	if len(early) == 0 || len(late) == 0 {
		return " | | not measured |"
	}
	before, after := row{runs: early}.median(c.Figure), row{runs: late}.median(c.Figure)
	word := "level"
	switch {
	case c.MoreIsBetter && after*c.tolerance < before:
		word = "**falls**"
	case !c.MoreIsBetter && after > before*c.tolerance:
		word = "**grows**"
	}
	return fmt.Sprintf(" %s | %s | %s |", c.Format(before), c.Format(after), word)
}

// levels returns a table that says whether each curve of a large store has stayed level, and the start after a kill.
// The first quarter of a curve does not count, since caches fill in it.
func levels(all records) string {
	runs := func(mode string) []bench.Result { return find(all.rows(mode), ourName).runs }
	text := "| | | early | late | |\n|---|---|--:|--:|---|"
	for _, mode := range []string{largeFillMode, largeLoadMode} {
		samples, first := runs(mode), " "+label(mode)
		quarter := len(samples) / 4
		for _, c := range curvesOf[mode] {
			if c.tolerance > 0 {
				text += fmt.Sprintf("\n|%s | %s |%s", first, c.Name, c.verdict(samples[quarter:2*quarter], samples[len(samples)-quarter:]))
				first = ""
			}
		}
	}
	for _, mode := range []string{startFullMode, startEndMode} {
		text += fmt.Sprintf("\n| %s | time, beside that at a tenth |%s", label(mode), curve{bench.Time, timeTolerance}.verdict(runs(startTenthMode), runs(mode)))
	}
	return text
}

// Levels shows whether the curves of a large store have stayed level.
func (p *report) Levels() string { return levels(p.Records) }

// Curves writes the chart of a mode's curves and returns its link, or nothing if the mode was not measured.
func (p *report) Curves(mode, title string) (string, error) {
	w := find(p.Records.rows(mode), ourName)
	if len(w.runs) == 0 {
		return "", nil
	}
	return p.picture(mode, title, curveChart(title, w, curvesOf[mode]))
}
