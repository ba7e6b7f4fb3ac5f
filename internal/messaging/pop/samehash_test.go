package pop

import (
	"hash/crc32"
	"testing"

	"github.com/gantrymq/gantry/message"
)

func TestKeysWithOneCRCDoNotWaitForEachOther(t *testing.T) {
	const first, second = "plumless", "buckeroo"
	if crc32.ChecksumIEEE([]byte(first)) != crc32.ChecksumIEEE([]byte(second)) {
		t.Fatal("the keys have different CRCs")
	}
	withRig(t, func(r *rig) {
		r.put("T", 0, "p1", message.PropShardingKey, first)
		r.put("T", 0, "b1", message.PropShardingKey, second)
		r.put("T", 0, "b2", message.PropShardingKey, second)
		held := r.pop(byKey, "p1 b1")
		r.kill()
		r.start(false)
		r.put("T", 0, "p2", message.PropShardingKey, first)
		r.pop(byKey, "")
		r.want(r.ack(held[1]), nil)
		r.pop(byKey, "b2")
	})
}

func TestCheckPointWithHalfAKeyKeepsTheOrder(t *testing.T) {
	withRig(t, func(r *rig) {
		r.sendKeyed("a1")
		rec := must(decodeReviveRecord(tagCheckPoint, []byte(`{"t":"T","c":"G","q":0,"so":0,"n":1,"d":[0],"keys":[3904355907]}`)))
		recovery := restorer{recoveredState: &recoveredState{tracker: r.Tracker}}
		if got, want := recovery.keyOf(&storedCheckPoint{reviveRecord: rec}, 0), hashKey([]byte("a")); got != want {
			r.t.Errorf("the key is %x, and later messages have %x", got, want)
		}
	})
}
