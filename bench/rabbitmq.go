package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/cli/bench/wire"
)

// rabbitMQ is AMQP 0-9-1 with quorum queues and publisher confirms. The topic is its queues. A queue
// delivers a message to one consumer and then deletes it, so there are no groups and no backlog to read twice.
type rabbitMQ struct{}

func rabbitQueues(n int) (names []string) {
	for i := range n {
		names = append(names, fmt.Sprint(topic, i))
	}
	return names
}

// createTopic gives each queue a replica on every node. The node of the connection leads.
func (rabbitMQ) createTopic(c *wire.Conn, queues int, _ time.Duration) error {
	const durable = 1 << 1
	if err := openChannel(c); err != nil {
		return err
	}
	quorum := new(amqpWriter).text(1, "x-queue-type").int(1, 'S').text(4, "quorum")
	for _, name := range rabbitQueues(queues) {
		if err := queueDeclare.begin(c.Out).int(2, 0).text(1, name).int(1, durable).text(4, string(quorum.b)).exchange(c); err != nil {
			return err
		}
	}
	return nil
}

// A publisher sends a batch as single messages, since AMQP has no other way. RabbitMQ numbers the messages
// from 1 and confirms those of different queues in any order. A send is complete when all its messages are.
type publisher struct {
	*wire.Conn
	queues []string
	body   []byte

	mu        sync.Mutex
	settled   uint64      // all messages up to this number are confirmed
	sendOf    []int       // the ID for each later message, or isConfirmed
	remaining map[int]int // the messages of a send that are not confirmed

	complete []int // sends that Await has yet to return
}

const isConfirmed = -1

func newPublisher(c *wire.Conn, queues int) *publisher {
	return &publisher{Conn: c, queues: rabbitQueues(queues), body: randomBody(), remaining: make(map[int]int)}
}

func (rabbitMQ) producer(c *wire.Conn, queues int) (wire.Producer, error) {
	if err := openChannel(c); err != nil {
		return nil, err
	}
	return newPublisher(c, queues), confirmSelect.begin(c.Out).int(1, 0).exchange(c)
}

func (p rabbitMQ) steadyProducer(c *wire.Conn, queues int) (wire.Producer, error) {
	return p.producer(c, queues)
}

func (p *publisher) Append(dst []byte, s wire.Send) []byte {
	// Without the flag mandatory, RabbitMQ would confirm a message that has reached no queue.
	const mandatory, hasDeliveryMode, persistent = 1, 1 << 12, 2
	p.mu.Lock()
	defer p.mu.Unlock()
	p.remaining[s.ID] = s.Count
	for range s.Count {
		p.sendOf = append(p.sendOf, s.ID)
		dst = basicPublish.begin(dst).int(2, 0).text(1, "").text(1, p.queues[s.Queue%len(p.queues)]).int(1, mandatory).end()
		dst = beginFrame(dst, headerFrame, 1).int(2, basicClass).int(2, 0).int(8, bodySize).int(2, hasDeliveryMode).int(1, persistent).end()
		w := beginFrame(dst, bodyFrame, 1)
		w.b = wire.AppendBody(w.b, p.body, s.Stamp)
		dst = w.end()
	}
	return dst
}

func (p *publisher) Buffered() int { return len(p.complete) + p.Conn.Buffered() }

func (p *publisher) Await() (id int, err error) {
	for len(p.complete) == 0 {
		f, err := nextFrame(p.Conn)
		if err == nil && f.method == basicAck {
			err = p.confirm(f.payload)
		}
		if err != nil {
			return 0, err
		}
	}
	id, p.complete = p.complete[0], p.complete[1:]
	return id, nil
}

// confirm takes the arguments of an ack: the number of a message, and whether all before it are meant too.
func (p *publisher) confirm(ack []byte) error {
	if len(ack) < 9 {
		return errAMQPShort
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	number, isMultiple := binary.BigEndian.Uint64(ack), ack[8]&1 != 0
	if number <= p.settled || number-p.settled > uint64(len(p.sendOf)) {
		return fmt.Errorf("RabbitMQ confirms message %d, which does not wait", number)
	}
	meant := p.sendOf[:number-p.settled]
	if !isMultiple {
		meant = meant[len(meant)-1:]
	}
	for i, id := range meant {
		if id == isConfirmed {
			continue
		}
		meant[i] = isConfirmed
		p.remaining[id]--
		if p.remaining[id] == 0 {
			p.complete = append(p.complete, id)
		}
	}
	for len(p.sendOf) > 0 && p.sendOf[0] == isConfirmed {
		p.settled, p.sendOf = p.settled+1, p.sendOf[1:]
	}
	return nil
}

var errNoBacklog = errors.New("RabbitMQ deletes what it has delivered, so it has no backlog for each new group")

func (rabbitMQ) puller(*wire.Conn, string, int, int) (wire.Consumer, error) { return nil, errNoBacklog }

func (rabbitMQ) popper(*wire.Conn, string, int) (wire.Consumer, error) { return nil, errNoBacklog }

// A subscriber gets the messages of all queues pushed. If it acknowledges, one ack covers all that has arrived together.
type subscriber struct {
	*wire.Conn
	acks bool
	tag  uint64 // of the message that is arriving
}

func (rabbitMQ) follower(c *wire.Conn, _ string, queues int, acks bool) (wire.Consumer, error) {
	const prefetch, noAck, noWait = 1024, 1 << 1, 1 << 3
	if err := openChannel(c); err != nil {
		return nil, err
	}
	if err := basicQoS.begin(c.Out).int(4, 0).int(2, prefetch).int(1, 0).exchange(c); err != nil {
		return nil, err
	}
	flags := uint64(noWait)
	if !acks {
		flags |= noAck
	}
	for _, name := range rabbitQueues(queues) {
		c.Out = basicConsume.begin(c.Out).int(2, 0).text(1, name).text(1, name).int(1, flags).text(4, "").end()
	}
	return &subscriber{Conn: c, acks: acks}, nil
}

func (s *subscriber) Receive(got func([]byte)) error {
	f, err := nextFrame(s.Conn)
	switch {
	case err != nil:
		return err
	case f.method == basicDeliver: // the consumer's name comes before the tag
		if len(f.payload) == 0 || len(f.payload) < 1+int(f.payload[0])+8 {
			return errAMQPShort
		}
		s.tag = binary.BigEndian.Uint64(f.payload[1+int(f.payload[0]):])
	case f.kind == bodyFrame:
		got(f.payload)
		if s.acks {
			// Out has only the ack before this one, if that has not been written yet.
			const multiple = 1
			s.Out = basicAck.begin(s.Out[:0]).int(8, s.tag).int(1, multiple).end()
		}
	}
	return nil
}

// Settle has nothing to wait for, since RabbitMQ does not respond to acks.
func (*subscriber) Settle() error { return nil }
