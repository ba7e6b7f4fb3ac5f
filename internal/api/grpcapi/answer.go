package grpcapi

import (
	"slices"
	"sync"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/gantrymq/gantry/internal/api/grpctransport"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/message"
)

// A delivery is a message on its way to a consumer.
type delivery struct {
	*popwire.Message
	view message.View // of its record
}

// tries returns how often the message has been delivered before.
func (d *delivery) tries() int32 {
	if d.Repeats > 0 {
		return d.Repeats
	}
	return d.view.ReconsumeTimes
}

// A batch is the messages of one pop that go to the consumer.
type batch struct {
	popped     popwire.Result
	deliveries []delivery
}

var batches = sync.Pool{New: func() any { return new(batch) }}

func newBatch(popped popwire.Result) *batch {
	b := batches.Get().(*batch)
	b.popped = popped
	return b
}

// release gives the memory of the records back, and returns their loan, which also covers one copy.
func (b *batch) release() *base.Loan {
	loan := b.popped.Loan
	b.popped.Release()
	clear(b.deliveries)
	*b = batch{deliveries: b.deliveries[:0]}
	batches.Put(b)
	return loan
}

// fieldsSize is about what a message takes in a response beyond its record.
const fieldsSize = 256

// size returns about how many bytes the response takes, unless it has compressed bodies.
func (b *batch) size() (n int) {
	for i := range b.deliveries {
		n += len(b.deliveries[i].Record) + fieldsSize
	}
	return n
}

// respond finishes a receive with the status of err, the messages, of which there may be none, and the time.
func (r *receive) respond(found *batch, err error) {
	s := r.server
	defer s.calls.Add(-1)
	a := answer{receive: r}
	st := s.conclude(r.call, r.req, err)
	if found == nil {
		a.buf = base.GetBuffer()
	} else {
		r.stream.Track(s.leases.add(r, found.deliveries))
		size := found.size()
		a.buf, a.onLoan = base.GetBufferFor(size), found.popped.Loan != nil
		a.buf.B = slices.Grow(a.buf.B, size)
	}
	err = a.write(st, found)
	var loan *base.Loan
	if found != nil {
		loan = found.release()
	}
	a.finish(loan, err)
}

// An answer encodes the response to a receive.
type answer struct {
	*receive
	buf       *base.Buffer // has what is not sent yet
	onLoan    bool
	inflating *base.Loan // for decompressed bodies
}

func (a *answer) write(st *pb.Status, found *batch) (err error) {
	defer a.server.recoverInto(&err)
	if err := a.append(&pb.ReceiveMessageResponse{Content: &pb.ReceiveMessageResponse_Status{Status: st}}); err != nil {
		return err
	}
	if found != nil {
		to := recipient{group: a.Group, topic: a.req.MessageQueue.Topic}
		for i := range found.deliveries {
			if err := a.appendMessage(found.deliveries[i:], &to); err != nil {
				return err
			}
		}
	}
	return a.append(&pb.ReceiveMessageResponse{Content: &pb.ReceiveMessageResponse_DeliveryTimestamp{DeliveryTimestamp: timestamppb.Now()}})
}

func (a *answer) append(part *pb.ReceiveMessageResponse) (err error) {
	a.buf.B, err = appendMessage(a.buf.B, part)
	return err
}

// appendMessage appends the first of the deliveries that are left.
func (a *answer) appendMessage(left []delivery, to *recipient) error {
	d, at, reader := &left[0], len(a.buf.B), a.client.reader()
	if len(d.Record) <= maxLimitedBody || !reader.isLimited() {
		if out, ok := appendDelivery(grpctransport.BeginMessage(a.buf.B), d.Message, &d.view, to); ok {
			grpctransport.EndMessage(out, at)
			a.buf.B = out
			return nil
		}
	}
	// No loan covers what the bodies of a whole batch grow to, so each waits for those before it.
	if at > base.LargeRequest {
		a.stream.Send(a.take())
		a.buf, at = base.GetBuffer(), 0
		if err := a.stream.AwaitQueued(); err != nil {
			return err
		}
	}
	m, err := a.convert(left, reader)
	if err == nil {
		err = a.append(&pb.ReceiveMessageResponse{Content: &pb.ReceiveMessageResponse_Message{Message: m}})
	}
	if err == nil {
		a.warnIfTooLarge(reader, m, len(a.buf.B)-at)
	}
	return err
}

// warnIfTooLarge explains a message that its consumer is going to reject.
func (r *receive) warnIfTooLarge(to reader, m *pb.Message, size int) {
	if to.isLimited() && size > defaultMaxMessage {
		r.server.log.Warn("a message is too large for its consumer: the C# and Node.js clients take 4 MiB with all properties; "+
			"it will be redelivered until it is a dead letter, so send smaller bodies or consume with another client",
			"group", r.Group, "topic", r.Topic, "messageID", m.SystemProperties.GetMessageId(), "bytes", size, "limit", defaultMaxMessage)
	}
}

// convert returns the first of the deliveries that are left. At the first that grows large when it is
// decompressed, it borrows for all the rest: a call must not wait for a second loan of that kind.
func (a *answer) convert(left []delivery, reader reader) (*pb.Message, error) {
	stored, err := left[0].Decode(a.Topic)
	if err != nil {
		return nil, err
	}
	body, encoding, small := reader.smallBody(&stored)
	if !small {
		if a.inflating == nil {
			if a.inflating, err = a.server.opts.Memory.BorrowMore(a.carrier().Done(), reader.memoryFor(left)); err != nil {
				return nil, grpctransport.ErrAborted
			}
			a.onLoan = a.onLoan || a.inflating != nil
		}
		body, encoding = reader.body(&stored)
	}
	m := withBody(&stored, a.req.MessageQueue.Topic, body, encoding)
	m.SystemProperties.ReceiptHandle = new(a.receiptOf(&left[0]).format())
	return m, nil
}

// take returns what has been encoded since the last piece.
func (a *answer) take() grpctransport.Piece {
	return grpctransport.Piece{Data: a.buf.B, Release: a.buf.Release, OnLoan: a.onLoan}
}

// finish ends the call, and has the loans returned when the client has taken the last piece. Clients drop
// all of a response that ends with an error, so its call is reset, which frees the messages.
func (a *answer) finish(records *base.Loan, err error) {
	last := a.take()
	if a.onLoan {
		buf, inflating := a.buf, a.inflating
		last.Release = func() {
			buf.Release()
			records.Return()
			inflating.Return()
		}
	}
	if err != nil {
		if err != grpctransport.ErrAborted {
			a.server.log.Error("cannot encode the response to a receive", "group", a.Group, "topic", a.Topic, "err", err)
		}
		a.stream.Reset()
	}
	a.stream.Finish(last, nil)
}
