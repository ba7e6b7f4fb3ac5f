package ops

import (
	"context"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/offsets"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// hold starts a pull of T for a tag, which has to be held.
func (r *rig) hold(ctx context.Context, tag string) <-chan PullResult {
	r.t.Helper()
	r.skipBeginning()
	req, results := pullOf("T"), make(chan PullResult, 1)
	req.Expression, req.Wait = tag, time.Minute
	if res := must(r.Pull(ctx, req, func(res PullResult, err error) { results <- must(res, err) })); res.Status != PullHeld {
		r.t.Fatalf("not held: %+v", res)
	}
	return results
}

// TestHoldMovesOn: a held pull does not read again what did not match, and skips
// nothing behind it.
func TestHoldMovesOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		for range 5 {
			r.send("m", "TAGS", "y")
		}
		synctest.Wait()
		results := r.hold(t.Context(), "x")
		for p := range r.holds.queues[base.Queue{Topic: "T", ID: 0}].all(inQueue) {
			if p.next != 5 {
				t.Errorf("it would read again from %d", p.next)
			}
		}
		r.send("n", "TAGS", "x")
		if m := must(message.Decode((<-results).Records)); m.QueueOffset != 5 {
			t.Errorf("got %+v", m)
		}
	})
}

// TestHoldRaces: a message or a reset between the read and the hold wakes the pull.
func TestHoldRaces(t *testing.T) {
	for want, meantime := range map[PullStatus]func(*rig){
		PullFound: func(r *rig) { r.send("m") },
		PullOffsetMoved: func(r *rig) {
			r.env.Offsets.AssignReset("G", "T", 0, 0)
			r.holds.wakeQueue("G", "T", 0)
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t)
			var got PullResult
			p := &pull{b: r.Broker, req: pullOf("T"), deadline: time.Now().Add(time.Minute), later: func(res PullResult, _ error) { got = res }}
			first := must(p.read())
			meantime(r)
			synctest.Wait()
			if first.Status != PullHeld || !r.holds.add(p, first.End) {
				t.Fatal("not held")
			}
			synctest.Wait()
			if got.Status != want {
				t.Errorf("got %+v, want status %d", got, want)
			}
		})
	}
}

// TestHoldEnds: a dropped pull leaves nothing behind, and StopHolding answers the rest.
func TestHoldEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		ctx, cancel := context.WithCancel(t.Context())
		dropped, kept := r.hold(ctx, "*"), r.hold(t.Context(), "*")
		cancel()
		r.DropPulls(ctx)
		if h := r.holds; len(h.callers) != 1 || len(h.queues) != 1 || r.HeldPulls() != 1 || len(h.wakers.woken) != 0 {
			t.Errorf("left: %d callers, %d queues, %d pulls", len(h.callers), len(h.queues), r.HeldPulls())
		}
		r.StopHolding()
		if len(dropped) != 0 || len(kept) != 1 || (<-kept).Status != PullNothingNew {
			t.Error("want no result for the dropped pull and an empty one for the other")
		}
		if r.holds.add(&pull{}, 0) {
			t.Error("a pull is held after StopHolding")
		}
	})
}

