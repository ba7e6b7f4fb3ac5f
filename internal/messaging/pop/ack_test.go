package pop

import (
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/rpc/popwire"
)

func TestWrongHandlesChangeNothing(t *testing.T) {
	for _, ordered := range []bool{false, true} {
		withRig(t, func(r *rig) {
			r.topics.Store("U", int32(1))
			r.send("a b")
			r.put("U", 0, "u")
			ofGroup, ofTopic := r.pop(Request{Group: "H", Ordered: ordered}, "a b")[0], r.pop(Request{Topic: "U", Ordered: ordered}, "u")[0]
			r.pass(time.Millisecond)
			req := Request{MaxMessages: 1, Ordered: ordered}
			h := r.pop(req, "a")[0]
			later, ahead, elsewhere, retry := h, h, h, h
			later.PopTime, ahead.Offset, elsewhere.QueueID, retry.Retry = h.PopTime+1, 1, 1, popwire.RetriedV1
			for _, wrong := range []popwire.Handle{ofGroup, ofTopic, later, ahead, elsewhere, retry} {
				r.want(r.ack(wrong), popwire.ErrStaleHandle)
				_, err := r.Change("G", "T", wrong, 0)
				r.want(err, popwire.ErrStaleHandle)
				_, err = r.Copy("G", "T", wrong)
				r.want(err, popwire.ErrStaleHandle)
			}
			r.pass(10 * time.Second)
			req.Filter = tagIs("a")
			again := r.pop(req, "a'")[0]
			r.want(r.ack(h, again), popwire.ErrStaleHandle) // h is old
			r.want(r.ack(again), nil)
			r.pass(10 * time.Second)
			r.pop(req, "")
		})
	}
}

func TestEveryHandleOfADeliveryAcknowledges(t *testing.T) {
	for i := range 3 {
		withRig(t, func(r *rig) {
			r.send("a b")
			handles := r.pop(Request{}, "a b")[1:]
			handles = append(handles, r.change(handles[0], time.Hour))
			handles = append(handles, r.change(handles[0], 20*time.Second))
			r.pass(15 * time.Second)
			r.save()
			r.kill()
			r.want(r.ack(handles[i]), nil)
			r.kill()
			r.pass(10 * time.Second)
			r.pop(Request{}, "a'")
		})
	}
}

// The change comes in the millisecond of the pop, and the message is the pop's first.
func TestChangeAtOnceSurvivesAKill(t *testing.T) {
	withRig(t, func(r *rig) {
		r.send("a")
		r.change(r.pop(Request{}, "a")[0], time.Second)
		r.kill()
		r.pass(2 * time.Second)
		r.pop(Request{}, "a'")
	})
}

func TestInvisibleTimeBounds(t *testing.T) {
	withRig(t, func(r *rig) {
		r.send("a b")
		h := r.pop(Request{MaxMessages: 1, Invisible: popwire.MaxInvisible}, "a")[0]
		for _, d := range []time.Duration{-time.Millisecond, popwire.MaxInvisible + time.Millisecond} {
			_, err := r.Pop(complete(Request{Invisible: d}))
			r.want(err, ErrInvisibleTime)
			_, err = r.Change("G", "T", h, d)
			r.want(err, ErrInvisibleTime)
		}
		r.change(h, popwire.MaxInvisible)
		r.pass(time.Second)
		r.pop(Request{}, "b")
		r.change(h, 0)
		r.pass(0)
		r.pop(Request{}, "a'")
	})
}

// A pop or a change writes two revive records, and the store may reject the second alone.
func TestAckIsFinalAfterARecordWasRefused(t *testing.T) {
	for name, receive := range map[string]func(*rig) popwire.Handle{
		"ack of the old checkpoint": func(r *rig) popwire.Handle {
			h := r.pop(Request{}, "a")
			r.store.left.Store(1)
			return r.change(h[0], time.Second)
		},
		"offset after a long pop": func(r *rig) popwire.Handle {
			r.store.left.Store(1)
			return r.pop(Request{Invisible: 61 * time.Second}, "a")[0]
		},
	} {
		t.Run(name, func(t *testing.T) {
			withRig(t, func(r *rig) {
				r.send("a")
				h := receive(r)
				r.store.left.Store(100)
				r.want(r.ack(h), nil)
				r.kill()
				r.pass(62 * time.Second)
				r.pop(Request{}, "")
			})
		})
	}
}

