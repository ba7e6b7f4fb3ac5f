package ops

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/traffic"
	"github.com/gantrymq/gantry/message"
)

// sendLog is an Observer that notes what it is told of sends.
type sendLog struct {
	unobserved
	calls []string
}

func (l *sendLog) Sent(topic string, n, _ int, ok bool) {
	l.calls = append(l.calls, fmt.Sprint("sent ", topic, " ", n, " ", ok))
}

func (l *sendLog) Received(topic string, k traffic.Kind, puts []traffic.PutSize) {
	call := fmt.Sprint("received ", topic, " ", k)
	for _, put := range puts {
		call += fmt.Sprint(" ", put.Count)
	}
	l.calls = append(l.calls, call)
}

func (l *sendLog) PutTook(_ time.Duration, puts int) {
	l.calls = append(l.calls, fmt.Sprint(puts, " puts"))
}

func TestRunReportsNeighboursTogether(t *testing.T) {
	r, log := newRig(t), new(sendLog)
	r.createTopic("U", 1)
	r.env.Observer = log
	sends := r.BeginSends(t.Context(), []*SendRequest{
		request("T", "a"), nil, batchRequest(nil), batchRequest(batchOf(t, "b", "c")), request("T", "d", message.PropDelay, "soon"),
		request("T", "e", message.PropShardingKey, "k"), request("U", "f"),
	})
	sends.AwaitFlush(t.Context())
	want := []string{
		"received T normal 1 2", "received T fifo 1", "received U normal 1",
		"sent T 0 false", "1 puts", "sent T 4 true", "sent U 1 true", "4 puts", // the others are reported after their sync
	}
	if !slices.Equal(log.calls, want) {
		t.Errorf("got %q\nwant %q", log.calls, want)
	}
	for i, o := range sends.Outcomes {
		if failed := i == 2 || i == 4; (o.Err != nil) != failed || o.Waits() {
			t.Errorf("send %d: %+v", i, o)
		}
	}
	r.dispatched()
	r.wantBodies("T", "a", "b", "c", "e")
}

func TestEachSendOfARunGoesToItsOwnQueue(t *testing.T) {
	r := newRig(t)
	r.createTopic("T", 3)
	r.createTopic("U", 2)
	batch := batchRequest(batchOf(t, "e", "f"))
	batch.Message.QueueID = 2
	run := []struct {
		req  *SendRequest
		want string // the topic, queue and offset of the outcome, or "" for a rejection
	}{
		{sendOf("T", 1, "a"), "T/1@0"},
		{sendOf("T", 0, "b"), "T/0@0"},
		{sendOf("U", 2, "only T has this queue"), ""},
		{sendOf("U", 1, "c"), "U/1@0"},
		{sendOf("T", 1, "d"), "T/1@1"},
		{batch, "T/2@0"},
		{sendOf("T", 0, "g", message.PropPriority, "2"), "T/2@2"},
		{sendOf("U", 0, "h", message.PropPriority, "2"), "U/1@1"},
		{sendOf("U", 0, "i"), "U/0@0"},
		{sendOf("T", 0, "j"), "T/0@1"},
	}
	var reqs []*SendRequest
	for _, send := range run {
		reqs = append(reqs, send.req)
	}
	sends := r.BeginSends(t.Context(), reqs)
	sends.AwaitFlush(t.Context())
	for i, o := range sends.Outcomes {
		got := ""
		if o.Err == nil {
			got = fmt.Sprintf("%s/%d@%d", o.Stored.Topic, o.QueueID, o.Stored.QueueOffset)
		}
		if got != run[i].want {
			t.Errorf("send %d is stored at %q, want %q: %v", i, got, run[i].want, o.Err)
		}
	}
	got := fmt.Sprint(r.bodies("T", 0, 0), r.bodies("T", 1, 0), r.bodies("T", 2, 0), r.bodies("U", 0, 0), r.bodies("U", 1, 0))
	if want := "[b j] [a d] [e f g] [i] [c h]"; got != want {
		t.Errorf("the queues have %s, want %s", got, want)
	}
}
