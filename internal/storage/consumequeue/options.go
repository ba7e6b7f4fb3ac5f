package consumequeue

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"path/filepath"
	"runtime"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/message"
)

// Kind is the unit layout of a table.
type Kind uint8

// The kinds.
const (
	Simple Kind = iota // 20-byte units, slot = queue offset (RocketMQ: SimpleCQ)
	Batch              // 46-byte units, several messages in one (RocketMQ: BatchCQ)
)

// The directories of a store that hold queues.
const (
	SimpleDir = "consumequeue"
	BatchDir  = "batchconsumequeue"
	ExtDir    = "consumequeue_ext"
)

// Kinds lists all kinds.
var Kinds = [...]Kind{Simple, Batch}

// Dir is the directory of a store that holds the queues of this kind.
func (k Kind) Dir() string { return [...]string{Simple: SimpleDir, Batch: BatchDir}[k] }

// UnitSize is the length of a unit in bytes.
func (k Kind) UnitSize() int {
	if k == Batch {
		return BatchUnitSize
	}
	return UnitSize
}

// String returns the name that upstream's queue.type has.
func (k Kind) String() string {
	if k == Batch {
		return "BatchCQ"
	}
	return "SimpleCQ"
}

// The defaults of Options, which are upstream's where upstream has them.
const (
	DefaultFileSize      = 300_000 * UnitSize      // mappedFileSizeConsumeQueue
	SmallFileSize        = DefaultFileSize / 10    // in its place on a small volume
	DefaultBatchFileSize = 300_000 * BatchUnitSize // mapperFileSizeBatchConsumeQueue
	DefaultExtFileSize   = 48 << 20                // mappedFileSizeConsumeQueueExt
	DefaultMaxOpenFiles  = 256
	defaultBufferBytes   = 16 << 20
	defaultManyFiles     = 2000
	DefaultMaxGap        = 3_000_000
)

// ErrRocksDB is returned by OpenTable for a directory that holds the database
// of a broker with storeType=defaultRocksDB. Such a directory has to be converted:
// the commit log alone does not tell the ends of expired queues.
var ErrRocksDB = errors.New("consume queues are in a RocksDB database, which is not supported")

// ErrName is returned for a topic that cannot be the name of a folder.
var ErrName = errors.New("not usable as a folder name")

// GapError rejects a unit that would leave more slots empty than
// Options.MaxGap. Nothing was changed.
type GapError struct {
	Topic    string
	QueueID  int32
	From, To message.QueueOffset // the slots [From, To) would have stayed empty
}

// Error names the queue and the slots.
func (e *GapError) Error() string {
	return fmt.Sprintf("consume queue %s/%d: unit for queue offset %d would leave %d slots empty",
		e.Topic, e.QueueID, e.To, e.To-e.From)
}

// Options says where a table is and how it behaves. The zero value of a field
// means its default.
type Options struct {
	// FS holds the files; nil is the operating system.
	FS vfs.FS
	// Dir is the folder of the topics: consumequeue or batchconsumequeue.
	Dir string
	// Folders is shared by the tables of a store; nil makes one.
	Folders *TopicFolders
	// Kind is the layout of the units.
	Kind Kind
	// FileSize is the length of files in a table that has none yet, rounded up to a
	// multiple of the unit size. The length of existing files takes precedence; when
	// they differ from FileSize the Report says so. 0 is upstream's default,
	// DefaultFileSize or DefaultBatchFileSize.
	FileSize int64
	// ExtDir is the folder consumequeue_ext. Empty means that PutExt stores
	// plain tags codes and that GetExt finds nothing.
	ExtDir string
	// ExtFileSize is the length of extension files of queues that have none
	// yet. 0 is DefaultExtFileSize.
	ExtFileSize int64
	// CacheKey lets OpenTable use the CacheFile beside Dir if it was saved with this key.
	// It must be 0 after a crash, which may keep a write and lose its change time.
	CacheKey uint64
	// MaxOpenFiles bounds the open handles. 0 is DefaultMaxOpenFiles. Each
	// goroutine inside a call may hold one more.
	MaxOpenFiles int
	// bufferBytes bounds the memory of units that were put and not yet handed
	// to the operating system, over all queues. At the bound a Put writes out
	// the oldest. 0 is defaultBufferBytes. Each light queue adds lightBuffer.
	bufferBytes int64
	// MaxGap is the largest number of slots that one Put may leave empty; more
	// is a *GapError, because the queue offset in a record may be corrupted.
	// 0 is DefaultMaxGap.
	MaxGap int64
	// workers is the number of goroutines for opening, syncing and trimming.
	// 0 is twice GOMAXPROCS.
	workers int
	// manyFiles is the number of files from which a Sync first writes all and then syncs many at a
	// time, so that they share journal commits and flushes of the disk. 0 is defaultManyFiles.
	manyFiles int
	// Logger gets warnings about foreign names, sizes and gaps; nil discards.
	Logger *slog.Logger
	// OnGap receives the slots [from, to) that a Put left empty. It is called by the
	// goroutine that puts, with no lock held.
	OnGap func(topic string, id int32, from, to message.QueueOffset)
	// Progress receives the number of queues that OpenTable has opened, and the
	// total. It is called now and then, never by two goroutines at once.
	Progress func(done, total int)
}

