package replica

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestWinnerKnowsThatItHasMissedAnEpoch(t *testing.T) {
	for name, c := range map[string]struct {
		epochs epochs
		next   int32
		want   bool
	}{
		"the first epoch":             {nil, 1, false},
		"the next epoch":              {epochs{{7, 0}, {8, 100}}, 9, false},
		"a promotion is repeated":     {epochs{{8, 100}, {9, 300}}, 9, false},
		"an earlier epoch is missing": {epochs{{5, 0}, {8, 100}}, 9, false},
		"a missed epoch":              {epochs{{7, 0}, {8, 100}}, 10, true},
		"repeated after that":         {epochs{{8, 100}, {10, 300}}, 10, true},
	} {
		if got := c.epochs.hasMissedEpoch(c.next); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

func TestLaterForksGiveWayButKeepTheirDoubt(t *testing.T) {
	var many []Fork
	for at := range offset(maxForks) {
		many = append(many, Fork{At: at})
	}
	for name, c := range map[string]struct{ forks, want []Fork }{
		"the first":         {nil, []Fork{{At: 100}}},
		"after another":     {[]Fork{{50, true}}, []Fork{{50, true}, {At: 100}}},
		"at the same place": {[]Fork{{At: 50}, {100, true}}, []Fork{{At: 50}, {100, true}}},
		"before another":    {[]Fork{{At: 200}}, []Fork{{At: 100}}},
		"too many":          {many, []Fork{{100, true}}},
	} {
		if got := withFork(c.forks, Fork{At: 100}); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

func TestLoneBrokerKeepsItsForkUntilItHasRunForADay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		env := testEnv(nil)
		env.Log = stalledLog{end: 300}
		start := func() *Node {
			n := &Node{env: *env}
			n.version.load(&n.env)
			n.publishForks(time.Time{})
			if n.version.isShared() {
				t.Fatal("the broker takes itself for a member of a group")
			}
			return n
		}
		start().beginForks(true, false)
		time.Sleep(2 * forkLife)
		n, began := start(), time.Now()
		if got := n.Forks().List; !slices.Equal(got, []Fork{{At: 300}}) {
			t.Fatalf("after a restart the forks are %v", got)
		}
		n.expireForks(t.Context())
		if left := slices.Concat(n.Forks().List, start().Forks().List); len(left) > 0 || time.Since(began) != forkLife {
			t.Fatalf("after %v the forks are %v", time.Since(began), left)
		}
	})
}
