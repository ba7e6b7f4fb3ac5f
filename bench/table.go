package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/cli/bench"
)

// promiseOf returns the promise of the broker with that name in a row of brokers, or "".
func promiseOf(mode, name string) string {
	_, isWay := wayOf(mode)
	i := slices.IndexFunc(brokers, func(b broker) bool { return b.name == name })
	if i < 0 || !isWay {
		return ""
	}
	return brokers[i].promise
}

// find returns the row of a broker, which has no runs if it was not measured.
func find(rows []row, name string) row {
	if i := slices.IndexFunc(rows, func(w row) bool { return w.name == name }); i >= 0 {
		return rows[i]
	}
	return row{}
}

// Brokers shows a line for each broker, with its rate and CPU in each mode, and then Gantry's ratios.
func (p *report) Brokers(modes string) string {
	if len(p.Records.rows(modes)) == 0 {
		return "Not measured."
	}
	lines := []string{"| | a confirmed message is |", "|---|---|"}
	for _, b := range brokers {
		lines = append(lines, fmt.Sprintf("| %s | %s |", b.name, b.promise))
	}
	lines = append(lines, "| **gantry's CPU to the floor's** | |", "| **gantry's rate to the best peer's** | |")
	for _, mode := range strings.Fields(modes) {
		w, _ := wayOf(mode)
		rows := p.Records.rows(mode)
		our, best := find(rows, ourName), 0.0
		cells := []string{" " + w.about, "--:"}
		for _, b := range brokers {
			other := find(rows, b.name)
			if len(other.runs) == 0 {
				cells = append(cells, "")
				continue
			}
			cells = append(cells, other.cell(bench.Rate, false)+"<br>"+bench.CPU.Format(other.median(bench.CPU)))
			if other.kind == peer {
				best = max(best, other.median(bench.Rate))
				p.noteLosses(our, other, []string{"rate", "cpu"})
			}
		}
		cells = append(cells, times(our.median(figures["cpuTo"])), times(ratio(our.median(bench.Rate), best)))
		for i, cell := range cells {
			lines[i] += cell + " |"
		}
	}
	return strings.ReplaceAll(strings.Join(lines, "\n"), "--: |", "--:|")
}

func times(v float64) string {
	if v == 0 {
		return ""
	}
	return fmt.Sprintf(" **%.2f ×**", v)
}

// Everyday shows a table for each steady load that was measured, with the range of its rounds.
func (p *report) Everyday(columnList string) string {
	var text, missing []string
	columns := strings.Fields(columnList)
	for _, l := range steadyLoads {
		rows := p.Records.rows(l.mode)
		if len(rows) == 0 {
			missing = append(missing, l.about)
			continue
		}
		table := tableHead("| "+l.about+" | |", columns)
		add := func(w row, remark string) {
			table += w.steadyLine(remark, columns)
			if w.kind == peer {
				p.noteLosses(find(rows, ourName), w, columns)
			}
		}
		for _, w := range rows {
			add(w, "")
		}
		for _, w := range p.Records.rows(l.clients.othersFrom) {
			if !slices.ContainsFunc(l.brokers, func(b broker) bool { return b.name == w.name }) {
				add(w, " *own protocol*")
			}
		}
		text = append(text, table)
	}
	if len(missing) > 0 {
		text = append(text, "Not measured: "+strings.Join(missing, "; ")+".")
	}
	return strings.Join(text, "\n\n")
}

// Endurance shows the line of Gantry's long run, or nothing.
func (p *report) Endurance(columnList string) string { return p.alone(enduranceMode, columnList) }

// Large shows the line of the everyday load in a large store, or nothing.
func (p *report) Large(columnList string) string { return p.alone(largeLoadMode, columnList) }

// alone shows the line of a mode in which Gantry alone gets the first steady load.
func (p *report) alone(mode, columnList string) string {
	w, columns := find(p.Records.rows(mode), ourName), strings.Fields(columnList)
	if len(w.runs) == 0 {
		return ""
	}
	return tableHead("| "+steadyLoads[0].about+" | |", columns) + w.steadyLine("", columns)
}

// steadyLine is the line of a broker under a steady load.
func (w row) steadyLine(remark string, columns []string) string {
	if slices.ContainsFunc(w.runs, fellBehind) {
		remark += " **fell behind**"
	}
	line := fmt.Sprintf("\n| %s |%s |", w.name, remark)
	for _, c := range columns {
		line += w.cell(figures[c], true) + " |"
	}
	return line
}

// SteadyModes lists the modes that Everyday and Endurance show.
func (*report) SteadyModes() string {
	var modes []string
	for _, s := range steadySteps() {
		modes = append(modes, s.name)
	}
	return strings.Join(modes, " ")
}
