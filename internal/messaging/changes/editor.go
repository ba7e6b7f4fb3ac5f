// Package changes creates, changes and deletes topics and consumer groups, and purges and restores topics.
// The tables themselves are in package metadata.
//
// An [Editor] makes a change with all that belongs to it, such as the queues, offsets and retry topics
// of a deleted topic. A [Publisher] lets only the master make an administrator's change, and waits
// until the slaves and the name servers know it. Other parts of the broker use it for their state too.
//
// All methods may be called concurrently.
package changes

import (
	"context"
	"log/slog"

	"github.com/gantrymq/gantry/internal/messaging/archived"
	"github.com/gantrymq/gantry/internal/messaging/membership"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/statictopic"
	"github.com/gantrymq/gantry/internal/messaging/undo"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/internal/storage/removals"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// Env is what an Editor needs from its broker. Every field must be set.
type Env struct {
	Topics   *metadata.Topics
	Groups   *metadata.Groups
	Offsets  *metadata.Offsets
	Modes    *metadata.Modes
	Static   *statictopic.Table
	Members  *membership.Members
	Settings func() *settings.Values
	Now      func() int64 // ms since 1970
	Log      *slog.Logger

	Store          Store
	NoIndex        bool // as in store.Options
	Replication    Replication
	HasLightQueues bool
	IsBatchTopic   func(topic string) bool // as in store.Options
	// AwaitDispatch waits briefly until what was stored is in its queue.
	AwaitDispatch func(context.Context)

	// QueueRange is that of lookup.Finder, which includes the archive.
	QueueRange func(topic string, queueID int32) (first, end message.QueueOffset)
	// InUse, AwaitsFirstGroup and Unconsumed are those of lifetime.Keeper.
	AwaitsFirstGroup func(topic string) bool
	InUse            func(group, topic string) bool
	Unconsumed       func(group, topic string, queueID int32) message.QueueOffset

	Archive Archive
	// IsArchiveShared says that the archive is not within the store's directory.
	IsArchiveShared bool
	// CheckArchiveIsShared fails if the broker has replicas that cannot reach its archive.
	CheckArchiveIsShared func() error
	Undo                 *undo.Keeper

	Publisher   *Publisher
	IsMaster    func() bool
	CheckMaster func() error
	// Register is that of PublisherEnv.
	Register func(ctx context.Context, change uint64)

	// GroupCreated is told of a group that a consumer has created.
	GroupCreated func(group string)
	// IsLiteGroup reports whether a group consumes lite topics, and DropLiteClients ends the subscriptions of such groups.
	IsLiteGroup     func(group string) bool
	DropLiteClients func(groups map[string]bool)
	// DropReaders forgets the subscriptions and the messages in flight of deleted groups or topics.
	DropReaders func(match func(group, topic string) bool)
	// QueuesRemoved and LightRemoved are told of topics and of LMQs whose queues are gone. They wake the held pulls.
	QueuesRemoved, LightRemoved func(names []string)
	// WatchPurge is called before an administrator's purge, and end after it, to count what groups had not read.
	WatchPurge func(topic *remoting.TopicConfig) (end func())
	// PurgeByDeath makes a purge of dead letters go by the time at which they died, also if they were copied since.
	PurgeByDeath func(store.Purge) (store.Purge, error)
	// BeginErasure erases the waiting messages, retries and dead letters of a topic that are from before a time.
	// finish does so again, and reports a failure of either. It gets the LogEnd of the topic's purge or removal.
	BeginErasure func(ctx context.Context, topic string, before int64) (finish func(logEnd message.PhysicalOffset) error)
	LogEnd       func() message.PhysicalOffset
	// CheckCopiesErasable fails if some of them would remain.
	CheckCopiesErasable func(ctx context.Context, topic string, before int64) error
}

// Store has the methods of store.Store that list and remove queues.
type Store interface {
	Queues() []store.QueueInfo
	LightQueues(prefix string) []store.QueueInfo
	QueueRange(topic string, queueID int32) (first, end message.QueueOffset, err error)
	WaitDispatched(ctx context.Context) error
	HasPurged(topic string) bool
	Purgeable(ctx context.Context, purges ...store.Purge) (messages int64, err error)
	RemoveTopics(ctx context.Context, names []string, forget func(removed []string) error) error
}

// Replication has the methods of store.Replication that remove a topic and keep the ends of its queues.
type Replication interface {
	SaveExpiredEnds(topics []string) error
	RemoveKeepingEnds(ctx context.Context, names []string, consumed map[string]bool) error
	PurgeRemoved(ctx context.Context, topics []string) error
	FormerEnds() (_ removals.Formers, changes uint64)
	ForgetFormerEnds(topics ...string) error
	ContinueTopics(ctx context.Context, isBatch map[string]bool) error
}

// Archive has the methods of archived.Store that follow a change of a topic.
type Archive interface {
	Covers(topic string) bool
	Copies(topic *remoting.TopicConfig) bool
	TopicsChanged()
	CopyBeforeDeletion(ctx context.Context, topics []string)
	CheckErasable(ctx context.Context, topic string) error
	NoteDeletion(topics []string, erase bool) error
	RemoveJavaLogs(topics []string) error
	PurgeArchive(ctx context.Context, p archived.Purge) (int64, error)
}

// An Editor changes the topics and groups of one broker.
type Editor struct {
	env     Env
	deleted deletedTopics
	claims  topicClaims
}

// New returns an Editor. The caller passes BeforeCreate to its table of topics.
func New(env Env) *Editor { return &Editor{env: env} }
