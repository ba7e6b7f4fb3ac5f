package remotingapi

import (
	"context"
	"errors"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/base/malformed"
	"github.com/gantrymq/gantry/internal/messaging/membership"
	"github.com/gantrymq/gantry/internal/messaging/ops"
	"github.com/gantrymq/gantry/internal/messaging/transaction"
	"github.com/gantrymq/gantry/internal/rpc/handler"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// endTransaction answers 37 END_TRANSACTION. As in RocketMQ, an unknown outcome gets
// no answer; the producer will be asked later.
func (a *API) endTransaction(ctx context.Context, req *remoting.EndTransactionRequest) (*remoting.Command, error) {
	switch req.CommitOrRollback {
	case remoting.TransactionCommit, remoting.TransactionRollback:
		wasOver, err := a.Ops.EndTransaction(ctx, transaction.EndRequest{
			ProducerGroup: req.ProducerGroup, At: message.PhysicalOffset(req.CommitLogOffset), QueueOffset: message.QueueOffset(req.TranStateTableOffset),
			Commit: req.CommitOrRollback == remoting.TransactionCommit, FromCheck: req.FromTransactionCheck, UniqKey: handler.UniqKeyOf(req),
		})
		if errors.Is(err, ops.ErrNotMaster) {
			return nil, remoting.Errorf(remoting.CodeSlaveNotAvailable, "%v", err)
		}
		if wasOver {
			return remoting.NewResponse(remoting.CodeSuccess, "the transaction is over"), err
		}
		return handler.Success(), err
	case remoting.TransactionUnknown:
		return nil, nil
	}
	return nil, malformed.In("commitOrRollback", remoting.Errorf(remoting.CodeSystemError, "commitOrRollback=%d is neither %d, %d nor %d",
		req.CommitOrRollback, remoting.TransactionUnknown, remoting.TransactionCommit, remoting.TransactionRollback))
}

// resumeCheck answers 323 RESUME_CHECK_HALF_MESSAGE.
func (a *API) resumeCheck(ctx context.Context, req *remoting.ResumeCheckRequest) (*remoting.Command, error) {
	if err := a.Ops.Transactions().ResumeCheck(ctx, req.MsgID); err != nil {
		return nil, remoting.Errorf(remoting.CodeSystemError, "Put message back to %s failed: %v", message.HalfTopic, err)
	}
	return handler.Success(), nil
}

// A Checker asks producers for the outcome of their transactions.
type Checker struct {
	BrokerName string
	Clients    *membership.Registry
	Access     *access.Control // nil: off
}

// FindProducer is ops.Env.FindProducer. Its result sends 39 CHECK_TRANSACTION_STATE.
func (k Checker) FindProducer(group, topic string) func(transaction.Check) error {
	producer, ok := k.Clients.Producers.Pick(group, k.mayBeAsked(group, topic))
	if !ok {
		return nil
	}
	return k.asking(producer)
}

// FindProducerOfUser is ops.Env.FindProducerOfUser.
func (k Checker) FindProducerOfUser(group, topic, user string) func(transaction.Check) error {
	producer, ok := k.Clients.Producers.PickOfUser(group, user, k.mayBeAsked(group, topic))
	if !ok {
		return nil
	}
	return k.asking(producer)
}

// FindSender is ops.Env.FindSender.
func (k Checker) FindSender(group, topic string, s transaction.Sender) (ask func(transaction.Check) error, isExpected bool) {
	producers := k.Clients.Producers
	if sender, ok := producers.Sender(group, s.ID, s.Addr, k.mayBeAsked(group, topic)); ok {
		return k.asking(sender), false
	}
	isNewMaster := s.Restored >= 0 && s.Restored < membership.ReturnTime
	return nil, isNewMaster || producers.Expects(group, s.ID, s.Addr)
}

// mayBeAsked returns the test of a producer's right to see a check. Any user can join a producer
// group, and the question contains the message.
func (k Checker) mayBeAsked(group, topic string) func(membership.Conn) bool {
	return func(c membership.Conn) bool {
		if conn, ok := c.(*remoting.Conn); ok {
			return k.Access.CheckClient(conn, access.Topic(topic, access.Pub)) == nil
		}
		return k.Access == nil || group == topic // the groups of a gRPC client are the topics that it may write
	}
}

func (k Checker) asking(producer membership.Member) func(transaction.Check) error {
	return func(check transaction.Check) error {
		body, res := check.Message, check.Half
		enc := message.Encoder{MaxMessageSize: len(body.Body)}
		rec, err := enc.Append(nil, &body)
		if err != nil {
			return err
		}
		message.Patch(rec, res.QueueOffset, res.PhysicalOffset, res.StoreTimestamp)
		id := body.Properties.UniqKey()
		req := remoting.NewRequest(remoting.ReqCheckTransactionState, &remoting.CheckTransactionRequest{
			Topic: message.HalfTopic, TranStateTableOffset: int64(res.QueueOffset), CommitLogOffset: int64(res.PhysicalOffset),
			MsgID: id, TransactionID: id, OffsetMsgID: message.OffsetID(body.StoreHost, res.PhysicalOffset), BrokerName: k.BrokerName,
		})
		req.Body = rec
		return producer.Conn.(askable).InvokeOneway(req)
	}
}
