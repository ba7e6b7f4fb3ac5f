package main

import (
	"crypto/rand"
	"net"
	"time"

	"github.com/gantrymq/gantry/internal/cli/bench/wire"
)

const (
	topic      = "BenchTopic"
	brokerName = "broker-a" // the default
	bodySize   = 1024
	popSize    = 32
)

// A protocol makes the clients of one kind of broker. Each gets a connection of its own.
type protocol interface {
	// createTopic returns when the topic takes messages. If keep is not 0, the broker
	// deletes messages of that age, unless only its settings can say so.
	createTopic(c *wire.Conn, queues int, keep time.Duration) error
	producer(c *wire.Conn, queues int) (wire.Producer, error)
	// puller reads a queue's share of the topic from its beginning, most messages at a time.
	puller(c *wire.Conn, group string, queue, most int) (wire.Consumer, error)
	// popper is a puller of popSize messages at a time, which the broker would redeliver unless they were acknowledged.
	popper(c *wire.Conn, group string, queue int) (wire.Consumer, error)
	steadyProtocol
}

// A steadyProtocol makes the clients of an everyday load.
type steadyProtocol interface {
	// steadyProducer treats single sends as the protocol's own client does.
	steadyProducer(c *wire.Conn, queues int) (wire.Producer, error)
	// follower waits for messages in all queues, which are empty so far. With acks it is a popper.
	follower(c *wire.Conn, group string, queues int, acks bool) (wire.Consumer, error)
}

const usualTimeout = time.Minute

func dial(addr string) (*wire.Conn, error) { return dialWithin(addr, usualTimeout) }

// dialWithin returns a connection whose reads and writes fail after timeout.
func dialWithin(addr string, timeout time.Duration) (*wire.Conn, error) {
	nc, err := net.Dial("tcp", addr)
	if err != nil {
		return nil, err
	}
	return wire.NewConn(nc, timeout), nil
}

func randomBody() []byte {
	b := make([]byte, bodySize)
	rand.Read(b)
	return b
}

// rocketMQ is the remoting protocol.
type rocketMQ struct{}

func (rocketMQ) of(c *wire.Conn, group string) wire.Remoting {
	return wire.Remoting{Conn: c, Group: group, Topic: topic}
}

func (p rocketMQ) createTopic(c *wire.Conn, queues int, _ time.Duration) error {
	return p.of(c, "").CreateTopic(queues)
}

func (p rocketMQ) producer(c *wire.Conn, queues int) (wire.Producer, error) {
	return inTurnTo(p.of(c, "Bench"), queues), nil
}

// inTurnTo returns a producer that sends to so many queues in turn.
func inTurnTo(c wire.Remoting, queues int) wire.Producer {
	ids := make([]int32, queues)
	for i := range ids {
		ids[i] = int32(i)
	}
	return c.Producer(ids, randomBody())
}

func (p rocketMQ) steadyProducer(c *wire.Conn, queues int) (wire.Producer, error) {
	return p.producer(c, queues)
}

func (p rocketMQ) puller(c *wire.Conn, group string, queue, most int) (wire.Consumer, error) {
	return p.of(c, group).Puller([]wire.Position{{Queue: int32(queue)}}, most, true), nil
}

func (p rocketMQ) popper(c *wire.Conn, group string, queue int) (wire.Consumer, error) {
	return p.of(c, group).Popper(brokerName, int32(queue)), nil
}

func (p rocketMQ) follower(c *wire.Conn, group string, queues int, acks bool) (wire.Consumer, error) {
	if acks {
		return p.popper(c, group, wire.AllQueues)
	}
	from := make([]wire.Position, queues)
	for i := range from {
		from[i].Queue = int32(i)
	}
	return p.of(c, group).Puller(from, popSize, true), nil
}
