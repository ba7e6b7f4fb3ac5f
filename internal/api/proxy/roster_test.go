package proxy

import (
	"testing"

	"github.com/gantrymq/gantry/internal/rpc/rosterwire"
)

func TestOnlyARosterThatHadABrokerRetiresIt(t *testing.T) {
	rosterOf := func(began int64, names ...string) *rosterwire.Roster {
		r := &rosterwire.Roster{Began: began}
		for _, name := range names {
			r.Brokers = append(r.Brokers, rosterwire.Broker{Name: name, Members: []rosterwire.Member{{Gone: rosterwire.Stopped}}})
		}
		return r
	}
	for name, c := range map[string]struct {
		before, after *rosterwire.Roster
		isExpected    bool
	}{
		"it has stopped":              {rosterOf(1, "a", "b"), rosterOf(1, "a", "b"), true},
		"it is retired":               {rosterOf(1, "a", "b"), rosterOf(1, "a"), false},
		"the roster has begun anew":   {rosterOf(1, "a", "b"), rosterOf(2, "a"), true},
		"the name server is Java's":   {nil, nil, true},
		"the first one had no roster": {nil, rosterOf(0, "a"), true},
	} {
		var r roster
		r.update(map[string]string{"a": "a:1", "b": "b:1"}, c.before)
		r.update(map[string]string{"a": "a:1"}, c.after)
		if r.has("b") != c.isExpected || r.expectsOtherThan("a") != c.isExpected {
			t.Errorf("%s: b is expected: %v, want %v", name, r.has("b"), c.isExpected)
		}
	}
}
