package main

import (
	"bytes"
	_ "embed"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"text/template"

	"github.com/gantrymq/gantry/internal/cli/bench"
)

//go:embed performance.md.tmpl
var page string

// figures are the columns that the page can ask for.
var figures = map[string]bench.Figure{
	"rate": bench.Rate, "throughput": bench.Throughput, "time": bench.Time, "cpu": bench.CPU, "memory": bench.Memory,
	"p50": bench.P50, "p99": bench.P99, "p999": bench.P999, "max": bench.Longest, "growth": bench.Growth,
	"pause":   {Name: "longest pause of the client", Of: func(r bench.Result) float64 { return r.Pause * 1e3 }, Format: bench.Longest.Format},
	"count":   {Name: "count", Of: func(r bench.Result) float64 { return float64(r.Messages) }, Format: format("%.0f")},
	"share":   {Name: "rate to limit", Of: toLimit(bench.Rate), Format: percent},
	"cpuTo":   {Name: "CPU to limit", Of: toLimit(bench.CPU), Format: format("%.1f ×")},
	"disk":    {Name: "most on the disk", Of: func(r bench.Result) float64 { return float64(r.Disk) / 1e9 }, Format: format("%.1f GB")},
	"deleted": {Name: "deleted", Of: func(r bench.Result) float64 { return float64(r.Deleted) / 1e9 }, Format: format("%.1f GB")},
	"ofDisk":  {Name: "throughput to limit", Of: toLimit(bench.Throughput), Format: percent},
	"read":    {Name: "read from the disk, to delivered", Of: func(r bench.Result) float64 { return ratio(float64(r.DiskRead), float64(r.Bytes)) }, Format: format("%.1f ×")},
	"bytes":   {Name: "bytes", Of: func(r bench.Result) float64 { return float64(r.Bytes) / 1e9 }, Format: format("%.1f GB")},
	"perGiB":  {Name: "per GiB", Of: func(r bench.Result) float64 { return ratio(bench.Time.Of(r), float64(r.Bytes)/(1<<30)) }, Format: bench.Time.Format},
}

// compared are the columns in which Gantry can lose to a kind of row.
var compared = map[kind][]string{
	peer:  {"rate", "cpu", "memory", "p50", "p99", "p999", "max"},
	limit: {"rate", "throughput", "time", "p999", "max"},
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
	dir     string
	// Table collects the losses in what it shows.
	ToPeers, ToMachine []string
}

func writeReport(dir string, all records) error {
	var text bytes.Buffer
	if err := template.Must(template.New("page").Parse(page)).Execute(&text, &report{Records: all, dir: dir}); err != nil {
		return err
	}
	return writeFile(filepath.Join(dir, "performance.md"), text.Bytes())
}

// Table shows medians, and for the first column also the range of the repetitions.
func (p *report) Table(modes, columnList string) string {
	rows, columns := p.Records.rows(modes), strings.Fields(columnList)
	if len(rows) == 0 {
		return "Not measured."
	}
	text := tableHead("| mode | |", columns)
	var first row // of the mode
	for _, w := range rows {
		if w.mode != first.mode {
			first = w
			text += fmt.Sprintf("\n| `%s` | %s |", w.mode, w.name)
		} else {
			text += fmt.Sprintf("\n| | %s |", w.name)
		}
		for i, c := range columns {
			text += w.cell(figures[c], i == 0) + " |"
		}
		if first.kind == ours {
			p.noteLosses(first, w, columns)
		}
	}
	return text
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

// noteLosses compares our row with another of the same mode.
func (p *report) noteLosses(our, other row, columns []string) {
	list, margin := &p.ToPeers, 1.05
	if other.kind == limit {
		list, margin = &p.ToMachine, 2
	}
	var worse []string
	for _, c := range columns {
		f := figures[c]
		factor := ratio(our.median(f), other.median(f))
		if f.MoreIsBetter {
			factor = ratio(1, factor)
		}
		if factor > margin && slices.Contains(compared[other.kind], c) {
			worse = append(worse, fmt.Sprintf("%s %.1f ×", f.Name, factor))
		}
	}
	if len(worse) > 0 {
		*list = append(*list, fmt.Sprintf("%s, %s: %s", label(our.mode), other.name, strings.Join(worse, ", ")))
	}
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
	file := "performance/" + name + ".svg"
	return fmt.Sprintf("![%s](%s)", title, file), writeFile(filepath.Join(p.dir, file), svg)
}

// ourVersion matches the commit in a setting. The results keep it, and the manual names none.
var ourVersion = regexp.MustCompile(`Gantry [^,]*, `)

// Settings returns the different settings in which some modes were measured.
func (p *report) Settings(modes string) (all []string) {
	for _, r := range p.Records {
		if len(records{r}.rows(modes)) == 0 {
			continue
		}
		r.Setting = ourVersion.ReplaceAllString(r.Setting, "")
		if r.Scale < 1 {
			r.Setting += fmt.Sprintf(". **A trial at scale %v: its figures say nothing about speed**", r.Scale)
		}
		if !slices.Contains(all, r.Setting) {
			all = append(all, r.Setting)
		}
	}
	return all
}
