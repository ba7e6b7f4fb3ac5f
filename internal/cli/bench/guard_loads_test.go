package bench

import (
	"bufio"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"net"
	"os"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/gantrytest"
	"github.com/gantrymq/gantry/internal/cli/bench/grpcwire"
	"github.com/gantrymq/gantry/internal/cli/bench/wire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// guardCase gives the messages of the guard's loads. Each load ends with a sync, so
// that it pays for flushing however soon it is over.
var guardCase = Case{Messages: 1 << 16, Size: 1024, Writers: 1, Batch: 1, Queries: 1 << 15, untilSynced: true}

// guardStore has an index that fits the caches of any processor.
var guardStore = store.Options{
	CommitLogFileSize: 1 << 30, ConsumeQueueFileSize: 6_000_000, IndexSlots: 250_000, IndexEntries: 1_000_000,
	Flush: store.FlushAsync, CleanInterval: -1, DiskWarningPercent: 100, BusyTimeout: time.Hour,
}

// A round holds one result of every load and yardstick.
type round map[string]Result

func (r round) yardsticks(t *testing.T) {
	var err error
	r["copy"], err = mappedCopy(t.Context(), guardCase, t.TempDir())
	must(t, err)
	// A neighbour on the same core slows computing down more than copying.
	r["compute"], err = guardCase.drive(t.Context(), nil, func() step {
		ms, seen := guardCase.newMessages(), make(map[uint32]int)
		return func(i, _ int) error {
			guardCase.number(ms, i)
			for field := range strings.FieldsFuncSeq(string(ms[0].Properties), func(c rune) bool { return c <= ' ' }) {
				seen[crc32.ChecksumIEEE([]byte(field))%4096]++
			}
			return nil
		}
	})
	must(t, err)
}

func (r round) store(t *testing.T) {
	ctx, c, o := t.Context(), guardCase, guardStore
	s, err := store.Open(ctx, t.TempDir(), &o)
	must(t, err)
	defer s.Close()
	_, err = c.warmUp().put(ctx, s, 2*c.Messages)
	must(t, err)
	r["store put"], err = c.put(ctx, s, 0)
	must(t, err)
	c.Batch = batchSize
	r["store batch"], err = c.put(ctx, s, c.Messages)
	must(t, err)
	c.Messages = 256 // their records stay in the cache, whatever a neighbour does to it
	for range 2 {    // the first warms up
		r["store query"], err = c.query(ctx, s)
		must(t, err)
	}
}

// broker sends frames that were encoded before, so that nearly all work of the
// process is the broker's.
func (r round) broker(t *testing.T) {
	pair := gantrytest.Start(t, gantrytest.Options{Store: guardStore})
	s, n := pair.Broker.Store(), guardCase.Messages/2
	conn, err := net.Dial("tcp", pair.Addr)
	must(t, err)
	defer conn.Close()
	must(t, conn.SetDeadline(time.Now().Add(5*time.Minute)))
	measure := func(messages, together int, reqs []*remoting.Command) (Result, int64) {
		writes := make([][]byte, len(reqs)/together)
		for i, req := range reqs {
			req.Opaque = int32(i)
			writes[i/together], err = remoting.AppendFrame(writes[i/together], req)
			must(t, err)
		}
		runtime.GC()
		before := ownUsage()
		answered, err := exchange(conn, writes, together)
		must(t, errors.Join(err, s.WaitDispatched(t.Context()), s.Sync(t.Context())))
		return before.result(messages), answered
	}
	measure(64, 1, sends(t, 2*n, 64, 1)) // makes topic and files
	r["broker send"], _ = measure(n, 32, sends(t, 0, n, 1))
	r["broker batch"], _ = measure(n, 1, sends(t, n, n, batchSize))
	measure(batchSize, 1, pulls(batchSize)) // makes the group
	var pulled int64
	if r["broker drain"], pulled = measure(2*n, 1, pulls(2*n)); pulled < guardCase.logBytes() {
		t.Fatalf("only %d bytes were stored and pulled", pulled)
	}
	// These acks cannot be encoded before, so this load includes a lean client.
	popper := wire.Remoting{Conn: wire.NewConn(conn, time.Minute), Group: group + "_pop", Topic: storeTopic}.Popper("broker-a", 0)
	runtime.GC()
	r["broker pop"], err = Consume(t.Context(), os.Getpid(), 0, Share{popper, n / storeQueues})
	must(t, err)
	r["broker delivery"] = deliver(t, pair)
	pair.CreateTopic(gantrytest.Topic{Name: grpcTopic, Queues: storeQueues})
	for _, messages := range []int{256, n / 4} { // the first warm up
		r["broker gRPC"] = overGRPC(t, pair, messages)
	}
}

const grpcTopic = "OverGRPC"

// overGRPC sends messages, and then receives and acknowledges them. It includes lean clients,
// which allocate nothing for a message.
func overGRPC(t *testing.T, pair *gantrytest.Pair, messages int) Result {
	connect := func() grpcwire.Client {
		conn, err := net.Dial("tcp", pair.GRPC)
		must(t, err)
		return grpcwire.Client{Conn: wire.NewConn(conn, time.Minute), Addr: pair.GRPC, Topic: grpcTopic}
	}
	consumer, err := connect().Consumer(group+"_grpc", 10*time.Millisecond)
	must(t, err)
	producer, err := connect().Producer(make([]byte, guardCase.Size))
	must(t, err)
	runtime.GC()
	before, s := ownUsage(), pair.Broker.Store()
	_, err = Sends{Messages: messages, Batch: 1, InFlight: 32}.Run(t.Context(), producer)
	must(t, errors.Join(err, s.WaitDispatched(t.Context())))
	consumed, err := Consume(t.Context(), 0, 0, Share{consumer, messages})
	must(t, errors.Join(err, s.WaitDispatched(t.Context()), s.Sync(t.Context())))
	return before.result(consumed.Messages)
}

// The guard runs only on request. This test keeps the lean gRPC client and the broker working together.
func TestLoadOverGRPC(t *testing.T) {
	pair := gantrytest.Start(t)
	pair.CreateTopic(gantrytest.Topic{Name: grpcTopic, Queues: 4})
	for _, messages := range []int{100, 50} {
		if got := overGRPC(t, pair, messages).Messages; got != messages {
			t.Errorf("%d messages were received, want %d", got, messages)
		}
	}
}

// deliver sends at a rate at which each message finds a waiting pull, and travels alone. It includes lean clients.
func deliver(t *testing.T, pair *gantrytest.Pair) Result {
	const topic = "Delivered"
	pair.CreateTopic(gantrytest.Topic{Name: topic, Queues: 2})
	connect := func() wire.Remoting {
		conn, err := net.Dial("tcp", pair.Addr)
		must(t, err)
		return wire.Remoting{Conn: wire.NewConn(conn, time.Minute), Group: group, Topic: topic}
	}
	follower := Follow(connect().Puller([]wire.Position{{Queue: 0}, {Queue: 1}}, batchSize, true))
	defer follower.Close()
	var res Result
	for _, messages := range []int{50, 250} { // the first warm up
		var err error
		sends := Sends{Messages: messages, Batch: 1, InFlight: 16, Rate: 500, PIDs: []int{os.Getpid()}}
		res, err = follower.Measure(t.Context(), sends, connect().Producer([]int32{0, 1}, make([]byte, guardCase.Size)))
		must(t, err)
	}
	return res
}

// exchange reads so many answers after each write, and returns their bytes in all.
func exchange(conn net.Conn, writes [][]byte, answers int) (total int64, err error) {
	in, length := bufio.NewReaderSize(conn, 256<<10), make([]byte, 4)
	for _, frames := range writes {
		if _, err := conn.Write(frames); err != nil {
			return 0, err
		}
		for range answers {
			if _, err := io.ReadFull(in, length); err != nil {
				return 0, err
			}
			n, err := in.Discard(int(binary.BigEndian.Uint32(length)))
			if err != nil {
				return 0, err
			}
			total += int64(n)
		}
	}
	return total, nil
}

func sends(t *testing.T, first, n, batch int) (reqs []*remoting.Command) {
	c := guardCase
	c.Batch = batch
	ms := c.newMessages()
	for i := first; i < first+n; i += batch {
		c.number(ms, i)
		whole := *ms[0]
		if batch > 1 {
			whole.Body, whole.Properties = nil, ""
			for _, m := range ms {
				var err error
				whole.Body, err = message.AppendBatchItem(whole.Body, message.BatchItem{Body: m.Body, Properties: m.Properties})
				must(t, err)
			}
		}
		reqs = append(reqs, sendRequest(&whole, batch > 1))
	}
	return reqs
}

func pulls(messages int) (reqs []*remoting.Command) {
	for i := range messages / batchSize {
		reqs = append(reqs, remoting.NewRequest(remoting.ReqPullMessage, &remoting.PullMessageRequest{
			ConsumerGroup: group, Topic: storeTopic, QueueID: int32(i % storeQueues), QueueOffset: int64(i / storeQueues * batchSize),
			MaxMsgNums: batchSize, MaxMsgBytes: 1 << 20, SysFlag: remoting.PullSubscription, Subscription: "*", ExpressionType: remoting.ExpressionTag,
		}))
	}
	return reqs
}
