package main

import (
	"fmt"
	"slices"
	"strings"
)

// coldMark follows the figure of a JVM that was still compiling.
const coldMark = "†"

// tableLoads returns the durable loads in the order of the columns: sends, pulls, pops.
func tableLoads() []durableLoad {
	return append(slices.Clone(durableLoads[2:]), durableLoads[1], durableLoads[0])
}

// DurableModes lists the modes of the step durable.
func (*report) DurableModes() string {
	var modes []string
	for _, s := range sites {
		for _, l := range durableLoads {
			modes = append(modes, s.mode(l))
		}
	}
	return strings.Join(modes, " ")
}

// Durable shows some contenders with so many replicas on both disks. If they include rivals, the last line of a disk has Gantry's lead.
func (p *report) Durable(replicas int, keys string) string {
	chosen := slices.DeleteFunc(slices.Clone(contenders), func(c contender) bool { return !choice(strings.Fields(keys)).has(c.key) })
	var text string
	for _, s := range sites {
		if s.replicas != replicas {
			continue
		}
		disk := " **" + s.disk + "**"
		addLine := func(title string, cell func(rows []row, l durableLoad) string) {
			var cells []string
			for _, l := range tableLoads() {
				cells = append(cells, cell(p.Records.rowsWithCold(s.mode(l)), l))
			}
			if strings.Join(cells, "") != "" {
				text += fmt.Sprintf("\n|%s | %s | %s |", disk, title, strings.Join(cells, " | "))
				disk = ""
			}
		}
		for _, c := range chosen {
			addLine(c.name+"<br>"+c.setting, func(rows []row, l durableLoad) string { return l.cell(find(rows, c.name)) })
		}
		if slices.ContainsFunc(chosen, func(c contender) bool { return c.isRival }) {
			addLine("**Gantry's lead over the best peer**", func(rows []row, l durableLoad) string { return l.lead(rows) })
			for _, l := range tableLoads() {
				p.noteLosses(s.mode(l), l.columns())
			}
		}
	}
	if text == "" {
		return "Not measured."
	}
	head := "| disk | |"
	for _, l := range tableLoads() {
		head += " " + l.about + " |"
	}
	return head + "\n|---|---|" + strings.Repeat("--:|", len(durableLoads)) + text + coldNote(text)
}

func coldNote(table string) string {
	if !strings.Contains(table, coldMark) {
		return ""
	}
	return "\n\n" + coldMark + " The JVM was still compiling. Where the disk is not its limit, it may be faster once it is [warm](#method)."
}

// columns are the figures by which a load is judged.
func (l durableLoad) columns() []string {
	if l.rate > 0 {
		return []string{"p50", "p99"}
	}
	return []string{"rate"}
}

// decisive is the column that decides the lead.
func (l durableLoad) decisive() string {
	columns := l.columns()
	return columns[len(columns)-1]
}

func (l durableLoad) cell(w row) string {
	switch {
	case len(w.runs) == 0:
		return ""
	case w.behind() != "":
		return "fell behind at " + w.figure("rate") + w.mark()
	}
	var texts []string
	for _, column := range l.columns() {
		texts = append(texts, w.figure(column))
	}
	return strings.Join(texts, "<br>") + w.mark()
}

func (w row) mark() string {
	if w.cold {
		return " " + coldMark
	}
	return ""
}

// lead returns the factor by which Gantry is better than the best rival. It is below 1 if Gantry is worse.
func (l durableLoad) lead(rows []row) string {
	f, our := figures[l.decisive()], find(rows, ourName)
	var least float64
	var best row
	for _, w := range rows {
		factor := ratio(our.median(f), w.median(f))
		if !f.MoreIsBetter {
			factor = ratio(1, factor)
		}
		if isRival(w.name) && factor > 0 && (least == 0 || factor < least) {
			least, best = factor, w
		}
	}
	if least == 0 {
		return ""
	}
	return fmt.Sprintf("**%.1f ×**%s", least, best.mark())
}

// DurableDetails shows a table for each site that was measured, with a line for each load and broker.
func (p *report) DurableDetails(columnList string) string {
	columns := strings.Fields(columnList)
	var tables []string
	for _, s := range sites {
		var text string
		for _, l := range tableLoads() {
			p.noteLosses(s.mode(l), l.columns())
			load := " " + l.about
			for _, w := range p.Records.rowsWithCold(s.mode(l)) {
				text += fmt.Sprintf("\n|%s | %s%s%s |", load, w.title(), w.mark(), w.behind())
				for _, c := range columns {
					text += w.cell(figures[c], c == l.decisive()) + " |"
				}
				load = ""
			}
		}
		if text != "" {
			tables = append(tables, tableHead("| "+s.String()+" | |", columns)+text)
		}
	}
	if len(tables) == 0 {
		return "Not measured."
	}
	text := strings.Join(tables, "\n\n")
	return text + coldNote(text)
}
