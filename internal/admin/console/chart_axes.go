package console

import (
	"fmt"
	"math"
	"time"

	"github.com/dustin/go-humanize"
)

// maxSteps bounds the steps between the ticks of an axis, so that the labels fit a narrow chart.
const maxSteps = 4

// A tick is a label on an axis.
type tick struct {
	At    string // a percentage of the chart, from its left or its top
	Label string
}

func tickAt(share float64, label string) tick { return tick{fmt.Sprintf("%.1f%%", 100*share), label} }

// valueAxis returns at least three round values from 0 to top, which is no less than peak.
func valueAxis(peak float64) (ticks []tick, top float64) {
	unit := 0.01
	if peak == math.Trunc(peak) { // a count gets no fractions
		unit = 1
	}
	step := roundUp(peak/maxSteps, unit)
	steps := max(math.Ceil(peak/step), 2)
	for i := 0.0; i <= steps; i++ {
		label := amount(i * step)
		if step >= 1000 {
			value, prefix := humanize.ComputeSI(i * step)
			label = humanize.Ftoa(value) + prefix
		}
		ticks = append(ticks, tickAt(1-i/steps, label))
	}
	return ticks, steps * step
}

// roundUp returns the first of 1, 2, 5, 10, 20 and so on times unit that is at least f.
func roundUp(f, unit float64) float64 {
	for ; ; unit *= 10 {
		for _, n := range []float64{1, 2, 5} {
			if n*unit >= f {
				return n * unit
			}
		}
	}
}

var timeSteps = []time.Duration{
	5 * time.Second, 10 * time.Second, 20 * time.Second, 30 * time.Second,
	time.Minute, 2 * time.Minute, 3 * time.Minute, 5 * time.Minute, 10 * time.Minute, 15 * time.Minute, 30 * time.Minute, time.Hour, 2 * time.Hour,
}

// timeAxis returns the round times between from and to.
func timeAxis(from, to time.Time) (ticks []tick) {
	length := to.Sub(from)
	var step time.Duration
	for _, step = range timeSteps {
		if length <= maxSteps*step {
			break
		}
	}
	layout := "15:04"
	if step < time.Minute {
		layout = time.TimeOnly
	}
	for at := from.Add(step - 1).Truncate(step); !at.After(to); at = at.Add(step) {
		ticks = append(ticks, tickAt(float64(at.Sub(from))/float64(length), at.Format(layout)))
	}
	return ticks
}
