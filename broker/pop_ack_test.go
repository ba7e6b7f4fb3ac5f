package broker

import (
	"errors"
	"math"
	"math/rand/v2"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

func batchAckOf(h popwire.Handle, bits string) remoting.BatchAck {
	return remoting.BatchAck{
		ConsumerGroup: "G", Topic: "T", Retry: "0", QueueID: h.QueueID, StartOffset: int64(h.Start), PopTime: h.PopTime, InvisibleTime: h.Invisible, Bits: bits,
	}
}

func TestAcksAndTheirBounds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t)
		r.createTopic("T", 1)
		for i := range 10 {
			r.send("T", 0, strconv.Itoa(i))
		}
		h := r.popAll("T")[1].Handle
		r.ok(remoting.ReqBatchAckMessage, nil, remoting.EncodeBody(&remoting.BatchAcks{Acks: []remoting.BatchAck{
			{}, batchAckOf(h, "no base64"), batchAckOf(h, "AAD/"), batchAckOf(h, "CQI="), // bits 16 to 23; bits 0, 3 and 9
		}}))
		for _, ms := range []int64{math.MinInt64, -1, popwire.MaxInvisible.Milliseconds() + 1, math.MaxInt64} {
			req := remoting.NewRequest(remoting.ReqChangeMessageInvisibleTime, &remoting.ChangeInvisibleTimeRequest{InvisibleTime: ms, AckMessageRequest: remoting.AckMessageRequest{ConsumerGroup: "G", Topic: "T", ExtraInfo: h.String(), Offset: 1}})
			if err := r.settle(req); code(err) != remoting.CodeInvalidParameter {
				t.Errorf("change to %d ms: %v", ms, err)
			}
		}
		r.pass(10 * time.Second)
		if err := r.settle(client.AckRequest("G", "T", h)); !errors.Is(err, popwire.ErrStaleHandle) {
			t.Errorf("late ack: %v", err)
		}
		got := ""
		for _, m := range r.popAll("T") {
			got += string(records(t, m.Record)[0].Body)
		}
		if got != "1245678" {
			t.Errorf("%s came again", got)
		}
	})
}

// TestAcksSurvivePowerCuts consumes at random between power cuts. No message is lost.
// With synchronous flushing, or when only the process dies, none comes after its ack.
func TestAcksSurvivePowerCuts(t *testing.T) {
	for seed, policy := range []memfs.Policy{memfs.LoseUnsynced, memfs.KeepAll, memfs.LoseRandomPages, memfs.NewestFirst | memfs.Torn} {
		for _, flush := range []store.FlushMode{store.FlushSync, store.FlushAsync} {
			synctest.Test(t, func(t *testing.T) {
				const messages = 60
				r := startRig(t, func(o *Options) {
					o.FS, o.Store.Flush, o.Store.CommitLogFileSize = memfs.NewCrashable(int64(seed)), flush, 64<<10
				})
				r.createTopic("T", 2)
				for i := range messages {
					r.send("T", int32(i%2), strconv.Itoa(i))
				}
				r.restart()
				c := &randomConsumer{r, rand.New(rand.NewPCG(uint64(seed), 0)), flush == store.FlushSync || policy == memfs.KeepAll, map[string]bool{}}
				for range 5 {
					for range 4 {
						c.step()
					}
					r.crash(policy)
				}
				for _, d := range []time.Duration{62 * time.Second, 11 * time.Second} {
					r.pass(d)
					for _, m := range r.popAll("T") {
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

type randomConsumer struct {
	*rig
	rand        *rand.Rand
	durableAcks bool
	acked       map[string]bool
}

func (c *randomConsumer) step() {
	c.pass(time.Duration(c.rand.IntN(3)) * time.Second)
	h := popHeader("T", 5)
	h.InvisibleTime = []int64{1000, 6000, 61_000}[c.rand.IntN(3)]
	for _, m := range c.pop(h) {
		c.handle(m, c.rand.IntN(3))
	}
	if c.rand.IntN(2) == 0 {
		if err := c.b.ops.Save(); err != nil {
			c.t.Fatal(err)
		}
	}
}

// handle acknowledges a message (0), changes its time (1) or does nothing.
func (c *randomConsumer) handle(m popwire.Message, action int) {
	text := string(records(c.t, m.Record)[0].Body)
	if c.acked[text] && c.durableAcks {
		c.t.Errorf("message %s came after its ack", text)
	}
	var err error
	switch action {
	case 0:
		c.acked[text], err = true, c.settle(client.AckRequest("G", "T", m.Handle))
	case 1:
		err = c.settle(client.ChangeRequest("G", "T", m.Handle, time.Duration(c.rand.IntN(8))*time.Second))
	}
	if err != nil {
		c.t.Fatal(err)
	}
}
