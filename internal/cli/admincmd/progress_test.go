package admincmd

import (
	"testing"
	"testing/synctest"

	"github.com/gantrymq/gantry/message"
)

// newLaggingRig has G one message behind on each broker.
func newLaggingRig(t *testing.T) *rig {
	r := newRig(t)
	r.Put(r.A, 0, "first", message.PropKeys, "k", message.PropTags, "red", message.PropUniqKey, "U1")
	r.Put(r.A, 0, "second", message.PropKeys, "k", message.PropUniqKey, "U2")
	r.Put(r.B, 1, "third")
	r.SetOffset("G", r.A, 0, 1)
	r.SetOffset("G", r.B, 1, 0)
	return r
}

func TestProgressVerbs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newLaggingRig(t)
		r.both("consumerProgress", "\nG 0 OFFLINE 0 2\n$", `"diffTotal":2`)
		r.both("consumerProgress -g G", "(?s)T broker-a 0 2 1 1 0 .*Diff Total: 2", `"brokerOffset":2,"consumerOffset":1`)
		r.both("brokerConsumeStats -b $A", "T G broker-a 0 2 1 1 ", `"diff":1`)
		r.both("statsAll -t T", "\nT G 2 ", `"accumulation":2`)
		r.refuses("consumerProgress -g Typo", "has no offsets")
	})
}