// withDefaults fills in defaults and reports contradictions.
func (o Options) withDefaults() (Options, error) {
	if o.Kind > Batch {
		return o, fmt.Errorf("consume queue kind %d is unknown", o.Kind)
	}
	if o.Dir == "" {
		return o, errors.New("consume queue directory is not set")
	}
	if o.FileSize < 0 || o.FileSize > math.MaxInt64/4 || o.ExtFileSize < 0 || o.ExtFileSize > math.MaxInt64/4 {
		return o, fmt.Errorf("consume queue file size %d or %d is out of range", o.FileSize, o.ExtFileSize)
	}
	if o.ExtDir != "" && o.Kind == Batch {
		return o, errors.New("batch consume queues have no extension")
	}
	o.Dir = filepath.Clean(o.Dir)
	if o.FS == nil {
		o.FS = vfs.OS()
	}
	if o.Folders == nil {
		o.Folders = NewTopicFolders()
	}
	if o.FileSize == 0 {
		o.FileSize = DefaultFileSize
		if o.Kind == Batch {
			o.FileSize = DefaultBatchFileSize
		}
	}
	if u := int64(o.Kind.UnitSize()); o.FileSize%u != 0 {
		o.FileSize += u - o.FileSize%u
	}
	if o.ExtFileSize == 0 {
		o.ExtFileSize = DefaultExtFileSize
	}
	if o.MaxOpenFiles <= 0 {
		o.MaxOpenFiles = DefaultMaxOpenFiles
	}
	if o.bufferBytes <= 0 {
		o.bufferBytes = defaultBufferBytes
	}
	if o.MaxGap <= 0 {
		o.MaxGap = DefaultMaxGap
	}
	if o.workers <= 0 {
		o.workers = 2 * runtime.GOMAXPROCS(0)
	}
	o.manyFiles = cmp.Or(o.manyFiles, defaultManyFiles)
	o.Logger = base.LoggerOrDiscard(o.Logger)
	return o, nil
}

// manyWorkers is the number of requests that keeps a network disk busy.
const manyWorkers = 64

// workersFor returns the number of goroutines for work that waits for the disk once for each file.
func (o *Options) workersFor(files int) int {
	if files >= o.manyFiles {
		return max(o.workers, manyWorkers)
	}
	return o.workers
}

// readersFor returns the number of goroutines for reading a few places of each of n queues or
// folders. After a restart of the machine, or under a memory limit, each read waits for the disk.
// A reader holds a file, so a low MaxOpenFiles allows fewer.
func (o *Options) readersFor(n int) int {
	const queuesPerReader = 8
	return max(o.workers, min(n/queuesPerReader, o.MaxOpenFiles/4, manyWorkers))
}

// Report says what OpenTable found. Paths are as they were opened.
type Report struct {
	FileSize       int64    // of the table's files
	ConfiguredSize int64    // Options.FileSize where it differs from FileSize, else 0
	Queues         int      // queues with at least one file
	Files          int      // their files
	Foreign        []string // names that are not part of a queue; ignored
	Gaps           []string // files that are missing between two others
	Short          []string // last files below FileSize; they grow when written
	Long           []string // last files above FileSize with zeros there
}

// RemovedFile is a file that retention removed.
type RemovedFile struct {
	Path    string
	Topic   string
	QueueID int32
	// First is the queue offset of the file's first slot; in a batch queue the
	// number of that slot, of an extension's file the queue's new minimum.
	First message.QueueOffset
	Size  int64 // bytes
}

// errRemoved is returned by a queue that RemoveTopic has removed.
var errRemoved = fmt.Errorf("consume queue was removed: %w", base.ErrNotFound)