// TestHold: when a held pull is answered, and with what.
func TestHold(t *testing.T) {
	sql := func(h *PullRequest) {
		h.ExpressionType, h.Expression = remoting.ExpressionSQL92, "a > 5"
	}
	tag := func(h *PullRequest) { h.Expression = "x" }
	for _, c := range []struct {
		name     string
		change   func(*PullRequest)
		meantime func(r *rig)
		after    time.Duration
		status   PullStatus
		next     message.QueueOffset
		bodies   string
	}{
		{name: "nothing comes", after: 15 * time.Second, status: PullNothingNew},
		{name: "nothing comes, long wish", change: func(h *PullRequest) { h.Wait = 1 << 62 },
			after: MaxHold, status: PullNothingNew},
		{name: "no time to wait", change: func(h *PullRequest) { h.Wait = 0 }, status: PullNothingNew},
		{name: "negative time", change: func(h *PullRequest) { h.Wait = -1 << 63 }, status: PullNothingNew},
		{name: "a message", meantime: func(r *rig) { r.sendTo("T", 0, "m") }, status: PullFound, next: 1, bodies: "m"},
		{name: "a message of another queue", meantime: func(r *rig) { r.sendTo("T", 1, "m") }, after: 15 * time.Second, status: PullNothingNew},
		{name: "another tag", change: tag, meantime: func(r *rig) { r.sendTo("T", 0, "m", "TAGS", "y") },
			after: 15 * time.Second, status: PullNoMatch, next: 1},
		{name: "another tag, then the one", change: tag, meantime: func(r *rig) { r.sendTo("T", 0, "m", "TAGS", "y"); r.sendTo("T", 0, "n", "TAGS", "x") },
			status: PullFound, next: 2, bodies: "n"},
		{name: "SQL that matches nothing", change: sql, meantime: func(r *rig) { r.sendTo("T", 0, "m", "a", "3") },
			after: 15 * time.Second, status: PullNoMatch, next: 1},
		{name: "SQL, later", change: sql, meantime: func(r *rig) {
			r.sendTo("T", 0, "m", "a", "3")
			time.Sleep(7 * time.Second)
			r.sendTo("T", 0, "n", "a", "6")
		}, after: 7 * time.Second, status: PullFound, next: 2, bodies: "n"},
		{name: "a delayed message", meantime: func(r *rig) { r.sendTo("T", 0, "m", message.PropDelay, "2") }, after: 2 * time.Second, status: PullFound, next: 1, bodies: "m"},
		{name: "reset of the offset", meantime: func(r *rig) {
			r.reset(resetToEnd("G"))
		}, status: PullOffsetMoved},
		{name: "reset of another group", meantime: func(r *rig) {
			r.env.Groups.Find("other", true)
			r.reset(resetToEnd("other"))
		}, after: 15 * time.Second, status: PullNothingNew},
		{name: "short polling", after: time.Second, status: PullNothingNew},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := startRig(t, with("longPollingEnable", fmt.Sprint(c.name != "short polling")))
				r.createTopic("T", 2)
				h := pullOf("T")
				h.Wait = 15 * time.Second
				if c.change != nil {
					c.change(&h)
				}
				start := time.Now()
				await := r.beginPull(h)
				synctest.Wait()
				if c.meantime != nil {
					c.meantime(r)
				}
				res, err := await()
				r.want(err, nil)
				if took := time.Since(start); took != c.after {
					t.Errorf("answered after %v, want %v", took, c.after)
				}
				if bodies := strings.Join(bodiesOf(res.Records), " "); res.Status != c.status || res.Next != c.next || bodies != c.bodies {
					t.Errorf("status %d, next %d, bodies %q; want %d, %d, %q", res.Status, res.Next, bodies, c.status, c.next, c.bodies)
				}
				if n := r.HeldPulls(); n != 0 {
					t.Errorf("%d are held afterwards", n)
				}
			})
		})
	}
}

// TestHoldCrowd: many pulls at one queue that one message wakes are repeated by
// few goroutines, and all are answered.
func TestHoldCrowd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const crowd = 3000
		r := newRig(t)
		var held []func() (PullResult, error)
		for i := range crowd {
			req := pullOf("T")
			req.ExpressionType, req.Expression, req.Wait = remoting.ExpressionSQL92, "a = 1", MaxHold
			if i == 0 {
				req.Expression = "a = 2"
			}
			held = append(held, r.beginPull(req))
		}
		before, most := runtime.NumGoroutine(), 0
		for range 20 { // they match no filter, but wake every pull
			r.send("m", "a", "0")
			most = max(most, runtime.NumGoroutine())
			time.Sleep(crowd * wakerPause)
			synctest.Wait()
			if n := r.HeldPulls(); n != crowd {
				t.Fatalf("%d pulls are held, want %d", n, crowd)
			}
		}
		if most > before+MaxPulls+20 {
			t.Errorf("%d goroutines, %d before", most, before)
		}
		r.send("m", "a", "1")
		r.send("m", "a", "2")
		for i, await := range held {
			if res, err := await(); err != nil || res.Status != PullFound {
				t.Errorf("pull %d: %+v, %v", i, res, err)
			}
		}
	})
}

