//go:build sim

package sim

import (
	"testing"

	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/internal/tools/backup"
)

func TestBreakNeedsACauseAtItsPosition(t *testing.T) {
	g := &group{cluster: new(cluster), ledger: model.New(), backup: "here", removedLogs: []removedLog{{1000, 3000}}}
	g.groups, g.lostEnds = []*group{g}, []lostEnd{{"here", 500, 7, 2}, {"elsewhere", 0, 99, 2}}
	fork := backup.Point{Break: backup.Fork}
	for name, c := range map[string]struct {
		before, after backup.Point
		isExcused     bool
	}{
		"a fork in the lost end":     {backup.Point{Number: 7, LogEnd: 600}, fork, true},
		"a fork before it":           {backup.Point{Number: 6, LogEnd: 500}, fork, false},
		"a fork after the loss":      {backup.Point{Number: 8, LogEnd: 600}, fork, false},
		"a deposed master's copy":    {backup.Point{Number: 8, LogEnd: 600, Epoch: 2}, backup.Point{Break: backup.Fork, Epoch: 3}, true},
		"its successor's copy":       {backup.Point{Number: 8, LogEnd: 600, Epoch: 3}, backup.Point{Break: backup.Fork, Epoch: 4}, false},
		"a gap at the loss":          {backup.Point{Number: 7, LogEnd: 600}, backup.Point{Break: backup.Gap, LogStart: 1000}, false},
		"a gap in the removed files": {backup.Point{Number: 9, LogEnd: 1500}, backup.Point{Break: backup.Gap, LogStart: 3000}, true},
		"a gap after them":           {backup.Point{Number: 9, LogEnd: 3500}, backup.Point{Break: backup.Gap, LogStart: 4000}, false},
	} {
		if err := g.checkBreak(&c.before, &c.after); (err == nil) != c.isExcused {
			t.Errorf("%s: %v", name, err)
		}
	}
}
