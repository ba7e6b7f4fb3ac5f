package wire

import (
	"fmt"
	"time"

	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

const (
	// longPoll is how long a broker may hold a pull or a pop.
	longPoll = 15 * time.Second
	// maxPassed bounds the offsets by which one response may advance.
	maxPassed = 1 << 20
)

// eachRecord calls f for the commit log records in b.
func eachRecord(b []byte, f func(h *message.Header, body []byte) error) error {
	var h message.Header
	for len(b) > 0 {
		var err error
		if h, err = message.ParseHeader(b); err != nil {
			return err
		}
		if h.Size < message.MinRecordSize || int(h.Size) > len(b) {
			return fmt.Errorf("a record of %d bytes in the last %d bytes of a response", h.Size, len(b))
		}
		if err := f(&h, b[h.BodyOffset:][:h.BodyLen]); err != nil {
			return err
		}
		b = b[h.Size:]
	}
	return nil
}

// A Position is the offset of a queue at which a consumer continues.
type Position struct {
	Queue  int32
	Offset int64
}

// A puller has one pull waiting for each of its queues.
type puller struct {
	Remoting
	header    remoting.PullMessageRequest
	positions []Position
	idle      []int // the indexes of the positions that have no pull
}

// Puller returns a consumer that pulls up to most messages at a time from each position.
// With commit, each pull commits its offset for the group, as those of a push consumer do.
// An offset without a record of its own is a message with a nil body: it is part of an inner
// batch, or retention has deleted it.
func (c Remoting) Puller(from []Position, most int, commit bool) Consumer {
	return c.newPuller(from, most, commit)
}

func (c Remoting) newPuller(from []Position, most int, commit bool) *puller {
	p := &puller{Remoting: c, positions: from, header: remoting.PullMessageRequest{
		ConsumerGroup: c.Group, Topic: c.Topic, MaxMsgNums: int32(most), MaxMsgBytes: 4 << 20, RequestSource: -1,
		SysFlag: remoting.PullSubscription | remoting.PullSuspend, SuspendTimeoutMillis: longPoll.Milliseconds(),
		Subscription: "*", ExpressionType: remoting.ExpressionTag,
	}}
	if commit {
		p.header.SysFlag |= remoting.PullCommitOffset
	}
	for i := range from {
		p.idle = append(p.idle, i)
	}
	return p
}

// pull sends a pull for each idle position, and waits for one response. It returns the index of that
// response's position, the offsets by which the position has advanced, and the records.
func (p *puller) pull() (index int, passed int64, records []byte, err error) {
	for _, i := range p.idle {
		at := p.positions[i]
		p.header.QueueID, p.header.QueueOffset, p.header.CommitOffset = at.Queue, at.Offset, at.Offset
		if err := p.request(remoting.ReqPullMessage, i, &p.header); err != nil {
			return 0, 0, nil, err
		}
	}
	p.idle = p.idle[:0]
	r, err := p.next()
	if err != nil {
		return 0, 0, nil, err
	}
	if code := int32(r.code); code != remoting.CodePullNotFound && code != remoting.CodePullRetryImmediately && code != remoting.CodePullOffsetMoved {
		if err := r.err(); err != nil {
			return 0, 0, nil, fmt.Errorf("pull: %w", err)
		}
	}
	next := number(r.header, `"nextBeginOffset":"`)
	if r.opaque < 0 || r.opaque >= int64(len(p.positions)) || next < 0 {
		return 0, 0, nil, fmt.Errorf("want the response to a pull, got %.200s", r.header)
	}
	at := &p.positions[r.opaque]
	passed = next - at.Offset
	if passed < 0 || passed > maxPassed {
		return 0, 0, nil, fmt.Errorf("the broker moves the offset of queue %d from %d to %d", at.Queue, at.Offset, next)
	}
	at.Offset = next
	return int(r.opaque), passed, r.body, nil
}

func (p *puller) Receive(got func([]byte)) error {
	i, passed, records, err := p.pull()
	if err != nil {
		return err
	}
	p.idle = append(p.idle, i)
	err = eachRecord(records, func(_ *message.Header, body []byte) error {
		got(body)
		passed--
		return nil
	})
	for ; err == nil && passed > 0; passed-- {
		got(nil)
	}
	return err
}

func (*puller) Settle() error { return nil }

// The opaques of a popper's requests.
const (
	ofPop = iota
	ofAck
)

// A popper acknowledges each message with a request of its own, as Java's push consumer
// does. The acks of one pop leave together with the next pop.
type popper struct {
	Remoting
	broker      string
	pop         remoting.PopMessageRequest
	ack         remoting.AckMessageRequest
	unconfirmed int // acks
}

// AllQueues makes a Popper pop every queue of its topic, as Java's push consumer does.
const AllQueues = -1

// Popper returns a consumer that pops a queue of the broker with that name, from its first message.
func (c Remoting) Popper(broker string, queue int32) Consumer {
	return &popper{
		Remoting: c, broker: broker, ack: remoting.AckMessageRequest{ConsumerGroup: c.Group, Topic: c.Topic},
		pop: remoting.PopMessageRequest{
			ConsumerGroup: c.Group, Topic: c.Topic, QueueID: queue, MaxMsgNums: popwire.MaxMessages,
			InvisibleTime: time.Minute.Milliseconds(), PollTime: longPoll.Milliseconds(), ExpType: remoting.ExpressionTag, Exp: "*",
		},
	}
}

func (p *popper) Receive(got func([]byte)) error {
	p.pop.BornTime = time.Now().UnixMilli()
	if err := p.request(remoting.ReqPopMessage, ofPop, &p.pop); err != nil {
		return err
	}
	for {
		r, err := p.confirm()
		switch {
		case err != nil:
			return err
		case r.opaque == ofAck:
		case r.code == int64(remoting.CodePollingTimeout):
			return nil
		case r.code != int64(remoting.CodeSuccess):
			return fmt.Errorf("pop: %w", r.err())
		default:
			return p.acknowledge(&r, got)
		}
	}
}

// confirm returns the next response, and counts it if it is that of an ack.
func (p *popper) confirm() (response, error) {
	r, err := p.next()
	if err != nil || r.opaque != ofAck {
		return r, err
	}
	p.unconfirmed--
	if err := r.err(); err != nil {
		return r, fmt.Errorf("ack: %w", err)
	}
	return r, nil
}

// acknowledge passes on the messages of a pop, and queues their acks.
func (p *popper) acknowledge(r *response, got func([]byte)) error {
	handle := popwire.Handle{
		QueueID: AllQueues, PopTime: number(r.header, `"popTime":"`), Invisible: p.pop.InvisibleTime,
		ReviveQueue: int32(number(r.header, `"reviveQid":"`)), Broker: p.broker,
	}
	return eachRecord(r.body, func(h *message.Header, body []byte) error {
		got(body)
		if handle.Offset = h.QueueOffset; handle.QueueID != h.QueueID {
			handle.QueueID, handle.Start = h.QueueID, h.QueueOffset
		}
		p.ack.QueueID, p.ack.Offset, p.ack.ExtraInfo = h.QueueID, int64(h.QueueOffset), handle.String()
		p.unconfirmed++
		return p.request(remoting.ReqAckMessage, ofAck, &p.ack)
	})
}

func (p *popper) Settle() (err error) {
	for p.unconfirmed > 0 && err == nil {
		_, err = p.confirm()
	}
	return err
}
