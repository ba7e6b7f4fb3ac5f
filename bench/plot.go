package main

import (
	"fmt"
	"html"
	"slices"

	"github.com/gantrymq/gantry/internal/cli/bench"
)

var colors = map[kind]string{ours: "#0969da", peer: "#e08a2e", limit: "#afb8c1"}

const (
	chartWidth, inset = 800, 12
	titleLine         = 24 // the y of the title

	boldStyle, rightStyle, remarkStyle = ` font-weight="bold"`, ` text-anchor="end"`, ` font-size="12" fill="#57606a"`
)

// A chart is an SVG without its closing tag.
type chart []byte

func newChart(title string, height int) chart {
	c := chart(fmt.Appendf(nil, `<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" viewBox="0 0 %[1]d %[2]d" font-family="sans-serif" font-size="13">
<rect width="%[1]d" height="%[2]d" fill="white"/>
`, chartWidth, height))
	c.text(inset, titleLine, ` font-size="15"`+boldStyle, title)
	return c
}

func (c *chart) text(x, y int, style, s string) {
	*c = fmt.Appendf(*c, "<text x=\"%d\" y=\"%d\"%s>%s</text>\n", x, y, style, html.EscapeString(s))
}

func (c *chart) rect(x, y, width, height int, color string) {
	*c = fmt.Appendf(*c, "<rect x=\"%d\" y=\"%d\" width=\"%d\" height=\"%d\" fill=%q/>\n", x, y, width, height, color)
}

func (c *chart) svg() []byte { return append(*c, "</svg>\n"...) }

// barChart returns an SVG with a bar for each row, and a broker's promise after its figure.
// Bars begin at 0, and each mode has its own scale.
func barChart(title string, rows []row, f bench.Figure) []byte {
	const left, longest, line = 180, 280, 19
	rows = slices.DeleteFunc(rows, func(w row) bool { return w.median(f) == 0 })
	largest := make(map[string]float64)
	for _, w := range rows {
		largest[w.mode] = max(largest[w.mode], w.median(f))
	}
	y := titleLine
	c := newChart(title, y+len(rows)*line+len(largest)*(line+inset)+inset)
	for i, w := range rows {
		if i == 0 || w.mode != rows[i-1].mode {
			y += line + inset
			c.text(inset, y, boldStyle, about(w.mode))
		}
		y += line
		length := max(1, int(longest*w.median(f)/largest[w.mode]))
		c.text(left-8, y, rightStyle, w.name)
		c.rect(left, y-12, length, 15, colors[w.kind])
		c.text(left+length+6, y, "", f.Format(w.median(f)))
		if promise := promiseOf(w.mode, w.name); promise != "" {
			c.text(left+longest+75, y, remarkStyle, promise)
		}
	}
	return c.svg()
}

// curveChart returns an SVG with a panel for each curve, over the time of the runs of w, which
// follow each other. Each panel has its own scale, which begins at 0.
func curveChart(title string, w row, curves []curve) []byte {
	const columns, width, height, above, below = 3, 250, 80, 32, 16
	var seconds float64
	for _, r := range w.runs {
		seconds += r.Seconds
	}
	lines := (len(curves) + columns - 1) / columns
	c := newChart(title, titleLine+lines*(above+height+below)+inset)
	for i, f := range curves {
		left, top := inset+i%columns*(width+inset), titleLine+above+i/columns*(above+height+below)
		largest := slices.Max(w.values(f.Figure))
		c.text(left, top-6, boldStyle, f.Name)
		c.text(left+width, top-6, rightStyle+remarkStyle, "top: "+f.Format(largest))
		c.text(left+width, top+height+14, rightStyle+remarkStyle, bench.Time.Format(seconds*1e6))
		c.rect(left, top, width, height, "#f6f8fa")
		c = fmt.Appendf(c, `<polyline fill="none" stroke=%q stroke-width="1.5" points="`, colors[w.kind])
		var at float64
		for _, r := range w.runs {
			at += r.Seconds
			c = fmt.Appendf(c, "%d,%d ", left+int(width*ratio(at, seconds)), top+height-int(height*ratio(f.Of(r), largest)))
		}
		c = append(c, "\"/>\n"...)
	}
	return c.svg()
}

// about returns what a row of the table of brokers measures, and any other mode as it is.
func about(mode string) string {
	if w, ok := wayOf(mode); ok {
		return w.about
	}
	if s, l, ok := durableRowOf(mode); ok {
		return fmt.Sprintf("with syncs, %v, %s", s, l.about)
	}
	if l := steadyLoadOf(mode); l.about != "" {
		return "everyday load, " + l.about
	}
	return mode
}
