package lifetime

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// Env holds what a Keeper gets from the broker. Every field must be set.
type Env struct {
	Store   *store.Store
	Topics  *metadata.Topics
	Groups  *metadata.Groups
	Offsets *metadata.Offsets
	Now     func() int64 // ms since 1970
	Log     *slog.Logger
	// BrokerName is for the commands in errors.
	BrokerName string

	// Sources are the other components that may need the log.
	Sources []Source
	// OnArchive returns, with their times, the holds that keep the archive and none of the log.
	OnArchive Source
	// Due, unless nil, is told at a master of log files that only holds which yield WhenCopied keep. It must not block.
	Due func(from, to message.PhysicalOffset)

	// RestoredAt returns when the store was restored from a backup, in ms, or 0.
	RestoredAt func() (int64, error)

	IsMaster func() bool
	// IsCaughtUp reports whether the broker has compared its log with that of its replica group.
	IsCaughtUp func() bool
	// Replicated returns the position before which no failover loses a message of a master.
	Replicated func(context.Context) message.PhysicalOffset
	// ChangesReplicated reports whether no failover undoes the administrators' changes so far.
	ChangesReplicated func(context.Context) bool
	// Administer makes a change at the master, and waits for the slaves.
	Administer func(ctx context.Context, change func() error) error

	// KnowsInFlight reports whether the messages in flight have been recovered. A slave never knows them.
	KnowsInFlight func() bool
	// InFlight returns the holds of the messages in flight.
	InFlight Source
	// FirstInFlight returns the oldest message of a queue that a group has popped and not acknowledged.
	FirstInFlight func(group, topic string, queueID int32) (message.QueueOffset, bool)
	// IsCopied reports whether a topic is copied into the archive.
	IsCopied func(*remoting.TopicConfig) bool
	// UsesArchive reports whether any topic has an archive or needs one.
	UsesArchive func() bool
	// CheckShared returns an error if the broker has replicas that cannot reach its archive.
	CheckShared func() error
	// UncopiedFrom returns the first record of a queue that the archive may lack. It is Unknown for a topic without one.
	UncopiedFrom func(topic string, queueID int32) message.PhysicalOffset
	// HasArchive reports whether the readers of a topic get its older messages from the archive.
	HasArchive func(topic string) bool
	// Purge is store.Store.Purge, with the records that a restore needs.
	Purge func(context.Context, ...store.Purge) (messages int64, err error)
	// Expired is told of missing messages that have ended; see LeftOut.
	Expired func([]store.Expiry)
	// FirstOffset returns the first offset of a queue, which may be in the archive.
	FirstOffset func(topic string, queueID int32) message.QueueOffset
	// CountedAs returns the parent of a lite topic, message.LightPrefix for another LMQ, or the topic.
	CountedAs func(topic string) string

	// Broadcasts reports whether a group has members, and all of them broadcast.
	Broadcasts func(group string) bool
	// Subscribes reports whether a present member of a group subscribes to a topic or a lite topic.
	Subscribes func(group, topic string) bool
	// Subscribers returns, by topic, the groups whose present members subscribe to it and will keep their offsets here.
	Subscribers func() map[string][]string
	// LiteSubscribers returns the groups for which Subscribes is true in a lite topic.
	LiteSubscribers func(queue string) []string
	// IsStatic reports whether a topic is static, and one of its queues has moved.
	IsStatic func(topic string) bool
}

// A Keeper decides for one broker what stays and what may be deleted.
type Keeper struct {
	env   Env
	clock ClockWatch

	leftOut     leftOutState
	report      report
	explanation explanation
	static      staticReaders
	slaves      slaves
	// ofMaster is what KeepForMaster was last given, and nil before its first call.
	ofMaster atomic.Pointer[ofMaster]
	// retriesOfMaster is the same for KeepRetriesForMaster.
	retriesOfMaster atomic.Pointer[message.PhysicalOffset]

	warning struct {
		sync.Mutex
		at int64 // ms; see warnOfUnread
	}
}

// New returns a Keeper. It calls no func of env yet.
func New(env Env) *Keeper {
	k := &Keeper{env: env}
	k.static.readAt, k.slaves.reports = make(map[reader]time.Duration), make(map[string]slaveReport)
	k.loadLeftOut()
	return k
}

// Grounds are the facts that justify a deletion of messages. MayDelete checks that they are final. The zero value
// needs no check.
type Grounds struct {
	// Shared says that the deletion holds for all members, as one in the archive or a purge does.
	Shared bool
	// ReplacedTo, unless it is 0, says that records before this position replace the messages, as the copies of timers do.
	ReplacedTo message.PhysicalOffset
	// ByChange says that an administrator's change has ended the messages, such as deleteTopic.
	ByChange bool
	// DueAt, unless it is 0, is the time in ms at which their age ends the messages.
	DueAt int64
}

// The reasons why a deletion has to wait.
var (
	ErrNotMaster     = errors.New("only the master deletes what the replica group shares")
	ErrCatchingUp    = errors.New("this broker has not compared its log with its replica group yet")
	ErrRecovering    = errors.New("the messages in flight are not recovered yet")
	ErrNotReplicated = errors.New("a failover could still undo the cause of this deletion")
	ErrNotDue        = errors.New("the messages are not old enough by a clock that can be trusted")
)

// MayDelete returns nil if messages may be deleted now, and otherwise why they have to stay. Nothing
// brings deleted messages back, so whatever has ended them must be final first. MayDelete does not
// look at holds: Limits and KeptOffset say where a range has to end.
func (k *Keeper) MayDelete(ctx context.Context, g Grounds) error {
	switch {
	case g.Shared && !k.env.IsMaster():
		return ErrNotMaster
	case g.Shared && !k.env.IsCaughtUp():
		return ErrCatchingUp
	case g.Shared && !k.env.KnowsInFlight(): // their groups need them
		return ErrRecovering
	case g.DueAt != 0 && k.trustedNow() < g.DueAt:
		return ErrNotDue
	case g.ReplacedTo != 0 && k.Replicated(ctx) < g.ReplacedTo:
		return ErrNotReplicated
	case g.ByChange && !k.env.ChangesReplicated(ctx):
		return ErrNotReplicated
	}
	return nil
}

// Replicated returns the position before which no failover cuts the log. A slave knows only what
// its master has confirmed, which is what its store has dispatched.
func (k *Keeper) Replicated(ctx context.Context) message.PhysicalOffset {
	switch {
	case k.env.IsMaster():
		return k.env.Replicated(ctx)
	case k.env.IsCaughtUp():
		return k.env.Store.Stats().DispatchedTo
	}
	return 0
}

// trustedNow returns the time in ms by which messages expire.
func (k *Keeper) trustedNow() int64 { return k.clock.Trusted(k.env.Now(), k.env.Log) }
