package changes

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/partstest"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

var errOf = partstest.ErrOf

// A rig is the Editor of a master without slaves, which has a topic T of two queues.
type rig struct {
	*Editor
	*partstest.Base
	isSlave bool

	mu         sync.Mutex // orders the calls of name servers
	registered uint64     // the last change that the name servers were told
	withdrawn  []string   // from the routes
	removed    []string   // the topics of Env.QueuesRemoved
	// onRemoval, unless it is nil, is called during a deletion, when the queues are gone.
	onRemoval func()
}

func withRig(t *testing.T, test func(r *rig)) {
	synctest.Test(t, func(t *testing.T) {
		b := partstest.New(t)
		r := &rig{Base: b}
		isMaster := func() bool { return !r.isSlave }
		register := func(_ context.Context, change uint64) {
			r.mu.Lock()
			defer r.mu.Unlock()
			r.registered = change
		}
		publisher := NewPublisher(PublisherEnv{
			Topics: b.Topics, IsMaster: isMaster, Register: register,
			Withdraw: func(_ context.Context, topics []string) {
				r.mu.Lock()
				defer r.mu.Unlock()
				r.withdrawn = append(r.withdrawn, topics...)
			},
		})
		hasNoCopies := func(context.Context, string, int64) error { return nil }
		never := func(string) bool { return false }
		r.Editor = New(Env{
			Topics: b.Topics, Groups: b.Groups, Offsets: b.Offsets, Modes: metadata.OpenModes(b.FS, partstest.Dir+"/config", b.Log), Static: b.Static,
			Members: b.Clients.Members, Settings: b.Settings, Now: b.Now, Log: b.Log,
			Store: b.Store, Replication: b.Store.Replication(), Archive: b.Queues, Undo: b.Undo(), IsBatchTopic: never, IsLiteGroup: never,
			Publisher: publisher, IsMaster: isMaster, Register: register,
			QueueRange: b.Finder().QueueRange, Unconsumed: b.Unconsumed,
			InUse:            func(group, _ string) bool { return group != "Idle" },
			AwaitsFirstGroup: func(topic string) bool { return len(b.Offsets.Groups(topic)) == 0 },
			GroupCreated:     func(string) {},
			DropLiteClients:  func(map[string]bool) {},
			DropReaders:      func(func(group, topic string) bool) {},
			PurgeByDeath:     func(p store.Purge) (store.Purge, error) { return p, nil },
			BeginErasure: func(context.Context, string, int64) func(message.PhysicalOffset) error {
				return func(message.PhysicalOffset) error { return nil }
			},
			LogEnd: func() message.PhysicalOffset {
				_, end := b.Store.Range()
				return end
			},
			CheckCopiesErasable: hasNoCopies,
			WatchPurge:          func(*remoting.TopicConfig) func() { return func() {} },
			QueuesRemoved: func(topics []string) {
				r.removed = append(r.removed, topics...)
				if r.onRemoval != nil {
					r.onRemoval()
				}
			},
		})
		b.Topics.BeforeCreate(r.BeforeCreate)
		r.create("T")
		test(r)
	})
}

func (r *rig) create(topic string) {
	r.T.Helper()
	r.Want(r.UpdateTopics(r.T.Context(), partstest.Topic(topic, 2)), nil)
}

func (r *rig) createForSend(topic string) error {
	return errOf(r.CreateForSend(r.T.Context(), Send{Topic: topic, Template: metadata.TemplateTopic, Queues: 4}))
}

func (r *rig) wantBodies(topic string, want ...string) {
	r.T.Helper()
	if got := r.Bodies(topic); !slices.Equal(got, want) {
		r.T.Errorf("%s has %q, want %q", topic, got, want)
	}
}

// wantSaved checks whether a topic would exist after a power loss, and that the name servers know all changes.
func (r *rig) wantSaved(topic string, want bool) {
	r.T.Helper()
	if _, exists := r.AfterPowerLoss().Topics.Get(topic); exists != want {
		r.T.Errorf("topic %s exists after a power loss: %v", topic, exists)
	}
	if r.registered != r.Topics.Changes() {
		r.T.Errorf("the name servers know change %d of %d", r.registered, r.Topics.Changes())
	}
}
