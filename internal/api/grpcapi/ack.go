package grpcapi

import (
	"context"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"

	"github.com/gantrymq/gantry/internal/api/gateway"
	"github.com/gantrymq/gantry/internal/api/grpctransport"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/base/malformed"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
)

func (s *Server) serveAck(c *grpctransport.Call) { s.serveAckAfter(c, false) }

// serveAckAgain serves an ack whose run has met a failover.
func (s *Server) serveAckAgain(c *grpctransport.Call) { s.serveAckAfter(c, true) }

func (s *Server) serveAckAfter(c *grpctransport.Call, tried bool) {
	req := new(pb.AckMessageRequest)
	s.serveUnary(c, req, func() { service{s}.AckMessage(c, req, tried) })
}

// AckMessage acknowledges messages, each with a status of its own. For tried see gateway.Gateway.Ack.
func (s service) AckMessage(stream *grpctransport.Call, req *pb.AckMessageRequest, tried bool) {
	var results []ackResult
	st := s.handle(stream, req, func(c call) error {
		group, topic, err := c.checkAck(req)
		if err != nil {
			return err
		}
		outcomes := make([]error, len(req.Entries))
		for i, e := range req.Entries {
			outcomes[i] = s.gateway.Ack(stream, group, topic, e.ReceiptHandle, tried)
		}
		for _, e := range req.Entries {
			results = append(results, ackResult{id: e.MessageId, handle: e.ReceiptHandle})
		}
		return describeAcks(results, outcomes)
	})
	respondToAck(stream, st, results)
}

// checkAck returns the group and the topic of an ack that is well-formed, and allowed.
func (c call) checkAck(req *pb.AckMessageRequest) (group, topic string, err error) {
	group, topic, err = c.consumes(req.Group, req.Topic)
	if n := len(req.Entries); err == nil && (n == 0 || n > gateway.MaxEntries) {
		err = malformed.In("entries", gateway.Reject(gateway.BadRequest, "%d entries, not between 1 and %d", n, gateway.MaxEntries))
	}
	return group, topic, err
}

// An ackResult is an AckMessageResultEntry.
type ackResult struct {
	id, handle string
	status     *pb.Status
}

// GetStatus is for summarize.
func (r ackResult) GetStatus() *pb.Status { return r.status }

// describeAcks gives each result the status of its outcome, and returns the error of the whole request.
func describeAcks(results []ackResult, outcomes []error) error {
	var fault error // in the form of an entry
	for i, err := range outcomes {
		results[i].status = statusOf(err)
		if gateway.FaultOf(err) != nil {
			fault = err
		}
	}
	return gateway.WithCause(summarize(results), fault)
}

func respondToAck(stream *grpctransport.Call, st *pb.Status, results []ackResult) {
	buf := base.GetBuffer()
	buf.B = appendAckResponse(grpctransport.BeginMessage(buf.B), st, results)
	grpctransport.EndMessage(buf.B, 0)
	stream.Finish(grpctransport.Piece{Data: buf.B, Release: buf.Release}, nil)
}

// ChangeInvisibleDuration sets when a message comes again. Push consumers reject a
// message this way.
func (s service) ChangeInvisibleDuration(ctx context.Context, req *pb.ChangeInvisibleDurationRequest) *pb.ChangeInvisibleDurationResponse {
	// Clients take the handle of the answer even if the call has failed.
	resp := &pb.ChangeInvisibleDurationResponse{ReceiptHandle: req.ReceiptHandle}
	resp.Status = s.handle(ctx, req, func(c call) error {
		group, topic, err := c.consumes(req.Group, req.Topic)
		if err != nil {
			return err
		}
		why := gateway.Extend // a simple consumer does not tell which it means
		switch {
		case req.GetSuspend():
			why = gateway.Suspend
		case c.Client.IsPushConsumer():
			why = gateway.GiveBack
		}
		resp.ReceiptHandle, err = s.gateway.ChangeInvisible(ctx, group, topic, req.ReceiptHandle, req.InvisibleDuration.AsDuration(), why)
		return err
	})
	return resp
}

// ForwardMessageToDeadLetterQueue gives a message up. Push consumers of ordered
// groups call it after their last attempt. They repeat it for ever on any code but OK,
// so a void handle gets OK and changes nothing: its message comes again, or has done so.
func (s service) ForwardMessageToDeadLetterQueue(ctx context.Context, req *pb.ForwardMessageToDeadLetterQueueRequest) *pb.ForwardMessageToDeadLetterQueueResponse {
	return &pb.ForwardMessageToDeadLetterQueueResponse{Status: s.handle(ctx, req, func(c call) error {
		group, topic, err := c.consumes(req.Group, req.Topic)
		if err != nil {
			return err
		}
		err = s.gateway.DeadLetter(ctx, group, topic, req.ReceiptHandle, popwire.Failure{Tries: req.DeliveryAttempt, Reason: popwire.ConsumerFailed(c.Client.Key().ID)})
		if gateway.IsLate(err) {
			return nil
		}
		return err
	})}
}
