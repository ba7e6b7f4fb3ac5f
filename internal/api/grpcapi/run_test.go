package grpcapi

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/grpc"

	"github.com/gantrymq/gantry/internal/api/gateway"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/sharding"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// A gatheringConn is a client's connection that can make one write of several calls, and counts its reads.
type gatheringConn struct {
	net.Conn
	reads atomic.Int32

	mu        sync.Mutex
	gathering bool
	gathered  []byte
}

func (c *gatheringConn) Read(p []byte) (int, error) {
	defer c.reads.Add(1)
	return c.Conn.Read(p)
}

func (c *gatheringConn) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.gathering {
		return c.Conn.Write(p)
	}
	c.gathered = append(c.gathered, p...)
	return len(p), nil
}

func (r *rig) dialGathering() (*testClient, *gatheringConn) {
	nc := new(gatheringConn)
	c := r.dial("client", grpc.WithStaticStreamWindowSize(1<<20), grpc.WithContextDialer(func(ctx context.Context, _ string) (_ net.Conn, err error) {
		nc.Conn, err = r.listener.DialContext(ctx)
		return nc, err
	}))
	c.trySend(c.message("first")) // the first send to a topic makes the client its producer
	synctest.Wait()
	return c, nc
}

// together makes n calls, in their order and in one write. It returns when none can continue.
func (c *gatheringConn) together(n int, call func(i int)) *sync.WaitGroup {
	var calls sync.WaitGroup
	c.mu.Lock()
	c.gathering = true
	c.mu.Unlock()
	for i := range n {
		calls.Go(func() { call(i) })
		synctest.Wait()
	}
	c.reads.Store(0)
	c.mu.Lock()
	must(c.Conn.Write(c.gathered))
	c.gathering, c.gathered = false, nil
	c.mu.Unlock()
	synctest.Wait()
	return &calls
}

func (r *rig) reviveRecords() int64 {
	time.Sleep(time.Second) // until they are dispatched
	_, end := r.local.Ops.Lookup().QueueRange(metadata.RevivePrefix+"c", 0)
	return int64(end)
}

func forEachFlushMode(t *testing.T, f func(*testing.T, *rig)) {
	for name, mode := range map[string]store.FlushMode{"async": store.FlushAsync, "sync": store.FlushSync} {
		t.Run(name, func(t *testing.T) {
			withRig(t, func(t *testing.T, r *rig, _ *testClient) {
				r.flush = mode
				r.restart()
				r.topic("T", func(t *remoting.TopicConfig) { t.ReadQueueNums, t.WriteQueueNums = 1, 1 })
				f(t, r)
			})
		})
	}
}

func TestSendsAndAcksOfOneReadAreOneRun(t *testing.T) {
	forEachFlushMode(t, func(t *testing.T, r *rig) {
		const n = 16
		c, nc := r.dialGathering()
		equal(t, "ack", c.ack(c.expect("first/1").handle()), pb.Code_OK)
		nc.together(n, func(i int) {
			resp := c.trySend(c.message(fmt.Sprint("m", i)))
			equal(t, "response", fmt.Sprint(resp.Status.Code, " ", resp.Entries[0].MessageId, " ", resp.Entries[0].Offset), fmt.Sprint("OK m", i, " ", i+1))
		}).Wait()
		equal(t, "writes with the responses to the sends", nc.reads.Load(), 1)

		got := c.receive(push).messages
		before := r.reviveRecords()
		nc.together(n, func(i int) {
			equal(t, "body", string(got[i].Body), fmt.Sprint("m", i))
			equal(t, "ack", c.ack(got[i].SystemProperties.GetReceiptHandle()), pb.Code_OK)
		}).Wait()
		equal(t, "writes with the responses to the acks", nc.reads.Load(), 1)
		equal(t, "revive records", r.reviveRecords()-before, 1)
		equal(t, "leases", r.leased(), 0)
		time.Sleep(2 * gateway.LeaseTime)
		c.expect(nothing)
	})
}

