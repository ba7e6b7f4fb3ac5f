package main

import (
	"errors"
	"strconv"
	"time"

	"github.com/gantrymq/gantry/internal/cli/bench/wire"
)

// kafka is Kafka's protocol. A queue is a partition, and a popper is a member of a share group.
type kafka struct {
	syncs        bool // the topic has flush.messages=1
	isReplicated bool
}

const (
	kafkaWait     = 500 // ms; the default of Kafka's clients for a fetch
	kafkaMaxBytes = 50 << 20
)

// untilReady repeats try while Kafka rejects it, as it does while it creates topics and elects their leaders.
func untilReady(try func() error) error {
	for began := time.Now(); ; time.Sleep(100 * time.Millisecond) {
		err := try()
		if _, refused := errors.AsType[kafkaError](err); !refused || time.Since(began) > 2*time.Minute {
			return err
		}
	}
}

func (p kafka) createTopic(c *wire.Conn, queues int, keep time.Duration) error {
	var settings []string
	if ms := strconv.FormatInt(keep.Milliseconds(), 10); keep > 0 {
		// Only a closed segment is deleted. The jitter keeps the partitions from closing theirs at once.
		settings = append(settings, "retention.ms", ms, "segment.ms", strconv.FormatInt(2*keep.Milliseconds(), 10), "segment.jitter.ms", ms)
	}
	if p.syncs {
		settings = append(settings, "flush.messages", "1")
	}
	if p.isReplicated {
		settings = append(settings, "min.insync.replicas", "2")
		// The leader of this topic coordinates the groups, and the clients know only the first member.
		if err := untilReady(func() error { return p.create(c, "__consumer_offsets", 1, nil) }); err != nil {
			return err
		}
	}
	if err := p.create(c, topic, queues, settings); err != nil {
		return err
	}
	return untilReady(func() error { return newFetcher(c, 0, queues, 1).Receive(func([]byte) {}) })
}

// create creates a topic whose partitions the first member leads. The settings are names and values in turn.
func (p kafka) create(c *wire.Conn, name string, partitions int, settings []string) error {
	const asAssigned = -1
	nodes := 1
	if p.isReplicated {
		nodes = replicas
	}
	w := kafkaCreateTopics.begin(c.Out, 0).array(1).string(name).int(4, asAssigned).int(2, asAssigned).array(partitions)
	for partition := range partitions {
		w.int(4, int64(partition)).array(nodes)
		for i := range nodes {
			w.int(4, int64(i+1))
		}
	}
	w.array(len(settings) / 2)
	for _, text := range settings {
		w.string(text)
	}
	r := kafkaCreateTopics.call(c, w.int(4, time.Minute.Milliseconds()).int(1, 0))
	r.take(4)
	r.array()
	r.string()
	r.errorCode()
	return r.err
}

type kafkaProducer struct {
	*wire.Conn
	queues int
	body   []byte
	acks   int64
}

// newProducer sends with acks=1, or to replicas with acks=all.
func (p kafka) newProducer(c *wire.Conn, queues int) kafkaProducer {
	const leader, all = 1, -1
	if p.isReplicated {
		return kafkaProducer{c, queues, randomBody(), all}
	}
	return kafkaProducer{c, queues, randomBody(), leader}
}

func (p kafka) producer(c *wire.Conn, queues int) (wire.Producer, error) {
	return p.newProducer(c, queues), nil
}

func (p kafkaProducer) Append(dst []byte, s wire.Send) []byte {
	w := kafkaProduce.begin(dst, s.ID).length(2, -1).int(2, p.acks).int(4, time.Minute.Milliseconds())
	return w.array(1).string(topic).array(1).int(4, int64(s.Queue%p.queues)).records(s.Count, p.body, func(int) int64 { return s.Stamp }).end()
}

func (p kafkaProducer) Await() (int, error) {
	r, id := kafkaProduce.await(p.Conn)
	r.array()
	r.string()
	r.array()
	r.take(4)
	r.errorCode()
	return id, r.err
}

// A fetcher reads partitions in a fetch session, so a request names only those that have moved.
type fetcher struct {
	*wire.Conn
	bytes          int // for a partition
	offsets        map[int64]int64
	moved          []int64
	session, epoch int64
}

func newFetcher(c *wire.Conn, first, partitions, most int) *fetcher {
	f := &fetcher{Conn: c, bytes: most * bodySize, offsets: make(map[int64]int64)}
	for i := range partitions {
		f.moved = append(f.moved, int64(first+i))
	}
	return f
}

func (kafka) puller(c *wire.Conn, _ string, queue, most int) (wire.Consumer, error) {
	return newFetcher(c, queue, 1, most), nil
}

func (kafka) follower(c *wire.Conn, group string, queues int, acks bool) (wire.Consumer, error) {
	if acks {
		return newSharer(c, group, 0, queues, 500) // the default of Kafka's client
	}
	return newFetcher(c, 0, queues, 1024), nil
}

func (f *fetcher) Receive(got func([]byte)) error {
	w := kafkaFetch.begin(f.Out, 0).int(4, -1).int(4, kafkaWait).int(4, 1).int(4, kafkaMaxBytes).int(1, 0).int(4, f.session).int(4, f.epoch)
	w.array(1).string(topic).array(len(f.moved))
	for _, p := range f.moved {
		w.int(4, p).int(4, -1).int(8, f.offsets[p]).int(8, -1).int(4, int64(f.bytes))
	}
	r := kafkaFetch.call(f.Conn, w.array(0).string(""))
	r.take(4)
	r.errorCode()
	f.session, f.epoch, f.moved = r.int(4), f.epoch+1, f.moved[:0]
	for range r.array() {
		r.string()
		for range r.array() {
			p := r.int(4)
			r.errorCode()
			r.take(3 * 8)
			r.take(16*r.array() + 4)
			from := f.offsets[p]
			next := r.records(func(offset int64, value []byte) {
				if offset >= from {
					got(value)
				}
			})
			if next > from {
				f.offsets[p], f.moved = next, append(f.moved, p)
			}
		}
	}
	return r.err
}

func (*fetcher) Settle() error { return nil }
