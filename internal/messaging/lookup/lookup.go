// Package lookup finds messages and the bounds of queues, in the log and in the archive: by key, by
// position, by queue offset and by time. It knows no consumer group, and changes nothing.
//
// All methods may be called concurrently.
package lookup

import (
	"context"
	"log/slog"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/archived"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/archivewire"
	"github.com/gantrymq/gantry/internal/storage/removals"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// MaxQueries limits the concurrent reads, and so the memory of their results. Each can take 12 MiB.
const MaxQueries = 4

// Env is what a Finder needs from its broker. Every field must be set unless it says otherwise.
type Env struct {
	Store       Store
	Replication Replication
	Queues      Queues
	Topics      *metadata.Topics
	Memory      *base.Budget // nil: reads are not bounded
	Now         func() int64 // ms since 1970
	Log         *slog.Logger

	// VerifyPositions accepts a physical offset from a client only if a consume queue points to it.
	// Access control depends on that; see Finder.namedRecord.
	VerifyPositions bool

	// CheckMaster fails unless the broker takes writes in its replica group.
	CheckMaster func() error
	// ConfirmedEnd returns the offset from which a queue must be hidden from consumers.
	ConfirmedEnd func(topic string, queueID int32) (message.QueueOffset, error)
	// CheckSearch and IsMissing are those of lifetime.Keeper, which knows what this replica has left out of the log.
	CheckSearch func(topic string, from int64) error
	IsMissing   func(at message.PhysicalOffset) bool
}

// Store has the methods of store.Store that read the log and its indexes.
type Store interface {
	Range() (first, end message.PhysicalOffset)
	EarliestTime() (int64, error)
	WaitDispatched(ctx context.Context) error
	QueueRange(topic string, queueID int32) (first, end message.QueueOffset, err error)
	PhysicalOffsetOf(topic string, queueID int32, off message.QueueOffset) (message.PhysicalOffset, error)
	QueryRecords(ctx context.Context, topic, key string, opts store.QueryOptions, fn func(rec []byte) error) error
	RecordAt(at message.PhysicalOffset) ([]byte, error)
	MessageAt(at message.PhysicalOffset) (message.Ext, error)
	SizeAt(at message.PhysicalOffset) int
	HasPurged(topic string) bool
	IsPurged(topic string, at message.PhysicalOffset) bool
}

// Replication has the methods of store.Replication that a Finder uses.
type Replication interface {
	Readable() message.PhysicalOffset
	Flush(ctx context.Context) error
	FormerEnds() (_ removals.Formers, changes uint64)
	IsErased(m *message.Ext) (bool, error)
}

// Queues has the methods of archived.Store that read queues, which may begin in the archive.
type Queues interface {
	Covers(topic string) bool
	QueueRange(topic string, queueID int32) (first, end message.QueueOffset, err error)
	AskForRange(topic string, queueID int32) (archived.Wait, error)
	AwaitRange(ctx context.Context, topic string, queueID int32) error
	Read(dst []byte, topic string, queueID int32, offset message.QueueOffset, opts store.GetOptions) ([]byte, store.GetResult, archived.Wait, error)
	Await(ctx context.Context, topic string, queueID int32, offset message.QueueOffset) error
	PhysicalOffsetOf(topic string, queueID int32, off message.QueueOffset) (message.PhysicalOffset, error)
	OffsetByTime(ctx context.Context, topic string, queueID int32, ms int64, bound store.Bound) (message.QueueOffset, error)
	StoreTimeAt(topic string, queueID int32, off message.QueueOffset) (int64, error)
	AskForTime(topic string, queueID int32, off message.QueueOffset) (int64, archived.Wait, error)
	QueryStep(ctx context.Context, topic, key string, opts store.QueryOptions, maxBytes int, from *archivewire.Cursor) ([][]byte, *archivewire.Cursor, error)
	HasOlderMessages(topic string) bool
	QueryArchive(ctx context.Context, topic, key string, opts store.QueryOptions, maxBytes int) ([]archived.Hit, error)
	ArchivedRecord(at message.PhysicalOffset, hint string) ([]byte, error)
}

// A Finder serves the look-ups of one broker.
type Finder struct {
	env     Env
	queries base.Semaphore
}

// New returns a Finder.
func New(env Env) *Finder {
	return &Finder{env: env, queries: make(base.Semaphore, MaxQueries)}
}

// dispatchWait bounds how long a query waits for the dispatcher. The wait lets a
// client find the message that it has just sent.
const dispatchWait = 500 * time.Millisecond

// AwaitDispatch waits until everything that was stored before can be read by
// queue and key, or for dispatchWait.
func (f *Finder) AwaitDispatch(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, dispatchWait)
	defer cancel()
	_ = f.env.Store.WaitDispatched(ctx) // after a timeout the query sees what has been dispatched
}
