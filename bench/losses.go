package main

import (
	"fmt"
	"slices"
	"strings"
)

// compared are the columns in which Gantry can lose to a kind of row.
var compared = map[kind][]string{
	peer:  {"rate", "cpu", "memory", "p50", "p99", "p999", "max"},
	limit: {"rate", "throughput", "time", "p999", "max"},
}

// margins are the factors by which a kind of row must be better for a loss.
var margins = map[kind]float64{peer: 1.05, limit: 2}

// A comparison is Gantry's row and another one under the same load.
type comparison struct{ our, other row }

// comparisons includes cold rows. Otherwise, leaving a JVM out would hide that it beats Gantry even so.
func (rs records) comparisons(modes string) (all []comparison) {
	for mode := range strings.FieldsSeq(modes) {
		rows := rs.rowsWithCold(mode)
		_, _, isDurable := durableRowOf(mode)
		for _, other := range slices.Concat(rows, rs.standIns(steadyLoadOf(mode))) {
			isUnequal := isDurable && !isRival(other.name)
			if other.kind != ours && other.name != floorBroker.name && !isUnequal {
				all = append(all, comparison{find(rows, ourName), other})
			}
		}
	}
	return all
}

// loss returns the factor by which Gantry is worse in a column, or 0 if it does not lose.
func (c comparison) loss(column string) float64 {
	f := figures[column]
	factor := ratio(c.our.median(f), c.other.median(f))
	if f.MoreIsBetter {
		factor = ratio(1, factor)
	}
	if factor <= margins[c.other.kind] || !slices.Contains(compared[c.other.kind], column) {
		return 0
	}
	return factor
}

// otherName names the other program, and what makes the comparison unequal.
func (c comparison) otherName() string {
	name := c.other.name
	if c.other.mode != c.our.mode {
		name += " over its own protocol"
	}
	if c.our.cold || c.other.cold {
		name += coldRemark
	}
	return name
}

const coldRemark = " (with a JVM not known to be warm)"

// noteLosses adds the losses in some modes to the lists of the page.
func (p *report) noteLosses(modes string, columns []string) {
	for _, c := range p.Records.comparisons(modes) {
		var worse []string
		for _, column := range columns {
			if factor := c.loss(column); factor > 0 {
				worse = append(worse, fmt.Sprintf("%s %.1f ×", figures[column].Name, factor))
			}
		}
		list := &p.ToPeers
		if c.other.kind == limit {
			list = &p.ToMachine
		}
		if len(worse) > 0 {
			*list = append(*list, fmt.Sprintf("%s, %s: %s", label(c.our.mode), c.otherName(), strings.Join(worse, ", ")))
		}
	}
}
