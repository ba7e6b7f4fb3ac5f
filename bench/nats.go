package main

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"strconv"
	"time"

	"github.com/gantrymq/gantry/internal/cli/bench/wire"
)

// nats is the protocol of NATS JetStream. The topic is a stream on files, and a queue is
// one of its subjects. The connections of a group share one pull consumer.
type nats struct {
	persistMode string
	replicas    int
}

// A natsConn gets its responses under subjects that begin with inbox.
type natsConn struct {
	*wire.Conn
	inbox string
}

func newNATSConn(c *wire.Conn) natsConn {
	inbox := "I" + rand.Text()[:8] + "."
	c.Out = fmt.Appendf(c.Out, "CONNECT {\"verbose\":false}\r\nSUB %s* 1\r\n", inbox)
	return natsConn{c, inbox}
}

// A natsMessage is valid until the next one is read.
type natsMessage struct{ subject, reply, payload []byte }

// next returns the next message. line is memory for its subjects.
func (c natsConn) next(line *[]byte) (m natsMessage, err error) {
	for {
		got, err := c.Line()
		switch {
		case err != nil:
			return m, err
		case bytes.HasPrefix(got, []byte("-ERR")):
			return m, fmt.Errorf("NATS responds %s", got)
		case string(got) == "PING":
			c.Out = append(c.Out, "PONG\r\n"...)
		}
		if rest, ok := bytes.CutPrefix(got, []byte("MSG ")); ok {
			*line = append((*line)[:0], rest...)
			break
		}
	}
	// The line has the subject, the subscription, perhaps a subject for the reply, and the size.
	space := []byte{' '}
	var size []byte
	m.subject, size, _ = bytes.Cut(*line, space)
	_, size, _ = bytes.Cut(size, space)
	if reply, rest, ok := bytes.Cut(size, space); ok {
		m.reply, size = reply, rest
	}
	n, err := strconv.ParseUint(string(size), 10, 30)
	if err == nil {
		m.payload, err = c.Take(int(n) + 2)
	}
	if err != nil {
		return m, err
	}
	m.payload = m.payload[:n]
	if m.reply == nil && bytes.Contains(m.payload, []byte(`"error"`)) {
		return m, fmt.Errorf("NATS responds %s", m.payload)
	}
	return m, nil
}

// request queues a request to JetStream's API.
func (c natsConn) request(subject, body string) {
	c.Out = fmt.Appendf(c.Out, "PUB $JS.API.%s %s0 %d\r\n%s\r\n", subject, c.inbox, len(body), body)
}

func (c natsConn) call(subject, body string) error {
	c.request(subject, body)
	_, err := c.next(new([]byte))
	return err
}

func (p nats) createTopic(conn *wire.Conn, _ int, keep time.Duration) error {
	c := newNATSConn(conn)
	err := c.call("STREAM.CREATE."+topic,
		fmt.Sprintf(`{"name":%q,"subjects":["%[1]s.*"],"storage":"file","persist_mode":%q,"max_age":%d,"num_replicas":%d}`, topic, p.persistMode, keep, p.replicas))
	if err != nil || p.replicas == 1 {
		return err
	}
	return c.lead("STREAM", topic)
}

// A natsProducer asks for a response to the last message of a batch only.
type natsProducer struct {
	natsConn
	queues     int
	body, line []byte
}

func (nats) producer(c *wire.Conn, queues int) (wire.Producer, error) {
	p := &natsProducer{natsConn: newNATSConn(c), queues: queues, body: randomBody()}
	return p, p.call("STREAM.INFO."+topic, "")
}

func (p nats) steadyProducer(c *wire.Conn, queues int) (wire.Producer, error) {
	return p.producer(c, queues)
}

func (p *natsProducer) Append(dst []byte, s wire.Send) []byte {
	for left := s.Count; left > 0; left-- {
		dst = append(strconv.AppendInt(append(dst, "PUB "+topic+"."...), int64(s.Queue%p.queues), 10), ' ')
		if left == 1 {
			dst = append(strconv.AppendInt(append(dst, p.inbox...), int64(s.ID), 10), ' ')
		}
		dst = append(strconv.AppendInt(dst, bodySize, 10), "\r\n"...)
		dst = append(wire.AppendBody(dst, p.body, s.Stamp), "\r\n"...)
	}
	return dst
}

func (p *natsProducer) Await() (int, error) {
	m, err := p.next(&p.line)
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(string(bytes.TrimPrefix(m.subject, []byte(p.inbox))))
}

// A natsConsumer asks for a batch of messages whenever it expects no more than ahead.
// If it acknowledges, it asks for a response to the last ack of a batch only.
type natsConsumer struct {
	natsConn
	group        string
	batch, ahead int
	acks         bool

	expected, unconfirmed int
	line                  []byte
}

func (p nats) puller(c *wire.Conn, group string, _, most int) (wire.Consumer, error) {
	return (&natsConsumer{natsConn: newNATSConn(c), group: group, batch: most}).create()
}

func (p nats) popper(c *wire.Conn, group string, _ int) (wire.Consumer, error) {
	return (&natsConsumer{natsConn: newNATSConn(c), group: group, batch: popSize, acks: true}).create()
}

func (p nats) follower(conn *wire.Conn, group string, _ int, acks bool) (wire.Consumer, error) {
	c := &natsConsumer{natsConn: newNATSConn(conn), group: group, batch: 1024, ahead: 1024, acks: acks}
	if _, err := c.create(); err != nil || p.replicas == 1 {
		return c, err
	}
	return c, c.lead("CONSUMER", topic+"."+group)
}

func (c *natsConsumer) create() (wire.Consumer, error) {
	ackPolicy := "none"
	if c.acks {
		ackPolicy = "explicit"
	}
	return c, c.call("CONSUMER.CREATE."+topic+"."+c.group,
		fmt.Sprintf(`{"stream_name":%q,"config":{"durable_name":%q,"ack_policy":%q}}`, topic, c.group, ackPolicy))
}

func (c *natsConsumer) Receive(got func([]byte)) error {
	if c.expected <= c.ahead {
		c.request("CONSUMER.MSG.NEXT."+topic+"."+c.group, strconv.Itoa(c.batch))
		c.expected += c.batch
	}
	m, err := c.next(&c.line)
	if err != nil {
		return err
	}
	if m.reply == nil {
		c.unconfirmed--
		return nil
	}
	got(m.payload)
	if c.expected--; !c.acks {
		return nil
	}
	c.Out = append(append(append(c.Out, "PUB "...), m.reply...), ' ')
	if c.expected == 0 {
		c.Out = append(append(c.Out, c.inbox...), "0 "...)
		c.unconfirmed++
	}
	c.Out = append(c.Out, "4\r\n+ACK\r\n"...)
	return nil
}

func (c *natsConsumer) Settle() error {
	for c.unconfirmed > 0 {
		m, err := c.next(&c.line)
		if err != nil {
			return err
		}
		if m.reply == nil {
			c.unconfirmed--
		}
	}
	return nil
}
