package grpcapi

import (
	"slices"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/gantrymq/gantry/internal/api/gateway"
	"github.com/gantrymq/gantry/internal/api/grpctransport"
	"github.com/gantrymq/gantry/internal/base"
)

// fates has the gateway's word for each fate of a response.
var fates = [...]gateway.Fate{
	grpctransport.Arrived: gateway.Arrived, grpctransport.Lost: gateway.Lost, grpctransport.Unread: gateway.Unread, grpctransport.Doubtful: gateway.Doubtful,
}

// Respond implements gateway.Carrier. It finishes the call with the status of err, the messages,
// of which there may be none, and the time.
func (r *receive) Respond(found *gateway.Found, err error) {
	s := r.server
	defer s.calls.Add(-1)
	a := answer{receive: r}
	st := s.conclude(r.call, r.req, err)
	if st.Code == pb.Code_TOO_MANY_REQUESTS && r.spinsWhenThrottled() {
		st.Code = pb.Code_INTERNAL_SERVER_ERROR
	}
	if found == nil {
		a.buf = base.GetBuffer()
	} else {
		response := found.Response
		r.stream.Track(func(fate grpctransport.Fate) { response.Report(fates[fate]) })
		a.to, a.reader = recipient{r.req.Group.Name, r.req.MessageQueue.Topic}, readerOf(r.Client.Language(), s.shared.Memory)
		size := found.Size()
		a.buf, a.onLoan = base.GetBufferFor(size), found.IsOnLoan()
		a.buf.B = slices.Grow(a.buf.B, size)
	}
	err = a.write(st, found)
	var loan *base.Loan
	if found != nil {
		loan = found.Release()
	}
	a.finish(loan, err)
}

// An answer encodes the response to a receive.
type answer struct {
	*receive
	buf    *base.Buffer // has what is not sent yet
	onLoan bool

	// These are set if there are messages.
	to     recipient
	reader reader
}

func (a *answer) write(st *pb.Status, found *gateway.Found) (err error) {
	defer a.server.gateway.RecoverInto(&err)
	if err := a.append(&pb.ReceiveMessageResponse{Content: &pb.ReceiveMessageResponse_Status{Status: st}}); err != nil {
		return err
	}
	if found != nil {
		for i := range found.Deliveries {
			if err := a.appendMessage(found.Deliveries[i:]); err != nil {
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
func (a *answer) appendMessage(left []gateway.Delivery) error {
	d, at := &left[0], len(a.buf.B)
	if len(d.Record) <= maxLimitedBody || !a.reader.isLimited() {
		if out, ok := appendDelivery(grpctransport.BeginMessage(a.buf.B), d.Message, &d.View, &a.to); ok {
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
	m, err := a.convert(left)
	if err == nil {
		err = a.append(&pb.ReceiveMessageResponse{Content: &pb.ReceiveMessageResponse_Message{Message: m}})
	}
	if err == nil {
		a.warnIfTooLarge(m, len(a.buf.B)-at)
	}
	return err
}

// warnIfTooLarge explains a message that its consumer is going to reject.
func (a *answer) warnIfTooLarge(m *pb.Message, size int) {
	if a.reader.isLimited() && size > defaultMaxMessage {
		a.server.log.Warn("a message is too large for its consumer: the C# and Node.js clients take 4 MiB with all properties; "+
			"it will be redelivered until it is a dead letter, so send smaller bodies or consume with another client",
			"group", a.to.group, "topic", a.to.topic.Name, "messageID", m.SystemProperties.GetMessageId(), "bytes", size, "limit", defaultMaxMessage)
	}
}

// convert returns the first of the deliveries that are left.
func (a *answer) convert(left []gateway.Delivery) (*pb.Message, error) {
	stored, err := left[0].Decode(a.to.topic.Name)
	if err != nil {
		return nil, err
	}
	body, isCompressed, err := a.reader.Next(a.stream, &stored, left)
	if err != nil {
		return nil, err
	}
	a.onLoan = a.onLoan || a.reader.Loan != nil
	body, encoding := a.reader.encode(body, isCompressed)
	m := withBody(&stored, a.to.topic, body, encoding)
	m.SystemProperties.ReceiptHandle = new(a.job.ReceiptOf(&left[0]).String())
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
		buf, inflating := a.buf, a.reader.Loan
		last.Release = func() {
			buf.Release()
			records.Return()
			inflating.Return()
		}
	}
	if err != nil {
		if err != grpctransport.ErrAborted && err != gateway.ErrAborted {
			a.server.log.Error("cannot encode the response to a receive", "group", a.to.group, "topic", a.to.topic.GetName(), "err", err)
		}
		a.stream.Reset()
	}
	a.stream.Finish(last, nil)
}
