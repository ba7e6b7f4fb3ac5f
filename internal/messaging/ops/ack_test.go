package ops

import (
	"math/rand/v2"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/pop"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/store"
)

func TestDeadLetterIsStoredOnce(t *testing.T) {
	r := newPopRig(t)
	r.send("a")
	h := r.popRetry("G", "a")
	for range 2 {
		r.want(r.DeadLetter(t.Context(), popwire.Failure{}, "G", "T", h), nil)
	}
	r.wantBodies("%DLQ%G", "a")
	letter := must(r.env.Store.MessageAt(must(r.env.Store.PhysicalOffsetOf("%DLQ%G", 0, 0))))
	if from, _ := letter.Properties.Get(propRetryTopic); from != "T" || r.Pops().InFlight("G", "%RETRY%G_T", 0).Count != 0 {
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
	if f := r.Pops().InFlight("G", "T", 0); f.Count != 0 {
		t.Errorf("in flight: %+v", f)
	}
}

// A slave gets such requests if it reaches no master in time, and may lack the topic, the group or the message.
func TestBrokerWithoutPOPJudgesNoHandle(t *testing.T) {
	r := newPopRig(t)
	r.send("a")
	h := r.popOne("G", "a")
	ahead := h
	ahead.Offset++
	r.StopPop()
	for _, c := range []struct {
		group, topic string
		handle       popwire.Handle
	}{{"G", "T", ahead}, {"new", "T", h}, {"G", "New", h}} {
		r.want(r.Ack(t.Context(), c.group, c.topic, c.handle), pop.ErrStopped)
		r.want(r.DeadLetter(t.Context(), popwire.Failure{}, c.group, c.topic, c.handle), pop.ErrStopped)
		_, err := r.ChangeInvisible(t.Context(), c.group, c.topic, c.handle, time.Minute)
		r.want(err, pop.ErrStopped)
		_, err = r.Renew(t.Context(), c.group, c.topic, []popwire.Handle{c.handle}, time.Minute, 0)
		r.want(err, pop.ErrStopped)
	}
}

// TestAcksSurvivePowerCuts consumes at random between power losses. No message is lost.
// When only the process dies, none comes after its ack. With synchronous flushing, a power loss takes only
// the acks of the last half second.
func TestAcksSurvivePowerCuts(t *testing.T) {
	for seed, policy := range []memfs.Policy{memfs.LoseUnsynced, memfs.KeepAll, memfs.LoseRandomPages, memfs.NewestFirst | memfs.Torn} {
		for _, flush := range []store.FlushMode{store.FlushSync, store.FlushAsync} {
			synctest.Test(t, func(t *testing.T) {
				const messages = 60
				r := startRig(t, func(o *options) {
					o.FS, o.Flush, o.CommitLogFileSize = memfs.NewCrashable(int64(seed)), flush, 64<<10
				})
				r.createTopic("T", 2)
				for i := range messages {
					r.sendTo("T", int32(i%2), strconv.Itoa(i))
				}
				r.restart()
				c := &randomConsumer{r, rand.New(rand.NewPCG(uint64(seed), 0)), flush == store.FlushSync || policy == memfs.KeepAll, map[string]time.Time{}}
				for range 5 {
					for range 4 {
						c.step()
					}
					r.pass(time.Duration(c.rand.IntN(2)) * lazyAcks)
					for text, at := range c.acked {
						if policy != memfs.KeepAll && time.Since(at) < lazyAcks {
							c.acked[text] = time.Time{}
						}
					}
					r.crash(policy)
				}
				for _, d := range []time.Duration{62 * time.Second, 11 * time.Second} {
					r.pass(d)
					for _, m := range r.popAll() {
						c.handle(m, 0)
					}
				}
				if len(c.acked) != messages {
					t.Errorf("%v, %v: %d of %d messages came", policy, flush, len(c.acked), messages)
				}
			})
		}
	}
}

// lazyAcks is the time within which the record of a pop or an ack is synced.
const lazyAcks = 500 * time.Millisecond

func TestPopsAndAcksStartNoSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t, func(o *options) { o.Flush = store.FlushSync })
		r.createTopic("T", 1)
		for i := range 4 {
			r.sendTo("T", 0, strconv.Itoa(i))
		}
		r.popNow(1, time.Minute) // a group's first pop saves its offset
		log := r.env.Store.Replication()
		wantFlushed := func(when string, want bool) {
			t.Helper()
			synctest.Wait()
			if _, end := r.env.Store.Range(); (log.Flushed() == end) != want {
				t.Errorf("%s the log ends at %d, and is flushed up to %d", when, end, log.Flushed())
			}
		}
		r.pass(lazyAcks)
		popped := r.popNow(3, time.Minute)
		wantFlushed("after a pop", false)
		r.pass(lazyAcks)
		wantFlushed("half a second after a pop", true)

		r.want(r.Ack(t.Context(), "G", "T", popped[0].Handle), nil)
		wantFlushed("after an ack", false)
		if r.AckWaits() {
			t.Error("acks are said to wait")
		}
		r.want(r.Save(), nil)
		wantFlushed("after the offsets are saved", true)

		r.want(errOf(r.ChangeInvisible(t.Context(), "G", "T", popped[1].Handle, time.Hour)), nil)
		wantFlushed("after a change of the invisible time", true)
	})
}

type randomConsumer struct {
	*rig
	rand        *rand.Rand
	durableAcks bool
	acked       map[string]time.Time // zero: a power loss may have taken the ack
}

func (c *randomConsumer) step() {
	c.pass(time.Duration(c.rand.IntN(3)) * time.Second)
	invisible := []time.Duration{time.Second, 6 * time.Second, 61 * time.Second}[c.rand.IntN(3)]
	for _, m := range c.popNow(5, invisible) {
		c.handle(m, c.rand.IntN(3))
	}
	if c.rand.IntN(2) == 0 {
		c.want(c.Save(), nil)
	}
}

// handle acknowledges a message (0), changes its time (1) or does nothing.
func (c *randomConsumer) handle(m popwire.Message, action int) {
	text := string(must(m.Decode("T")).Body)
	if !c.acked[text].IsZero() && c.durableAcks {
		c.t.Errorf("message %s came after its ack", text)
	}
	var err error
	switch action {
	case 0:
		c.acked[text], err = time.Now(), c.Ack(c.t.Context(), "G", "T", m.Handle)
	case 1:
		err = errOf(c.ChangeInvisible(c.t.Context(), "G", "T", m.Handle, time.Duration(c.rand.IntN(8))*time.Second))
	}
	if err != nil {
		c.t.Fatal(err)
	}
}

func TestClientVanishesWithAThousandMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t)
		r.createTopic("T", 4)
		for i := range int32(1000) {
			r.sendTo("T", i%4, "m")
		}
		taken := len(r.popAll())
		r.pass(9 * time.Second)
		early := len(r.popAll())
		r.pass(time.Second)
		if again := len(r.popAll()); taken != 1000 || early != 0 || again != 1000 {
			t.Errorf("%d taken, %d early, %d again", taken, early, again)
		}
	})
}

// popNow pops up to n messages of T for group G without waiting.
func (r *rig) popNow(n int, invisible time.Duration) []popwire.Message {
	return must(r.Pop(r.t.Context(), pop.Request{Group: "G", Topic: "T", QueueID: -1, MaxMessages: n, Invisible: invisible})).Messages
}

// popAll pops T until nothing comes. The messages are invisible for 10 s.
func (r *rig) popAll() (all []popwire.Message) {
	for {
		more := r.popNow(32, 10*time.Second)
		if len(more) == 0 {
			return all
		}
		all = append(all, more...)
	}
}