// The sends of a run share the memory of their decoder, so one could get the topic or the message group of another.
func TestEachSendOfARunGoesToItsOwnQueue(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig, _ *testClient) {
		r.topic("U", func(*remoting.TopicConfig) {})
		c, nc := r.dialGathering()
		c.in("G", "U").send("first")
		const n = 16
		topicOf := func(i int) string { return []string{"T", "T", "U"}[i%3] }
		var offsets [n]int64
		nc.together(n, func(i int) {
			key := fmt.Sprint("key", i)
			m := c.in("G", topicOf(i)).message(key, func(sys *pb.SystemProperties) { sys.MessageGroup = &key })
			offsets[i] = c.trySend(m).Entries[0].Offset
		}).Wait()
		synctest.Wait()
		for i, offset := range offsets {
			key := fmt.Sprint("key", i)
			_, id := sharding.Queue(key, []remoting.QueueData{{WriteQueueNums: 4}})
			at, err := r.store.PhysicalOffsetOf(topicOf(i), id, message.QueueOffset(offset))
			if err != nil || string(must(r.store.MessageAt(at)).Body) != key {
				t.Errorf("%s is not at offset %d of %s/%d: %v", key, offset, topicOf(i), id, err)
			}
		}
	})
}

func TestEachCallOfARunHasItsOwnOutcome(t *testing.T) {
	forEachFlushMode(t, func(t *testing.T, r *rig) {
		c, nc := r.dialGathering()
		sends := []struct {
			messages []*pb.Message
			want     pb.Code
		}{
			{[]*pb.Message{c.message("a")}, pb.Code_OK},
			{[]*pb.Message{c.message("")}, pb.Code_MESSAGE_BODY_EMPTY},
			{[]*pb.Message{c.in("G", "missing").message("x")}, pb.Code_TOPIC_NOT_FOUND},
			{[]*pb.Message{c.message("b"), c.message("c")}, pb.Code_OK},
			{[]*pb.Message{c.message("x", after(1000*24*time.Hour))}, pb.Code_ILLEGAL_DELIVERY_TIME},
			{nil, pb.Code_MESSAGE_CORRUPTED},
			{[]*pb.Message{c.message("d")}, pb.Code_OK},
		}
		nc.together(len(sends), func(i int) {
			equal(t, fmt.Sprint("send ", i), c.trySend(sends[i].messages...).Status.Code, sends[i].want)
		}).Wait()

		got := c.expect("a/1 b/1 c/1 d/1 first/1", push).messages
		handle := func(i int) string { return got[i].SystemProperties.GetReceiptHandle() }
		acks := []struct {
			handles []string
			want    pb.Code
		}{
			{[]string{handle(0), handle(1)}, pb.Code_OK},
			{[]string{handle(1)}, pb.Code_OK},
			{[]string{handle(2), strings.Replace(handle(3), " ", "0 ", 1)}, pb.Code_MULTIPLE_RESULTS},
			{nil, pb.Code_BAD_REQUEST},
			{[]string{handle(4)}, pb.Code_OK},
		}
		nc.together(len(acks), func(i int) { equal(t, fmt.Sprint("ack ", i), c.ack(acks[i].handles...), acks[i].want) }).Wait()
		c.terminate()
		r.dial("other").expect(string(got[3].Body) + "/1")
	})
}

// switching is the gate of a master that hands over for a second.
type switching struct {
	until   time.Time
	entered atomic.Int32
}

func (g *switching) Enter() bool {
	if time.Now().Before(g.until) {
		return false
	}
	g.entered.Add(1)
	return true
}

func (g *switching) Leave() { g.entered.Add(-1) }

func TestRunWaitsForASwitchWithoutHoldingUpItsConnection(t *testing.T) {
	forEachFlushMode(t, func(t *testing.T, r *rig) {
		gate := new(switching)
		r.local.Controlled = gate
		c, nc := r.dialGathering()
		handle := c.expect("first/1").handle()
		synctest.Wait()
		gate.until = time.Now().Add(time.Second)
		var done atomic.Int32
		calls := nc.together(3, func(i int) {
			defer done.Add(1)
			equal(t, fmt.Sprint("call ", i), []func() pb.Code{
				func() pb.Code { return c.trySend(c.message("m")).Status.Code }, func() pb.Code { return c.ack(handle) }, c.beat,
			}[i](), pb.Code_OK)
		})
		equal(t, "calls that have ended during the switch", done.Load(), 1)
		calls.Wait()
		time.Sleep(time.Minute)
		c.expect("m/1")
		equal(t, "writes that have not left the gate", gate.entered.Load(), 0)
	})
}
