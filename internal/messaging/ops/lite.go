package ops

import (
	"context"

	"github.com/gantrymq/gantry/internal/messaging/lite"
	"github.com/gantrymq/gantry/internal/messaging/opserr"
)

func newLiteTopics(b *Broker) *lite.Topics {
	env := &b.env
	return lite.New(lite.Env{
		Enabled: b.light, Store: env.Store, Topics: env.Topics, Groups: env.Groups, Offsets: env.Offsets, Pops: b.pops, Quota: env.Memory.Quota(),
		Settings: env.Settings, Now: env.Now, Log: env.Log, Forget: b.changes.ForgetLight, CheckMaster: b.checkMaster, Administer: b.publisher.Administer,
		QueueRange: b.lookup.QueueRange, OffsetByTime: b.lookup.OffsetByTime, CommitOffset: b.offsets.CommitOffset, AwaitDispatch: b.lookup.AwaitDispatch, AwaitPopWrites: b.awaitPopWrites,
	})
}

// Lite returns the part that has the lite topics and their subscriptions.
func (b *Broker) Lite() *lite.Topics { return b.lites }

// awaitLiteBeginning waits as a send does, after a pop that has begun a lite topic.
//
// Lite topics come and go by the thousand, which is too often for a save of all offsets. But they
// are always begun at their first message, and the record of the pop gives the group its offset
// back after a crash or a failover. While such records are not confirmed, no further pop waits.
func (b *Broker) awaitLiteBeginning(ctx context.Context) {
	if b.popWritesAreLate.Load() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, b.env.Store.Tuning().SyncFlushTimeout)
	defer cancel()
	if err := b.awaitPopWrites(ctx); opserr.Unreplicated(err) != nil || ctx.Err() == context.DeadlineExceeded {
		b.popWritesAreLate.Store(true)
	}
}
