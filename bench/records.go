package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/cli/bench"
)

// A record is the last run of one step, or the runs of one row of the step durable. It is one line of results.jsonl.
type record struct {
	Step     string         `json:"step"`
	Setting  string         `json:"setting"`         // date, versions and machine
	Build    string         `json:"build,omitempty"` // a hash of Gantry's program and flags, in a row of Gantry
	Scale    float64        `json:"scale"`
	Load     string         `json:"load"` // the average of the minute before
	Seconds  float64        `json:"seconds"`
	Error    string         `json:"error,omitempty"`
	Commands []string       `json:"commands"`
	Results  []bench.Result `json:"results"`
	// Warmth is by the index in Results.
	Warmth map[int]warmth `json:"warmth,omitempty"`
}

// ourVersion matches Gantry's commit in a setting.
var ourVersion = regexp.MustCompile(`Gantry ([^,]+), `)

type records []record

func (rs *records) load(file string) error {
	text, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for in := json.NewDecoder(bytes.NewReader(text)); in.More(); {
		var r record
		if err := in.Decode(&r); err != nil {
			return fmt.Errorf("%s, record %d: %w", file, len(*rs)+1, err)
		}
		*rs = append(*rs, r)
	}
	return err
}

func (rs *records) replace(r record) {
	if i := slices.IndexFunc(*rs, func(old record) bool { return old.Step == r.Step }); i >= 0 {
		(*rs)[i] = r
	} else {
		*rs = append(*rs, r)
	}
}

// extend adds the runs of a row to its earlier ones. Those of another program or scale are dropped, since a median must not mix them.
func (rs *records) extend(r record) {
	i := slices.IndexFunc(*rs, func(old record) bool { return old.Step == r.Step && old.Build == r.Build && old.Scale == r.Scale })
	if i >= 0 {
		old := (*rs)[i]
		warmths := make(map[int]warmth)
		maps.Copy(warmths, old.Warmth)
		for at, w := range r.Warmth {
			warmths[len(old.Results)+at] = w
		}
		r.Results, r.Warmth, r.Seconds = slices.Concat(old.Results, r.Results), warmths, old.Seconds+r.Seconds
	}
	rs.replace(r)
}

func (rs records) save(file string) error {
	var text bytes.Buffer
	for _, r := range rs {
		if err := json.NewEncoder(&text).Encode(r); err != nil {
			return err
		}
	}
	return writeFile(file, text.Bytes())
}

// writeFile replaces a file as a whole, so that a full disk leaves the old one.
func writeFile(file string, text []byte) error {
	if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file+".new", text, 0o644)); err != nil {
		return err
	}
	return os.Rename(file+".new", file)
}

// The kinds of rows, in the order of the tables.
type kind int

const (
	ours kind = iota
	peer
	limit
)

const ourName = "gantry"

// A row is the repetitions of one mode by one program.
type row struct {
	mode, name string
	kind       kind
	runs       []bench.Result
	commits    []string // of Gantry, when the runs were made
	cold       bool     // the runs had a JVM that is not recorded as warm
}

// title is the program with its version.
func (w row) title() string {
	if w.kind != ours || len(w.commits) == 0 {
		return w.name
	}
	return w.name + " " + strings.Join(w.commits, ", ")
}

// rows returns the rows of some modes that a table or a chart may show.
func (rs records) rows(modes string) []row {
	return slices.DeleteFunc(rs.rowsWithCold(modes), func(w row) bool { return w.cold })
}

// rowsWithCold also returns a cold row for each program that has only cold runs of a mode.
func (rs records) rowsWithCold(modes string) (all []row) {
	for mode := range strings.FieldsSeq(modes) {
		var rows, cold []row
		for _, rec := range rs {
			for i, r := range rec.Results {
				switch {
				case r.Mode != mode:
				case rec.isCold(i):
					cold = rec.addRun(cold, r, peer)
				default:
					rows = rec.addRun(rows, r, peer)
				}
			}
		}
		for _, w := range cold {
			if len(find(rows, w.name).runs) == 0 {
				w.cold = true
				rows = append(rows, w)
			}
		}
		slices.SortStableFunc(rows, func(a, b row) int { return int(a.kind - b.kind) })
		all = append(all, rows...)
	}
	return all
}

// addRun adds one of the record's results and its limits to their rows.
func (r record) addRun(rows []row, res bench.Result, k kind) []row {
	if res.Name == ourName {
		k = ours
	}
	i := slices.IndexFunc(rows, func(w row) bool { return w.name == res.Name })
	if i < 0 {
		i, rows = len(rows), append(rows, row{mode: res.Mode, name: res.Name, kind: k})
	}
	rows[i].runs = append(rows[i].runs, res)
	if m := ourVersion.FindStringSubmatch(r.Setting); m != nil {
		rows[i].commits = appendNew(rows[i].commits, m[1])
	}
	for _, l := range res.Limits {
		rows = r.addRun(rows, l, limit)
	}
	return rows
}

// appendNew appends the texts that the list lacks.
func appendNew(list []string, texts ...string) []string {
	for _, text := range texts {
		if !slices.Contains(list, text) {
			list = append(list, text)
		}
	}
	return list
}

// values returns a figure of each repetition, sorted.
func (w row) values(f bench.Figure) (values []float64) {
	for _, r := range w.runs {
		values = append(values, f.Of(r))
	}
	slices.Sort(values)
	return values
}

// median is 0 for a row without runs.
func (w row) median(f bench.Figure) float64 {
	v := w.values(f)
	if len(v) == 0 {
		return 0
	}
	return (v[(len(v)-1)/2] + v[len(v)/2]) / 2
}

const noFigure = "no fair figure"

// figure returns the median of a column, for use in a sentence.
func (w row) figure(column string) string {
	f := figures[column]
	if w.median(f) == 0 {
		return noFigure
	}
	return f.Format(w.median(f))
}

// our returns one of Gantry's figures.
func (p *report) our(mode, column string) string {
	return find(p.Records.rows(mode), ourName).figure(column)
}
