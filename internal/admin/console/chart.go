package console

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/admin/phrase"
)

// chartPoints bounds the points of a chart. A point that stands for several samples
// shows the highest.
const chartPoints = 120

// A chart is a line in a box of 100 by 100.
type chart struct {
	Title  phrase.Phrase `json:"title"`
	Peak   float64       `json:"peak"`
	Points []chartPoint  `json:"points"`

	Path, From, To string  `json:"-"`
	Top            float64 `json:"-"`
	Values, Times  []tick  `json:"-"`
}

// A chartPoint is a strip of the box that tells its value under the pointer.
type chartPoint struct {
	Left, Width, Time string  `json:"-"`
	Value             float64 `json:"value"`
	Timestamp         int64   `json:"timestamp"`
}

type figure struct {
	title phrase.Phrase
	of    func(sample) float64
}

type chartWindow struct {
	Name    phrase.Phrase
	Minutes int64
}

var chartWindows = []chartWindow{{phrase.Of("%d min", 15), 15}, {phrase.Of("%d h", 1), 60}, {phrase.Of("%d h", 6), 360}}

// charts draws figures for the time that the parameter "minutes" chooses.
func (v *visit) charts(figures ...figure) data {
	minutes := v.chartMinutes()
	samples, err := v.c.history.since(time.Now().Add(-time.Duration(minutes) * time.Minute))
	var charts []chart
	for _, f := range figures {
		if c := draw(f, samples); c.Path != "" {
			charts = append(charts, c)
		}
	}
	return v.chartData(charts, minutes, err)
}

func (v *visit) chartMinutes() int64 {
	return cmp.Or(v.number("minutes", int64(historyLength/time.Minute)), 60)
}

func (v *visit) chartData(charts []chart, minutes int64, err error) data {
	return data{"v": v, "Charts": charts, "windows": chartWindows, "Minutes": minutes, "Problem": errorText(err)}
}

// draw returns the chart of a figure, with gaps where it is unknown. It needs two samples.
func draw(f figure, samples []sample) chart {
	c := chart{Title: f.title}
	if len(samples) < 2 {
		return c
	}
	from, to := samples[0].at, samples[len(samples)-1].at
	c.From, c.To = from.Format(time.TimeOnly), to.Format(time.TimeOnly)
	c.Peak, _ = peak(f, samples)
	c.Values, c.Top = valueAxis(c.Peak)
	c.Times = timeAxis(from, to)
	parts := slices.Collect(slices.Chunk(samples, (len(samples)+chartPoints-1)/chartPoints))
	const begin, proceed = "M%.1f %.1fh0", "L%.1f %.1f" // h0 makes a single point visible
	step, reach := begin, 50/float64(len(parts)-1)
	for _, part := range parts {
		value, known := peak(f, part)
		if !known {
			step = begin
			continue
		}
		at := part[len(part)-1].at
		x := 100 * float64(at.Sub(from)) / float64(to.Sub(from))
		c.Path += fmt.Sprintf(step, x, 100-100*value/c.Top)
		step = proceed
		left, right := max(x-reach, 0), min(x+reach, 100)
		c.Points = append(c.Points, chartPoint{fmt.Sprintf("%.2f", left), fmt.Sprintf("%.2f", right-left), at.Format(time.TimeOnly), value, at.UnixMilli()})
	}
	return c
}

func peak(f figure, samples []sample) (highest float64, known bool) {
	for _, s := range samples {
		if value := f.of(s); !math.IsNaN(value) {
			highest, known = max(highest, value), true
		}
	}
	return highest, known
}
