package main

import (
	"bytes"
	_ "embed"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"text/template"

	"github.com/gantrymq/gantry/internal/cli/bench"
)

// These are the pages, without ".md". A directory of the same name has their charts.
const usersPage, developersPage = "project/performance", "internals/benchmarks"

var (
	//go:embed performance.md.tmpl
	usersTemplate string
	//go:embed benchmarks.md.tmpl
	developersTemplate string
)

// figures are the columns that the page can ask for.
var figures = map[string]bench.Figure{
	"rate": bench.Rate, "throughput": bench.Throughput, "time": bench.Time, "cpu": bench.CPU, "memory": bench.Memory,
	"p50": bench.P50, "p99": bench.P99, "p999": bench.P999, "max": bench.Longest, "growth": bench.Growth,
	"pause":   {Name: "longest pause of the client", Of: func(r bench.Result) float64 { return r.Pause * 1e3 }, Format: bench.Longest.Format},
	"count":   {Name: "count", Of: func(r bench.Result) float64 { return float64(r.Messages) }, Format: format("%.0f")},
	"round":   {Name: "rounds", Of: func(r bench.Result) float64 { return r.Seconds }, Format: format("%.0f s")},
	"share":   {Name: "rate to limit", Of: toLimit(bench.Rate), Format: percent},
	"cpuTo":   {Name: "CPU to limit", Of: toLimit(bench.CPU), Format: format("%.1f ×")},
	"disk":    {Name: "most on the disk", Of: func(r bench.Result) float64 { return float64(r.Disk) / 1e9 }, Format: format("%.1f GB")},
	"deleted": {Name: "deleted", Of: func(r bench.Result) float64 { return float64(r.Deleted) / 1e9 }, Format: format("%.1f GB")},
	"ofDisk":  {Name: "throughput to limit", Of: toLimit(bench.Throughput), Format: percent},
	"read":    {Name: "read from the disk, to delivered", Of: func(r bench.Result) float64 { return ratio(float64(r.DiskRead), float64(r.Bytes)) }, Format: format("%.2f ×")},
	"asks":    {Name: "requests to the disk for 1000 messages", Of: func(r bench.Result) float64 { return 1000 * ratio(float64(r.DiskRequests), float64(r.Messages)) }, Format: format("%.1f")},
	"bytes":   {Name: "bytes", Of: func(r bench.Result) float64 { return float64(r.Bytes) / 1e9 }, Format: format("%.1f GB")},
	"perSync": {Name: "messages for each sync", Of: func(r bench.Result) float64 { return ratio(float64(r.Messages), float64(r.Syncs)) }, Format: format("%.1f")},
	"writes":  {Name: "writes for each sync", Of: func(r bench.Result) float64 { return ratio(float64(r.DiskWrites), float64(r.Syncs)) }, Format: format("%.2f")},
	"written": {Name: "bytes written, to sent", Of: func(r bench.Result) float64 { return ratio(float64(r.DiskWritten), float64(r.Messages)*bodySize) }, Format: format("%.1f ×")},
	"perGiB":  {Name: "per GiB", Of: func(r bench.Result) float64 { return ratio(bench.Time.Of(r), float64(r.Bytes)/(1<<30)) }, Format: bench.Time.Format},
}

func format(verb string) func(float64) string {
	return func(v float64) string { return fmt.Sprintf(verb, v) }
}

func percent(v float64) string { return fmt.Sprintf("%.0f %%", 100*v) }

func ratio(a, b float64) float64 {
	if b == 0 {
		return 0
	}
	return a / b
}

// toLimit divides a figure by that of the first limit of the same run.
func toLimit(f bench.Figure) func(bench.Result) float64 {
	return func(r bench.Result) float64 {
		if len(r.Limits) == 0 {
			return 0
		}
		return ratio(f.Of(r), f.Of(r.Limits[0]))
	}
}

// A report has the methods that the page calls. Their arguments are lists of words.
type report struct {
	Records records
	page    string // its file, without ".md"
	// Each table adds the losses in its modes.
	ToPeers, ToMachine []string
}

func writeReport(dir string, all records) error {
	return errors.Join(writePage(filepath.Join(dir, usersPage), usersTemplate, all), writePage(filepath.Join(dir, developersPage), developersTemplate, all))
}

func writePage(page, source string, all records) error {
	var text bytes.Buffer
	if err := template.Must(template.New(page).Parse(source)).Execute(&text, &report{Records: all, page: page}); err != nil {
		return err
	}
	return writeFile(page+".md", text.Bytes())
}

// Table shows medians, and for the first column also the range of the repetitions.
func (p *report) Table(modes, columnList string) string {
	rows, columns := p.Records.rows(modes), strings.Fields(columnList)
	p.noteLosses(modes, columns)
	if len(rows) == 0 {
		return "Not measured."
	}
	text := tableHead("| mode | |", columns)
	var first row // of the mode
	for _, w := range rows {
		if w.mode != first.mode {
			first = w
			text += fmt.Sprintf("\n| `%s` | %s |", w.mode, w.title())
		} else {
			text += fmt.Sprintf("\n| | %s |", w.name)
		}
		for i, c := range columns {
			text += w.cell(figures[c], i == 0) + " |"
		}
	}
	return text + p.leftOut(modes)
}

// leftOut returns a paragraph that names the cold rows of some modes, or nothing.
func (p *report) leftOut(modes string) string {
	var names []string
	for _, w := range p.Records.rowsWithCold(modes) {
		switch l := steadyLoadOf(w.mode); {
		case w.cold && l.clients.jvm:
			names = appendNew(names, l.about)
		case w.cold:
			names = appendNew(names, w.name)
		}
	}
	if len(names) == 0 {
		return ""
	}
	return "\n\nRows are missing where a JVM is not known to have been warm: " + strings.Join(names, "; ") + "."
}

// tableHead returns the head of a table that has two columns of text before its figures.
func tableHead(text string, columns []string) string {
	for _, c := range columns {
		text += " " + figures[c].Name + " |"
	}
	return text + "\n|---|---|" + strings.Repeat("--:|", len(columns))
}

func (w row) cell(f bench.Figure, withRange bool) string {
	if w.median(f) == 0 {
		return ""
	}
	text := " " + f.Format(w.median(f))
	if v := w.values(f); withRange && len(v) > 1 {
		text += fmt.Sprintf(" (%s – %s)", f.Format(v[0]), f.Format(v[len(v)-1]))
	}
	return text
}

// label names a mode as its table does.
func label(mode string) string {
	if text := about(mode); text != mode {
		return text
	}
	return "`" + mode + "`"
}

// Plot writes a chart and returns its link.
func (p *report) Plot(name, title, modes, column string) (string, error) {
	return p.picture(name, title, barChart(title, p.Records.rows(modes), figures[column]))
}

func (p *report) picture(name, title string, svg []byte) (link string, err error) {
	file := filepath.Base(p.page) + "/" + name + ".svg"
	return fmt.Sprintf("![%s](%s)", title, file), writeFile(filepath.Join(filepath.Dir(p.page), file), svg)
}

// Settings returns the different settings in which some modes were measured.
func (p *report) Settings(modes string) (all []string) {
	for _, r := range p.Records {
		if len(records{r}.rowsWithCold(modes)) == 0 {
			continue
		}
		if r.Scale < 1 {
			r.Setting += fmt.Sprintf(". **A trial at scale %v: its figures say nothing about speed**", r.Scale)
		}
		all = appendNew(all, r.Setting)
	}
	slices.Sort(all)
	return all
}
