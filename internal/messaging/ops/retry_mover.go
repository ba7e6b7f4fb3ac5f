package ops

import (
	"context"

	"github.com/gantrymq/gantry/internal/messaging/retries"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// newRetryMover returns the part that follows a group which changes between pulling and popping.
//
// Its copies wait for no slave, as a redelivery does not. A slave takes the master's offsets only
// when it has the log up to them, and RewindBefore undoes a move whose copy is truncated.
func newRetryMover(b *Broker) *retries.Mover {
	env := &b.env
	return retries.New(retries.Env{
		Store: b.queues, Topics: env.Topics, Groups: env.Groups, Offsets: env.Offsets, Members: env.Clients.Members, Endings: b.endings, Pops: b.pops, Log: env.Log,
		Put: func(_ context.Context, m *message.Message) error {
			_, err := env.Store.PutAside(m) // Sync follows
			return err
		},
		Sync:           func(ctx context.Context) error { return env.Store.Replication().Flush(ctx) },
		CreatePopRetry: func(topic string) error { return b.changes.CreatePopRetry(topic, 1) },
		CheckSkip:      b.keeper.CheckSkip,
		PopWaits:       b.pops.Waits,
		IsSetToPop:     func(group, topic string) bool { return b.changes.Mode(group, topic).Mode == remoting.ModePop },
	})
}

// Retries returns the mover of retries. A master runs it.
func (b *Broker) Retries() *retries.Mover { return b.retries }
