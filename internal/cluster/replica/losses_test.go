package replica

import (
	"slices"
	"testing"
)

func TestWinnerThatMissedEpochDoubtsItsTail(t *testing.T) {
	for name, c := range map[string]struct {
		epochs      epochs
		mayHaveLost bool
		want        []offset
	}{
		"the next epoch":              {epochs{{7, 0}, {8, 100}, {9, 300}}, true, []offset{300}},
		"after a known, empty epoch":  {epochs{{7, 0}, {8, 100}, {9, 300}, {10, 300}}, true, []offset{300}},
		"an earlier epoch is missing": {epochs{{5, 0}, {8, 100}, {9, 300}}, true, []offset{300}},
		"a missed epoch":              {epochs{{7, 0}, {8, 100}, {10, 300}}, true, []offset{100, 300}},
		"elected again after that":    {epochs{{7, 0}, {8, 100}, {14, 300}, {15, 300}}, true, []offset{100, 300}},
		"a safe election":             {epochs{{7, 0}, {8, 100}, {14, 300}}, false, nil},
		"no controller":               {nil, true, []offset{300}},
	} {
		n := &Node{env: *testEnv(nil)}
		n.env.Log = stalledLog{end: 300}
		n.epochs.list.Store(&c.epochs)
		n.version.now.Lineage = Lineage{{Epoch: 8}}
		n.beginForks(c.mayHaveLost)
		var got []offset
		for _, f := range n.Forks() {
			if f.IsOwn {
				got = append(got, f.At)
			}
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: the master's own forks are at %v, want %v", name, got, c.want)
		}
	}
}