// The first handle still shows a time in the future.
func TestHandleOutlivedByAShortenedTimeIsRefused(t *testing.T) {
	for restarts := range 4 {
		withRig(t, func(r *rig) {
			restart := func(when int) {
				if restarts&when != 0 {
					r.save()
					r.kill()
				}
			}
			r.send("a b c")
			first := r.pop(Request{Invisible: time.Minute}, "a b c")
			second := r.change(first[1], 50*time.Second)
			r.change(second, 5*time.Second)
			r.want(r.ack(first[0], r.change(first[2], 5*time.Second)), nil)
			restart(1)
			r.pass(10 * time.Second)
			restart(2)
			r.want(r.ack(first[1]), popwire.ErrShortened)
			r.want(r.ack(second), popwire.ErrShortened)
			_, err := r.Change("G", "T", first[1], time.Minute)
			r.want(err, popwire.ErrShortened)
			r.want(r.ack(first[0], first[2]), nil) // repeated acks
			r.want(r.ack(r.pop(Request{}, "b'")...), nil)
			r.pass(time.Minute)
			r.save()
			if left := r.find(groupTopicKey{"G", "T"}).queue(source{}).shortened; len(left) > 0 {
				r.t.Errorf("remembered after the handles have expired: %v", left)
			}
		})
	}
}

// An ack that waited behind a cold read held up the sends of its connection.
func TestAckMayWaitForReadsUnderTheLock(t *testing.T) {
	withRig(t, func(r *rig) {
		r.send("a b c")
		waitsDuring := func(call func()) (waits bool) {
			r.store.afterRead.Store(new(func() { waits = r.AckMayWait() }))
			call()
			return waits
		}
		if waitsDuring(func() { r.pop(Request{MaxMessages: 1}, "a") }) {
			t.Error("an unordered pop reads without the lock")
		}
		if !waitsDuring(func() { must(r.Peek(complete(Request{}))) }) || !waitsDuring(func() { r.pop(inOrder("1", 1), "b") }) {
			t.Error("peeks and ordered pops read under the lock")
		}
		if r.AckMayWait() {
			t.Error("nothing reads any more")
		}
	})
}

func TestSuspendCountsNoAttempt(t *testing.T) {
	for _, req := range []Request{{}, {Ordered: true}} {
		withRig(t, func(r *rig) {
			r.send("a b c")
			h := r.pop(req, "a b c")
			must(r.Suspend("G", "T", h[0], 5*time.Second))
			r.change(must(r.Suspend("G", "T", h[1], time.Second)), 6*time.Second) // the last change decides
			r.save()
			r.kill()
			r.pass(11 * time.Second)
			r.pop(req, map[bool]string{false: "a b' c'", true: "a b c"}[req.Ordered])
			r.pass(11 * time.Second)
			r.pop(req, map[bool]string{false: "a' b'' c''", true: "a'"}[req.Ordered])
		})
	}
}

func TestGivenBackMessageStillWaitsAfterRestart(t *testing.T) {
	for _, req := range []Request{{}, {Ordered: true}, byKey} {
		for _, delay := range []time.Duration{30 * time.Second, 10 * time.Minute} {
			withRig(t, func(r *rig) {
				r.sendKeyed("a b c")
				h := r.pop(req, "a b c")
				must(r.GiveBack("G", "T", h[0], delay))
				r.change(must(r.GiveBack("G", "T", h[1], delay)), delay) // the last change decides
				for _, restart := range []func(){func() {}, r.kill, r.save, r.kill} {
					restart()
					r.pass(0)
					if got := r.Census("G", "T", 0); got.InFlight.Count != 2 || got.Retrying != (Share{1, 0}) {
						r.t.Fatalf("%+v: %+v", req, got)
					}
				}
			})
		}
	}
}
