package pop

import (
	"math"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

func TestRedeliveryIsOnTime(t *testing.T) {
	for _, timers := range []bool{true, false} {
		for _, d := range []time.Duration{time.Second, 61 * time.Second} {
			withRig(t, func(r *rig) {
				r.send("a b c")
				r.want(r.ack(r.pop(Request{Invisible: d}, "a b c")[1]), nil)
				for _, want := range []string{"a' c'", "a'' c''"} {
					r.save()
					r.kill()
					r.pass(d - time.Millisecond)
					r.pop(Request{}, "")
					r.save()
					r.kill()
					r.pass(time.Millisecond)
					r.pop(Request{Invisible: d}, want)
				}
			}, func(o *store.Options) { o.Timers = timers })
		}
	}
}

func TestRedeliveryOutlastsAFullDisk(t *testing.T) {
	for puts := range int64(4) {
		withRig(t, func(r *rig) {
			r.send("a b")
			r.pop(Request{}, "a b")
			r.store.left.Store(puts)
			r.pass(15 * time.Second)
			r.store.left.Store(100)
			r.pass(time.Second)
			r.pop(Request{}, "a' b'")
		})
	}
}

func TestOddMessagesAreRedelivered(t *testing.T) {
	withRig(t, func(r *rig) {
		r.put("T", 0, "")
		r.put("T", 0, "full", "k", strings.Repeat("v", message.MaxPropertiesSize-24))
		r.put("T", 0, "timer", message.PropTimerDelaySec, "1")
		r.pass(2 * time.Second)
		r.pop(Request{}, " full timer")
		r.pass(10 * time.Second)
		r.pop(Request{}, "' full' timer'")
	})
}

// A count that is negative or wraps around would keep a message from the dead letters.
func TestAnyCountOfDeliveriesMovesTowardsTheLimit(t *testing.T) {
	for stored, want := range map[int32]int32{math.MinInt32: 1, -1: 1, 7: 8, math.MaxInt32: math.MaxInt32} {
		withRig(t, func(r *rig) {
			must(r.store.Put(r.t.Context(), &message.Message{Topic: "T", Body: []byte("a"), ReconsumeTimes: stored}))
			r.pass(0)
			must(r.Pop(complete(Request{})))
			r.pass(10 * time.Second)
			if got := must(must(r.Pop(complete(Request{}))).Messages[0].Decode("T")).ReconsumeTimes; got != want {
				r.t.Errorf("reconsumeTimes %d became %d, want %d", stored, got, want)
			}
		})
	}
}

func TestLostMessageHoldsUpNothing(t *testing.T) {
	withRig(t, func(r *rig) {
		r.send("a")
		r.pop(Request{}, "a")
		r.want(r.store.RemoveTopic(r.t.Context(), "T"), nil)
		r.pass(10 * time.Second)
		if f := r.InFlight("G", "T", 0); f.Count != 0 {
			r.t.Errorf("in flight: %+v", f)
		}
	})
}

// The copy has a longer topic, so it does not fit in a log file that the
// message fills.
func TestMessageThatCannotBeCopiedIsRedeliveredInPlace(t *testing.T) {
	const fileSize = 64 << 10
	withRig(t, func(r *rig) {
		large := strings.Repeat("x", fileSize-120)
		r.put("T", 0, large)
		r.send("b")
		r.pop(Request{}, large+" b")
		r.pass(15 * time.Second)
		r.send("c")
		if peeked := must(r.Peek(complete(Request{MaxMessages: 1}))); len(peeked.Messages) != 1 || len(peeked.Messages[0].Record) < len(large) {
			r.t.Error("a peek does not see the message")
		}
		handles := r.pop(Request{}, large+"' b'")
		r.want(r.ack(handles[1]), nil)
		r.want(r.ack(r.pop(Request{}, "c")...), nil)
		r.change(handles[0], 5*time.Second)
		r.save()
		r.kill()
		r.pop(Request{}, "")
		waiting := r.await(r.t.Context(), Request{Plan: Plan{MaxInFlight: 1}})
		r.pass(6 * time.Second)
		r.expect(waiting, large+"''")
		r.pass(10 * time.Second)
		r.want(r.ack(r.pop(Request{}, large+"'''")...), nil)
		r.kill()
		r.pass(time.Minute)
		r.pop(Request{}, "")
		if f := r.InFlight("G", "T", 0); f.Count != 0 {
			r.t.Errorf("in flight: %+v", f)
		}
	}, func(o *store.Options) { o.CommitLogFileSize = fileSize })
}
