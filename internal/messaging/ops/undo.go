package ops

import (
	"time"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/undo"
	"github.com/gantrymq/gantry/internal/rpc/waitwire"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/message"
)

func newUndo(b *Broker) *undo.Keeper {
	env := &b.env
	return undo.New(undo.Env{
		File: statefile.Undo.In(env.Store.Options().FS, env.Store.Dir()), Store: env.Store, Replication: env.Store.Replication(), Archive: b.queues,
		Reserved: func() time.Duration { return env.Store.Tuning().Reserved },
		Topics:   env.Topics, Groups: env.Groups, Offsets: env.Offsets, Now: env.Now, Log: env.Log,
		IsStatic:   func(topic string) bool { return env.Static.Get(topic) != nil },
		Unconsumed: b.keeper.Unconsumed,
		RaiseOffset: func(group, topic string, queueID int32, offset int64) error {
			// The history has forgotten the deleted topic, and must not conclude that the group has never read it.
			b.noteRead(metadata.GroupQueueOf(group, topic, queueID), entryOf(waitwire.Unsure, 0, message.QueueOffset(offset)), nil)
			return b.offsets.RaiseOffset(group, topic, queueID, offset)
		},
		Administer: b.publisher.AdministerTopics,
		Change: func(change func() error) error {
			_, err := b.publisher.Publish(change)
			return err
		},
	})
}

// Undo returns the part that keeps what a restore of a topic needs.
func (b *Broker) Undo() *undo.Keeper { return b.undo }
