package ops

import "testing"

func TestDeadLetterIsStoredOnce(t *testing.T) {
	r := newPopRig(t)
	r.send("a")
	h := r.popRetry("G", "a")
	for range 2 {
		r.want(r.DeadLetter(t.Context(), "G", "T", h), nil)
	}
	r.wantBodies("%DLQ%G", "a")
	letter := must(r.env.Store.MessageAt(must(r.env.Store.PhysicalOffsetOf("%DLQ%G", 0, 0))))
	if from, _ := letter.Properties.Get(propRetryTopic); from != "T" || r.InFlight("G", "%RETRY%G_T", 0).Count != 0 {
		t.Errorf("the letter is from %q, or still in flight", from)
	}
}

func TestBadHandleSparesTheOthers(t *testing.T) {
	r := newPopRig(t)
	r.send("a")
	h := r.popOne("G", "a")
	noQueue, noOffset := h, h
	noQueue.QueueID, noOffset.Offset = 9, 1
	r.want(r.Ack(t.Context(), "G", "T", noQueue), ErrNoQueue)
	r.want(r.Ack(t.Context(), "G", "T", noOffset, h), ErrNoSuchOffset)
	if f := r.InFlight("G", "T", 0); f.Count != 0 {
		t.Errorf("in flight: %+v", f)
	}
}
