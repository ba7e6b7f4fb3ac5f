package pop

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/message"
)

// limitMemory restarts the tracker with a quota whose common half has room for n messages.
func (r *rig) limitMemory(n int) {
	r.memory = base.NewBudget(1 << 30).WithQuota(base.NewQuota(2 * int64(n) * messageCost))
	r.kill()
}

// fill stores n messages in queue 0. Their message groups are the numbers below keys, in turn.
func (r *rig) fill(n, keys int) {
	for i := range n {
		props := message.NewProperties(message.PropShardingKey, fmt.Sprint(i%keys))
		must(r.store.Put(r.t.Context(), &message.Message{Topic: "T", Body: fmt.Append(nil, i), Properties: props, BornTimestamp: r.now()}))
	}
	r.pass(0)
}

// hoard pops until nothing more comes, and acknowledges nothing.
func (r *rig) hoard(req Request) (held []popwire.Handle) {
	req.Invisible, req.MaxInFlight = time.Hour, 1_000_000
	for {
		res := must(r.Pop(complete(req)))
		for _, m := range res.Messages {
			held = append(held, m.Handle)
		}
		if len(res.Messages) == 0 && !res.Skipped {
			return held
		}
	}
}

// Groups that are ordered by key and hold their jobs must not take a server past its limit.
func TestStuckGroupsStayWithinTheQuotaAndStopNoOther(t *testing.T) {
	const groups, messages, common = 40, 600, 6000
	const own, reserve = common / 6, common / 6
	const firstBatches = groups * popwire.MaxMessages // a queue has no gate before its first one
	for name, c := range map[string]struct {
		req   Request
		bound int
	}{"by key": {byKey, (common+own)/2 + firstBatches}, "unordered": {Request{}, common + own + reserve}} {
		t.Run(name, func(t *testing.T) {
			req, bound := c.req, c.bound
			withRig(t, func(r *rig) {
				r.limitMemory(common)
				r.fill(messages, 3)
				inFlight := func() (n int) {
					for i := range groups {
						n += r.InFlight(fmt.Sprint("stuck", i), "T", 0).Count
					}
					return n
				}
				for i := range groups {
					req.Group = fmt.Sprint("stuck", i)
					r.hoard(req)
				}
				before := inFlight()
				if before > bound || before < bound/2 {
					r.t.Fatalf("%d messages are in flight, want up to %d", before, bound)
				}
				r.kill()
				if stats := r.memory.Quota().Stats()[base.ForMessages]; inFlight() != before || stats.Used != int64(before)*messageCost || stats.Refusals == 0 {
					r.t.Fatalf("after a start %d of %d messages are in flight: %+v", inFlight(), before, stats)
				}

				req.Group = "G"
				for next := 0; next < messages; {
					res := must(r.Pop(complete(req)))
					if len(res.Messages) == 0 && !res.Skipped {
						r.t.Fatalf("the working group has stopped at %d", next)
					}
					for _, m := range res.Messages {
						if got := words(m); got != fmt.Sprint(next) {
							r.t.Fatalf("got %s, want %d at its first attempt", got, next)
						}
						r.want(r.ack(m.Handle), nil)
						next++
					}
					r.pass(time.Millisecond)
				}

				r.want(r.Drop(func(group, _ string) bool { return strings.HasPrefix(group, "stuck") }), nil)
				r.pass(2 * time.Hour)
				r.save()
				r.save()
				for _, stats := range r.memory.Quota().Stats() {
					if stats.Used != 0 {
						r.t.Errorf("in the end: %+v", stats)
					}
				}
			})
		})
	}
}

func TestQueueThatIsShortOfMemoryIsFullAndGoesOnAfterAnAck(t *testing.T) {
	withRig(t, func(r *rig) {
		r.limitMemory(100)
		r.fill(100, 1)
		held := r.hoard(byKey)
		if c := r.Census("G", "T", 0); !c.IsFull || c.Behind.Count < 40 || c.Behind.Count > 60 {
			r.t.Errorf("got %+v", c)
		}
		waiting := r.await(r.t.Context(), byKey)
		r.want(r.ack(held...), nil)
		r.expect(waiting, "1")
	})
}

func TestLongPollsHaveABoundThatFollowsTheQuota(t *testing.T) {
	withRig(t, func(r *rig) {
		r.limitMemory(6*pollCost/messageCost + 1) // the whole quota has the size of twelve polls
		wait := Wait{For: time.Minute, MaxInLine: 100, MaxInAll: 100}
		await := func() error { return r.Await(r.t.Context(), complete(Request{}), wait, func() (_, _ bool) { return }) }
		for range 4 {
			go await()
		}
		r.pass(0)
		r.want(await(), popwire.ErrTooManyWaiting)
		r.pass(2 * time.Minute)
		r.want(await(), nil)
	})
}

// TestCosts compares the prices with the heap.
func TestCosts(t *testing.T) {
	const n = 3000
	// freedBy leaves out what the store has grown by, since that stays.
	freedBy := func(free func()) int {
		var before, after runtime.MemStats
		runtime.GC()
		runtime.GC() // empties the pools
		runtime.ReadMemStats(&before)
		free()
		runtime.GC()
		runtime.ReadMemStats(&after)
		return int(before.HeapAlloc) - int(after.HeapAlloc)
	}
	holder := Holder{ClientID: "worker-7c9d8f6b5-x2x9q@1@0@abcdefghij"}
	for name, load := range map[string]func(*rig){
		"messages that were given back": func(r *rig) {
			r.fill(n, n)
			for _, h := range r.hoard(Request{Holder: holder, Plan: Plan{ByKey: true}}) {
				must(r.GiveBack("G", "T", h, time.Minute))
			}
			r.kill()
		},
		"queues with one message": func(r *rig) {
			r.fill(1, 1)
			for i := range n {
				r.hoard(Request{Group: fmt.Sprint("G", i), Holder: holder, QueueID: 0, Plan: Plan{ByKey: true}})
			}
		},
		"queues that were full": func(r *rig) {
			r.fill(n, n)
			for i := range 10 {
				group := fmt.Sprint("G", i)
				r.want(r.Ack(group, "T", r.hoard(Request{Group: group, Plan: Plan{ByKey: true}})[10:]...), nil)
			}
			r.save()
		},
	} {
		withRig(t, func(r *rig) {
			r.limitMemory(1 << 20)
			load(r)
			r.pass(2 * time.Second)
			counted := int(r.meters.messages.Bytes() + r.meters.queues.Bytes())
			taken := freedBy(func() {
				r.each(func(g *groupTopic) { g.queues, g.open = nil, nil }) // a stopped alarm may still refer to g
				r.Stop()
			})
			if t.Logf("%s: %d bytes counted, %d taken", name, counted, taken); taken > counted {
				r.t.Error("the price is too low")
			}
		})
	}
}
