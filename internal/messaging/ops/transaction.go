package ops

import (
	"cmp"
	"context"
	"errors"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/traffic"
	"github.com/gantrymq/gantry/internal/messaging/transaction"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

func newTransactions(b *Broker) *transaction.Coordinator {
	env := &b.env
	return transaction.New(transaction.Env{
		Meter: b.env.Memory.Quota().Meter(base.ForTransactions, "transactions"),
		Store: env.Store, StoreHost: env.StoreHost, Topics: env.Topics, Offsets: env.Offsets, Settings: env.Settings, Now: env.Now, Log: env.Log,
		FindProducer: env.FindProducer, FindProducerOfUser: env.FindProducerOfUser, FindSender: env.FindSender,
		CheckMaster: b.checkMaster, NamedMessage: b.lookup.NamedMessage, MakeReadable: b.lookup.MakeReadable,
		Deliver: b.deliverCommitted, TopicsChanged: b.changes.TopicsChanged, Ended: env.Observer.TransactionEnded,
		Put: func(m *message.Message) (store.PutResult, error) {
			res, err := env.Store.PutAside(m)
			b.reportStored(m, messageKind(new(m.Properties.Reserved())), &res)
			return res, putError(err)
		},
	})
}

// Transactions returns the part that tracks the open transactions.
func (b *Broker) Transactions() *transaction.Coordinator { return b.transactions }

// putHalf stores a transactional message as a half message, which consumers cannot see until its
// producer commits it.
func (r *sendRun) putHalf(req *SendRequest, o *SendOutcome) error {
	b, m := r.b, &req.Message
	if settings.RejectTransactionMessage.Of(b.env.Settings()) {
		return errorf(ErrForbidden, "the broker[%s] sending transaction message is forbidden", settings.Advertise.Of(b.env.Settings()))
	}
	half, err := transaction.Wrap(m)
	if err != nil {
		return &Error{Kind: NotStored(store.PropertiesSizeExceeded), Text: err.Error()}
	}
	if req.Sender != "" { // the message of a gRPC server names its sender already
		transaction.NameSender(&half, req.Sender)
	}
	o.QueueID, o.UniqKey = m.QueueID, m.Properties.UniqKey()
	err = b.transactions.Begin(&half, func() (store.PutResult, error) {
		r.addPut(store.PutItem{Message: &half}, o, traffic.Transaction, 1)
		r.put()
		return o.Stored, o.Err
	})
	if err != nil && o.Err == nil { // it has not reached the store
		b.env.Observer.Sent(message.HalfTopic, 0, 0, false)
		return putError(err)
	}
	if err == nil && !req.Oneway { // the producer of a one-way send learns of no failure
		o.half = new(o.Stored)
	}
	return nil
}

// EndTransaction is transaction.Coordinator.End within the budget of memory.
func (b *Broker) EndTransaction(ctx context.Context, req transaction.EndRequest) (wasOver bool, err error) {
	defer b.lookup.BorrowRecord(req.At).Return()
	wasOver, err = b.transactions.End(ctx, req)
	if why, ok := errors.AsType[transaction.NoHalfError](err); ok {
		err = &Error{Kind: ErrNoMessage, Text: string(why)}
	}
	return wasOver, err
}

// deliverCommitted implements transaction.Env.Deliver.
func (b *Broker) deliverCommitted(ctx context.Context, m *message.Message) (stored bool, err error) {
	if err := b.makeReachable(ctx, m); err != nil {
		return false, err
	}
	res, err := b.replicate(ctx, func() (store.PutResult, error) { return b.putCommitted(ctx, m) })
	b.env.Observer.Sent(m.Topic, res.Count, res.Size, err == nil)
	return isStored(err), cmp.Or(putError(err), err) // a commit that is stored but not safe fails too
}

// makeReachable makes sure that consumers can read the committed message c. Since the half message
// was sent, its topic may have been deleted or may have lost queues, so makeReachable recreates the
// topic if that is allowed, and corrects the queue id.
func (b *Broker) makeReachable(ctx context.Context, c *message.Message) error {
	// The producer may have closed its connection, and its commit counts all the same.
	if err := b.changes.AwaitDeletion(context.WithoutCancel(ctx), c.Topic); err != nil {
		return err
	}
	topic, ok := b.env.Topics.Get(c.Topic)
	if !ok {
		cfg := b.env.Settings()
		var created bool
		var err error
		topic, created, err = b.env.Topics.CreateForSend(c.Topic, metadata.TemplateTopic, settings.DefaultTopicQueueNums.Of(cfg), 0, settings.AutoCreateTopic.Of(cfg))
		if err != nil {
			return errorf(ErrNoTopic, "topic[%s] not exist: %v", c.Topic, err)
		}
		if created {
			b.changes.TopicsChanged(ctx)
		}
	}
	c.QueueID = metadata.ReadableQueue(topic, c.QueueID)
	return nil
}
