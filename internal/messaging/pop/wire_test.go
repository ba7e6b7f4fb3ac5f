package pop

import (
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/message"
)

func TestClientsGetTheHandlesOfAPop(t *testing.T) {
	for _, ordered := range []bool{false, true} {
		withRig(t, func(r *rig) {
			r.send("a")
			r.put("T", 0, "full", "k", strings.Repeat("v", message.MaxPropertiesSize-24))
			if !ordered { // an ordered pop would redeliver one message alone
				r.pop(Request{}, "a full")
				r.pass(10 * time.Second)
			}
			r.send("b")
			r.put("T", 1, "forwarded", message.PropPopCheckPoint, "0 1 1 0 0 b 0 0")
			for _, count := range map[bool][]int{false: {4}, true: {4, 1}}[ordered] {
				res := must(r.Pop(complete(Request{QueueID: -1, Ordered: ordered})))
				body, offsets := res.Encode("T")
				var records [][]byte
				for ; len(body) > 0; body = body[message.Size(body):] {
					records = append(records, body[:message.Size(body)])
				}
				got := must(offsets.Decode(records, "G", popwire.Handle{PopTime: res.Time, Invisible: 10_000, Broker: "b", ReviveQueue: res.Messages[0].Handle.ReviveQueue}))
				for i := range count {
					if want := res.Messages[i]; got[i].Handle != want.Handle || words(got[i]) != words(want) {
						r.t.Errorf("got %s %v, want %s %v", words(got[i]), got[i].Handle, words(want), want.Handle)
					}
				}
				r.pass(10 * time.Second)
			}
		})
	}
}
