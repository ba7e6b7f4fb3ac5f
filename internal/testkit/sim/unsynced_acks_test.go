package sim

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestOnlyTheLastAcksOfAMasterMayBeUnsynced(t *testing.T) {
	for name, c := range map[string]struct {
		traits          []Trait
		isSlave, isSlow bool
		age             time.Duration // of the ack at the power loss
		want            bool
	}{
		"a recent ack":            {age: 490 * time.Millisecond, want: true},
		"an older ack":            {age: 600 * time.Millisecond},
		"an ack after the loss":   {age: -10 * time.Millisecond},
		"an older ack, slow disk": {age: 3 * time.Second, isSlow: true, want: true},
		"a slave loses power":     {age: time.Millisecond, isSlave: true},
		"ASYNC_FLUSH":             {age: time.Millisecond, traits: []Trait{AsyncFlush}},
	} {
		synctest.Test(t, func(t *testing.T) {
			g := &group{cluster: &cluster{plan: &Plan{Traits: c.traits}}}
			h := &host{group: g, isMaster: !c.isSlave, isSlow: c.isSlow}
			h.notePowerLoss()
			answered := time.Now().Add(-c.age)
			if got := g.mayBeUnsynced(period{answered.Add(-time.Millisecond), answered}); got != c.want {
				t.Errorf("%s: got %t, want %t", name, got, c.want)
			}
		})
	}
}
