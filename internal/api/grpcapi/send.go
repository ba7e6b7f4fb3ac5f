package grpcapi

import (
	"context"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/api/gateway"
	"github.com/gantrymq/gantry/internal/api/grpctransport"
)

func (s *Server) serveSend(c *grpctransport.Call) { s.serveSendTo(c, gateway.Queue{}) }

func (s *Server) serveSendTo(c *grpctransport.Call, chosen gateway.Queue) {
	req := new(pb.SendMessageRequest)
	s.serveUnary(c, req, func() { respond(c, service{s}.SendMessage(c, req, chosen)) })
}

// SendMessage stores messages of one topic. For chosen see gateway.Gateway.Send.
func (s service) SendMessage(ctx context.Context, req *pb.SendMessageRequest, chosen gateway.Queue) *pb.SendMessageResponse {
	resp := new(pb.SendMessageResponse)
	resp.Status = s.handle(ctx, req, func(c call) error {
		var room [1]gateway.Message
		messages, err := s.checkSend(c, req.Messages, room[:0])
		if err != nil {
			return err
		}
		err = s.gateway.Send(ctx, c.Caller, messages, chosen, func(i int, sent gateway.Sent, err error) {
			entry := new(pb.SendResultEntry)
			describeSent(entry, messages[i].ID, &sent, err)
			resp.Entries = append(resp.Entries, entry)
		})
		if len(resp.Entries) == 0 {
			return err
		}
		return gateway.WithCause(summarize(resp.Entries), err)
	})
	return resp
}

// checkSend appends the messages of a request to dst, if they are well-formed and allowed.
func (s *Server) checkSend(c call, messages []*pb.Message, dst []gateway.Message) ([]gateway.Message, error) {
	switch {
	case len(messages) == 0:
		return nil, gateway.Reject(gateway.MessageCorrupted, "no message to send")
	case len(messages) > gateway.MaxEntries:
		return nil, gateway.Reject(gateway.PayloadTooLarge, "%d messages in one request, at most %d", len(messages), gateway.MaxEntries)
	}
	topic, err := c.topic(messages[0].Topic, access.Pub)
	if err != nil {
		return nil, err
	}
	for i, m := range messages {
		if m.Topic.GetName() != topic {
			return nil, gateway.Reject(gateway.MessageCorrupted, "the messages of a request must have one topic")
		}
		dst = append(dst, gateway.Message{})
		readMessage(m, &dst[i])
		if err := s.gateway.CheckMessage(c.Caller, &dst[i]); err != nil {
			return nil, err
		}
	}
	return dst, nil
}

// describeSent fills in the entry of the message with an id.
func describeSent(entry *pb.SendResultEntry, id string, sent *gateway.Sent, err error) {
	if err != nil {
		entry.MessageId, entry.Status = id, statusOf(err)
		return
	}
	entry.Status, entry.Offset, entry.RecallHandle = statusOf(sent.Unsafe), int64(sent.QueueOffset), sent.RecallHandle
	entry.MessageId = sent.IDOf(id)
	entry.TransactionId = entry.MessageId
}

// EndTransaction commits or rolls back. Without a resolution the transaction stays open.
func (s service) EndTransaction(ctx context.Context, req *pb.EndTransactionRequest) *pb.EndTransactionResponse {
	return &pb.EndTransactionResponse{Status: s.handle(ctx, req, func(c call) error {
		topic, err := c.topic(req.Topic, access.Pub)
		if err != nil {
			return err
		}
		how := gateway.Unresolved
		switch req.Resolution {
		case pb.TransactionResolution_COMMIT:
			how = gateway.Commit
		case pb.TransactionResolution_ROLLBACK:
			how = gateway.Rollback
		}
		return s.gateway.EndTransaction(ctx, topic, req.TransactionId, how, req.Source == pb.TransactionSource_SOURCE_SERVER_CHECK)
	})}
}

// RecallMessage cancels a delayed message.
func (s service) RecallMessage(ctx context.Context, req *pb.RecallMessageRequest) *pb.RecallMessageResponse {
	resp := new(pb.RecallMessageResponse)
	resp.Status = s.handle(ctx, req, func(c call) error {
		topic, err := c.topic(req.Topic, access.Pub)
		if err != nil {
			return err
		}
		if err := s.gateway.CheckType(ctx, topic, gateway.TypeDelay); err != nil {
			return err
		}
		resp.MessageId, err = s.gateway.Recall(ctx, topic, req.RecallHandle)
		return err
	})
	return resp
}