// A pull with NoWait returns while all permits are taken, as by reads of a slow disk, and gets its result later.
func TestPullWithoutWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.skipBeginning()
		r.send("m")
		synctest.Wait()
		for range MaxPulls {
			r.pulls.Acquire(nil)
		}
		results := make(chan PullResult, 2)
		for offset := range message.QueueOffset(2) {
			req := pullOf("T")
			req.Offset, req.Wait, req.NoWait = offset, time.Minute, true
			if res := must(r.Pull(t.Context(), req, func(res PullResult, err error) { results <- must(res, err) })); res.Status != PullHeld {
				t.Fatalf("offset %d: %+v", offset, res)
			}
		}
		for range MaxPulls {
			r.pulls.Release()
		}
		if res := <-results; res.Status != PullFound || res.Next != 1 || !res.Prompt {
			t.Errorf("the pull that had a message: %+v", res)
		}
		synctest.Wait()
		r.send("n")
		if res := <-results; res.Status != PullFound || res.Next != 2 || res.Prompt {
			t.Errorf("the pull that had to be held: %+v", res)
		}
	})
}

// A pull of a backlog, of a wrong offset, or of a group that has to be created gets a goroutine.
func TestPullKeepsUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		for range keepUpLag + 1 {
			r.send("m")
		}
		synctest.Wait()
		must(r.FindGroup("G"))
		for offset, want := range map[message.QueueOffset]bool{0: false, 1: true, keepUpLag + 1: true, keepUpLag + 2: false} {
			if r.PullKeepsUp("G", "T", 0, offset) != want || r.PullKeepsUp("New", "T", 0, offset) {
				t.Errorf("offset %d: want %v, and false for a new group", offset, want)
			}
		}
	})
}

// holdEverywhere creates the topics T and U with three queues of different lengths, and holds a pull at the end of each queue.
func (r *rig) holdEverywhere() (queues []base.Queue, held []func() (PullResult, error)) {
	r.env.Groups.Find("G", true)
	for _, topic := range []string{"T", "U"} {
		r.createTopic(topic, 3)
		for id, length := range []message.QueueOffset{1, 2, 0} {
			for range length {
				r.sendTo(topic, int32(id), "old")
			}
			r.env.Offsets.Begin("G", topic, int32(id), 0)
			req := pullAt(topic, int32(id), length)
			req.Wait = MaxHold
			queues, held = append(queues, base.Queue{Topic: topic, ID: int32(id)}), append(held, r.beginPull(req))
		}
	}
	synctest.Wait()
	return queues, held
}

func TestHeldPullEndsOnlyForItsOwnQueue(t *testing.T) {
	for status, end := range map[PullStatus]func(*rig, base.Queue){
		PullFound: func(r *rig, q base.Queue) { r.sendTo(q.Topic, q.ID, fmt.Sprint(q)) },
		PullOffsetMoved: func(r *rig, q base.Queue) {
			r.reset(offsets.ResetRequest{Group: "G", Topic: q.Topic, QueueID: q.ID, Force: true})
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := startRig(t)
			queues, held := r.holdEverywhere()
			began := time.Now()
			for ended, i := range []int{4, 2, 0, 5, 1, 3} {
				if got, want := r.HeldPulls(), int64(len(held)-ended); got != want {
					t.Fatalf("%d pulls are held, want %d", got, want)
				}
				end(r, queues[i])
				res := must(held[i]())
				if res.Status != status || (status == PullFound && strings.Join(bodiesOf(res.Records), "") != fmt.Sprint(queues[i])) {
					t.Errorf("the pull of %v gets status %d and %q", queues[i], res.Status, bodiesOf(res.Records))
				}
				r.wantElapsed(began, 0)
				synctest.Wait()
			}
		})
	}
}

// A message between the read and the hold wakes the pull, also if another queue is shorter.
func TestHoldComparesTheEndOfItsOwnQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.createTopic("T", 2)
		var got PullResult
		p := &pull{b: r.Broker, req: pullAt("T", 1, 0), deadline: time.Now().Add(time.Minute), later: func(res PullResult, _ error) { got = res }}
		first := must(p.read())
		r.sendTo("T", 1, "m")
		synctest.Wait()
		r.holds.add(p, first.End)
		synctest.Wait()
		if got.Status != PullFound {
			t.Errorf("got %+v", got)
		}
	})
}
