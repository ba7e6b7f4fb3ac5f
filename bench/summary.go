package main

import (
	"fmt"
	"strings"
)

const noFigure = "no fair figure"

// figure returns the median of a column, for use in a sentence.
func (w row) figure(column string) string {
	f := figures[column]
	if w.median(f) == 0 {
		return noFigure
	}
	return f.Format(w.median(f))
}

// Our returns one of Gantry's figures.
func (p *report) Our(mode, column string) string {
	return find(p.Records.rows(mode), ourName).figure(column)
}

// Rate returns Gantry's rate, with RocketMQ's beside it if that was warm.
func (p *report) Rate(mode string) string {
	text := p.Our(mode, "rate")
	if w := find(p.Records.rows(mode), rocketMQBroker.name); len(w.runs) > 0 {
		text += fmt.Sprintf(" (%s: %s)", w.name, w.figure("rate"))
	}
	return text
}

// Steady returns what a user of Gantry gets under a steady load. A cold run has no figures, but it counts if it fell behind.
func (p *report) Steady(mode string) string {
	w := find(p.Records.rowsWithCold(mode), ourName)
	switch {
	case w.cold && w.behind() != "":
		return "delivery" + w.behind() + coldRemark
	case w.cold:
		return noFigure
	}
	return w.steadyFigures()
}

// Apache returns what a user of RocketMQ gets under a steady load.
func (p *report) Apache(mode string) string {
	return rocketMQBroker.name + ": " + find(p.Records.rows(mode), rocketMQBroker.name).steadyFigures()
}

func (w row) steadyFigures() string {
	if len(w.runs) == 0 {
		return noFigure
	}
	text := fmt.Sprintf("p50 %s, p99 %s, CPU %s", w.figure("p50"), w.figure("p99"), w.figure("cpu"))
	if w.behind() != "" {
		text += ", and it" + w.behind()
	}
	return text
}

// Commits returns in brackets the commits at which Gantry was measured in some modes.
func (p *report) Commits(modes string) string {
	var commits []string
	for _, w := range p.Records.rowsWithCold(modes) {
		if w.kind == ours {
			commits = appendNew(commits, w.commits...)
		}
	}
	if len(commits) == 0 {
		return "(not measured)"
	}
	return "(" + strings.Join(commits, ", ") + ")"
}
