package main

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/gantrymq/gantry/internal/cli/bench/wire"
)

// An amqpMethod is the class and the number of a method of AMQP 0-9-1.
type amqpMethod uint32

const (
	connectionStartOK amqpMethod = 10<<16 | 11
	connectionTuneOK  amqpMethod = 10<<16 | 31
	connectionOpen    amqpMethod = 10<<16 | 40
	connectionClose   amqpMethod = 10<<16 | 50
	channelOpen       amqpMethod = 20<<16 | 10
	channelClose      amqpMethod = 20<<16 | 40
	queueDeclare      amqpMethod = 50<<16 | 10
	basicQoS          amqpMethod = basicClass<<16 | 10
	basicConsume      amqpMethod = basicClass<<16 | 20
	basicPublish      amqpMethod = basicClass<<16 | 40
	basicReturn       amqpMethod = basicClass<<16 | 50
	basicDeliver      amqpMethod = basicClass<<16 | 60
	basicAck          amqpMethod = basicClass<<16 | 80
	basicNack         amqpMethod = basicClass<<16 | 120
	confirmSelect     amqpMethod = 85<<16 | 10

	connectionClass, basicClass = 10, 60
)

// A frame has its kind, its channel, the size of its payload, the payload, and frameEnd.
const (
	methodFrame, headerFrame, bodyFrame = 1, 2, 3

	frameHead, frameEnd = 7, 0xce
	largestFrame        = 128 << 10
)

// An amqpWriter appends a frame. Its methods can be chained.
type amqpWriter struct {
	b     []byte
	start int
}

func beginFrame(dst []byte, kind, channel uint64) *amqpWriter {
	return (&amqpWriter{dst, len(dst)}).int(1, kind).int(2, channel).int(4, 0)
}

// begin uses the channel 1 for all that does not concern the whole connection.
func (m amqpMethod) begin(dst []byte) *amqpWriter {
	channel := uint64(1)
	if m>>16 == connectionClass {
		channel = 0
	}
	return beginFrame(dst, methodFrame, channel).int(4, uint64(m))
}

func (w *amqpWriter) int(size int, v uint64) *amqpWriter {
	for shift := 8 * (size - 1); shift >= 0; shift -= 8 {
		w.b = append(w.b, byte(v>>shift))
	}
	return w
}

// text writes s after a length of so many bytes. A table is a text with a length of four.
func (w *amqpWriter) text(size int, s string) *amqpWriter {
	w.b = append(w.int(size, uint64(len(s))).b, s...)
	return w
}

// end returns dst with the frame.
func (w *amqpWriter) end() []byte {
	binary.BigEndian.PutUint32(w.b[w.start+frameHead-4:], uint32(len(w.b)-w.start-frameHead))
	return append(w.b, frameEnd)
}

// An amqpFrame is valid until the next one is read. The payload of a method has only its arguments.
type amqpFrame struct {
	kind    byte
	method  amqpMethod
	payload []byte
}

var errAMQPShort = errors.New("a frame of RabbitMQ ends too early")

// nextFrame returns an error for each method by which the broker rejects something.
func nextFrame(c *wire.Conn) (f amqpFrame, err error) {
	head, err := c.Take(frameHead)
	if err != nil {
		return f, err
	}
	f.kind = head[0]
	size := int(min(binary.BigEndian.Uint32(head[frameHead-4:]), largestFrame))
	if f.payload, err = c.Take(size + 1); err != nil {
		return f, err
	}
	f.payload = f.payload[:size]
	if f.kind != methodFrame {
		return f, nil
	}
	if size < 4 {
		return f, errAMQPShort
	}
	f.method, f.payload = amqpMethod(binary.BigEndian.Uint32(f.payload)), f.payload[4:]
	switch f.method {
	case connectionClose, channelClose, basicReturn, basicNack:
		return f, fmt.Errorf("RabbitMQ responds with method %d.%d: %q", f.method>>16, uint16(f.method), f.payload)
	}
	return f, nil
}

// exchange sends the frame of w, and reads the response.
func (w *amqpWriter) exchange(c *wire.Conn) error {
	c.Out = w.end()
	_, err := nextFrame(c)
	return err
}

// openChannel logs in as the user that a new RabbitMQ has for loopback, and asks for no heartbeats.
func openChannel(c *wire.Conn) error {
	c.Out = append(c.Out, "AMQP\x00\x00\x09\x01"...)
	if _, err := nextFrame(c); err != nil {
		return err
	}
	if err := connectionStartOK.begin(c.Out).text(4, "").text(1, "PLAIN").text(4, "\x00guest\x00guest").text(1, "en_US").exchange(c); err != nil {
		return err
	}
	const channels, noHeartbeats = 1, 0
	c.Out = connectionTuneOK.begin(c.Out).int(2, channels).int(4, largestFrame).int(2, noHeartbeats).end()
	if err := connectionOpen.begin(c.Out).text(1, "/").text(1, "").int(1, 0).exchange(c); err != nil {
		return err
	}
	return channelOpen.begin(c.Out).text(1, "").exchange(c)
}
