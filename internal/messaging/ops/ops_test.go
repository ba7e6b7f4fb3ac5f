package ops

import (
	"bytes"
	"testing"

	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// TestLifeOfAMessage: send, pull, query, commit, reset, send back, delete the topic.
func TestLifeOfAMessage(t *testing.T) {
	r, ctx := newRig(t), t.Context()
	at := r.send("m", message.PropKeys, "k").PhysicalOffset
	r.wantBodies("T", "m")
	if found := must(r.Query(ctx, "T", "k", store.QueryOptions{})); !bytes.Equal(found, must(r.RecordAt(ctx, at))) {
		t.Errorf("the query found %q", found)
	}
	must(r.CommitOffset("G", "T", 0, 1))
	if off := must(r.ConsumerOffset("G", "T", 0, false)); off != 1 {
		t.Errorf("offset %d, want 1", off)
	}
	_, _, err := r.ResetOffsets(ResetRequest{Group: "G", Topic: "T"})
	r.want(err, nil)
	if res := must(r.Pull(ctx, pullOf("T"), nil)); res.Status != PullOffsetMoved || res.Next != 0 {
		t.Errorf("pull after a reset: %+v", res)
	}
	r.want(r.SendBack(ctx, SendBackRequest{Group: "G", At: at, DelayLevel: -1}), nil)
	r.wantBodies("%DLQ%G", "m")
	if r.registered.Load() < r.env.Topics.ChangeOf("%DLQ%G") {
		t.Error("the new topic was not registered")
	}
	r.want(r.DeleteTopic(ctx, "T"), nil)
	_, err = r.ConsumerOffset("G", "T", 0, true)
	r.want(err, ErrNoOffset)
}
