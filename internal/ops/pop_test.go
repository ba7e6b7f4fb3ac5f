package ops

import (
	"testing"
	"time"
)

func TestPopAndAck(t *testing.T) {
	r, ctx := newRig(t), t.Context()
	r.want(r.StartPop(ctx), nil)
	defer r.StopPop()
	r.send("a")
	r.send("b")
	req := PopRequest{Group: "G", Topic: "T", QueueID: -1, MaxMessages: 32, Invisible: time.Hour, Wait: time.Minute}
	got := must(r.Pop(ctx, req)).Messages
	r.want(r.Ack(ctx, "G", "T", got[0].Handle), nil)
	r.want(r.StartPop(ctx), nil)
	must(r.ChangeInvisible(ctx, "G", "T", got[1].Handle, 0))
	if got = must(r.Pop(ctx, req)).Messages; len(got) != 1 || string(must(got[0].Decode("T")).Body) != "b" {
		t.Errorf("got %+v", got)
	}
}
