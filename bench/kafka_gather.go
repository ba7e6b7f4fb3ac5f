package main

import (
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/cli/bench/wire"
)

// kafkaInFlight is the default of max.in.flight.requests.per.connection.
const kafkaInFlight = 5

// A gatherer makes one request of all sends that are due, as Kafka's own client does without
// linger.ms. Kafka handles a connection's requests one at a time, so it could not keep up otherwise.
type gatherer struct {
	kafkaProducer
	due       []wire.Send
	stamps    []int64
	out       []byte
	requests  chan []wire.Send // that Await has not begun with
	failed    chan struct{}    // closed after err is set
	err       error
	confirmed []wire.Send // that Await has yet to return
}

func (p kafka) steadyProducer(c *wire.Conn, queues int) (wire.Producer, error) {
	return &gatherer{kafkaProducer: p.newProducer(c, queues), requests: make(chan []wire.Send, kafkaInFlight-1), failed: make(chan struct{})}, nil
}

// Append only marks dst as having something to write.
func (g *gatherer) Append(dst []byte, s wire.Send) []byte {
	s.Queue %= g.queues
	g.due = append(g.due, s)
	return append(dst, 0)
}

// Write waits while too many requests are in flight, and more sends become due meanwhile.
func (g *gatherer) Write([]byte) error {
	sends := g.due
	g.due = nil
	slices.SortStableFunc(sends, func(a, b wire.Send) int { return a.Queue - b.Queue })
	var partitions [][]wire.Send
	for first, i := 0, 1; i <= len(sends); i++ {
		if i == len(sends) || sends[i].Queue != sends[first].Queue {
			partitions, first = append(partitions, sends[first:i]), i
		}
	}
	w := kafkaProduce.begin(g.out[:0], 0).length(2, -1).int(2, g.acks).int(4, time.Minute.Milliseconds()).array(1).string(topic).array(len(partitions))
	for _, p := range partitions {
		g.stamps = g.stamps[:0]
		for _, s := range p {
			for range s.Count {
				g.stamps = append(g.stamps, s.Stamp)
			}
		}
		w.int(4, int64(p[0].Queue)).records(len(g.stamps), g.body, func(i int) int64 { return g.stamps[i] })
	}
	g.out = w.end()
	select {
	case g.requests <- sends:
		return g.Conn.Write(g.out)
	case <-g.failed:
		return g.err
	}
}

func (g *gatherer) Buffered() int { return len(g.confirmed) + g.Conn.Buffered() }

func (g *gatherer) Await() (id int, err error) {
	if g.err != nil {
		return 0, g.err
	}
	if len(g.confirmed) == 0 {
		g.confirmed = <-g.requests
		r, _ := kafkaProduce.await(g.Conn)
		r.array()
		r.string()
		for range r.array() {
			r.take(4)
			r.errorCode()
			r.take(3 * 8)
		}
		if g.err = r.err; g.err != nil {
			close(g.failed)
			return 0, g.err
		}
	}
	id, g.confirmed = g.confirmed[0].ID, g.confirmed[1:]
	return id, nil
}
