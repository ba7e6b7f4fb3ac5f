package store

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net/netip"
	"path/filepath"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/retention"
	"github.com/gantrymq/gantry/internal/storage/timer"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/message"
)

// FlushMode says when Put returns relative to durability. Its zero value chooses
// no mode, and so leaves the default.
type FlushMode int

// The flush modes (RocketMQ: flushDiskType).
const (
	// FlushSync: Put returns when the message is on stable storage. Concurrent puts
	// share one sync, and so do the messages of a batch.
	FlushSync FlushMode = iota + 1
	// FlushAsync: Put returns when the message is in the page cache; it is on
	// stable storage within FlushThoroughInterval, or after Store.Sync. Until then
	// it survives the end of the process, not of the machine.
	FlushAsync
)

// DamagePolicy says what opening does about records that are valid but lie
// behind corruption in the commit log.
type DamagePolicy int

// The corruption policies.
const (
	// RefuseDamage: Open fails with a CorruptError and changes nothing.
	RefuseDamage DamagePolicy = iota
	// QuarantineDamage: everything behind the corruption is copied into
	// quarantine/ below the store, the log ends at the corruption, and Recovery
	// says so. Nothing is deleted without a copy.
	QuarantineDamage
)

// Options configure a store. The zero value is ready to use: zero fields have
// the defaults named here, which are RocketMQ's own unless they say otherwise.
// The fields that [Tuning] repeats can change while the store is open.
type Options struct {
	// --- Files and directories ---

	// CommitLogFileSize is the size of each commit log file in bytes. 0 means
	// that of the existing files. A new store then gets 1 GiB, or 64 MiB on a
	// volume below 16 GiB; in that case ConsumeQueueFileSize and IndexEntries
	// default to a tenth. RocketMQ: mappedFileSizeCommitLog. It must match an
	// existing store.
	CommitLogFileSize int64
	// ConsumeQueueFileSize likewise; it is rounded up to a multiple of 20
	// bytes. 0 means that of the existing files, 6 000 000 for a new store.
	ConsumeQueueFileSize int64
	// BatchConsumeQueueFileSize and ConsumeQueueExtFileSize are those of new
	// batch queues and queue extensions; 0 means 13 800 000 and 48 MiB.
	BatchConsumeQueueFileSize, ConsumeQueueExtFileSize int64
	// IndexSlots and IndexEntries are the geometry of new index files: 0 means
	// that of the newest existing file, 5 000 000 and 20 000 000 in a new
	// store. Existing files keep theirs. RocketMQ: maxHashSlotNum, maxIndexNum.
	IndexSlots, IndexEntries int32

	// CommitLogDirs are the directories of the commit log, for stores that
	// spread it; empty means commitlog below the store. RocketMQ:
	// storePathCommitLog. ReadOnlyCommitLogDirs are read but not written.
	CommitLogDirs, ReadOnlyCommitLogDirs []string

	// --- Durability ---

	// Flush says when Put returns; 0 means FlushSync, although RocketMQ does not sync by default.
	Flush FlushMode
	// FlushInterval and FlushThoroughInterval are the pauses between flushes
	// of FlushLeastPages dirty pages of 4 KiB, and of everything. 0 means
	// 500 ms, 10 s and 4.
	FlushInterval, FlushThoroughInterval time.Duration
	FlushLeastPages                      int
	// SyncFlushTimeout bounds the wait of a put under FlushSync; 0 means 5 s.
	SyncFlushTimeout time.Duration
	// CheckpointInterval is the pause between checkpoints that cover queues
	// and index too; 0 means 10 s. It bounds what opening after a crash reads.
	// With thousands of changed light queues the pause is up to 30 times as long.
	CheckpointInterval time.Duration
	// ReadUnflushed lets consumers see messages under FlushSync before they
	// are on stable storage. RocketMQ: readUnCommitted.
	ReadUnflushed bool

	// --- Memory and I/O ---

	// WriteWithoutMmap writes the log by positional writes; mappings are not
	// used at all. RocketMQ: writeWithoutMmap.
	WriteWithoutMmap bool
	// TransientStorePool appends into TransientStorePoolSize buffers of
	// CommitLogFileSize (0 means 5) that a committer writes to the files every
	// CommitInterval (0 means 200 ms). What is not committed is lost even when
	// only the process ends. RocketMQ: transientStorePoolEnable.
	TransientStorePool     bool
	TransientStorePoolSize int
	CommitInterval         time.Duration
	// WarmUpFiles touches every page of a new log file ahead of use;
	// LockMemory locks it. RocketMQ: warmMapedFileEnable.
	WarmUpFiles, LockMemory bool
	// RandomAccess turns off reading ahead in the log. RocketMQ:
	// dataReadAheadEnable=false.
	RandomAccess bool
	// MaxOpenQueueFiles bounds the file handles for consume queues; 0 means
	// 256. They get at most a sixteenth of the process's limit.
	MaxOpenQueueFiles int
	// AwaitDescriptors makes the look-ups of one message or queue wait while the process lacks
	// descriptors, instead of failing: QueueRange, PhysicalOffsetOf, StoreTimeAt, RecordAt and
	// MessageAt. It is for callers that would take an error to mean that the message is gone.
	AwaitDescriptors bool
	// AwaitRebuild makes a read fail at a corrupt unit of a consume queue, instead of skipping its
	// message. The next Open rebuilds that queue from the log, unless the error names a command.
	AwaitRebuild bool

	// --- Messages ---

	// MaxMessageSize is the largest body of a new message in bytes; 0 means
	// 4 MiB.
	MaxMessageSize int
	// BusyTimeout rejects puts with ErrBusy while one append has held the lock
	// for longer; 0 means 1 s. RocketMQ: osPageCacheBusyTimeOutMills.
	BusyTimeout time.Duration
	// NoPropertyCRC stores records without the CRC of the whole record, so that only
	// their bodies have a checksum. That CRC is a record's last property, __CRC32#,
	// and takes up to 21 bytes of the limit of properties. RocketMQ:
	// enabledAppendPropCRC=false.
	NoPropertyCRC bool
	// VerifyPropertyCRC makes Open fail at a record without that CRC. Records that
	// have it are verified in any case. RocketMQ: forceVerifyPropCRC.
	VerifyPropertyCRC bool
	// LongTopics gives every topic the 255 bytes of retry topics instead of
	// 127. Brokers reject such messages, but there are stores that hold some:
	// it is for copying those.
	LongTopics bool
	// SkipCRC makes recovery and reading trust records. RocketMQ:
	// checkCRCOnRecover=false.
	SkipCRC bool
	// StoreHost is the address that records and message ids carry when the
	// message has none; the zero value means 127.0.0.1:10911.
	StoreHost netip.AddrPort

	// --- Index and queues ---

	// NoIndex stores messages without indexing keys. RocketMQ:
	// messageIndexEnable=false. NoTagIndex leaves out the tags, which RocketMQ
	// indexes from 5.4.0 on.
	NoIndex, NoTagIndex bool
	// IndexLocation is the zone of index file names; nil means time.Local.
	IndexLocation *time.Location
	// QueueExt writes consume queue extensions. RocketMQ:
	// enableConsumeQueueExt.
	QueueExt bool
	// LightQueues dispatches a message to the %LMQ% queues that its
	// INNER_MULTI_DISPATCH property names. RocketMQ: enableLmq and
	// enableMultiDispatch.
	LightQueues bool
	// IsBatchTopic says which topics have batch consume queues, besides those
	// with such a queue on disk already and those that config/topics.json
	// marks with queue.type=BatchCQ. nil means no others.
	IsBatchTopic func(topic string) bool

	// --- Delayed messages ---

	// DelayLevels are the delays of the DELAY property; empty means RocketMQ's
	// eighteen. NoDelay stores messages with a delay level as they are: the
	// caller rewrites them itself, or wants them raw. NoDelivery leaves delayed
	// messages where they wait: another process will deliver them.
	DelayLevels         string
	NoDelay, NoDelivery bool
	// DropDelayLevel delivers delayed messages without DELAY, REAL_TOPIC and REAL_QID, so
	// that one which is forwarded with its properties does not wait again. RocketMQ keeps them.
	DropDelayLevel bool
	// DeliveryQueue returns the queue that gets a delayed message or a timer, whose own queue may have
	// lost its readers meanwhile. After an error the delivery is repeated. nil means its own queue.
	DeliveryQueue func(ctx context.Context, topic string, queueID int32) (int32, error)
	// Follower opens the store as after Replication.Follow.
	Follower bool
	// RestoreFrom is Replication.RestoreFrom, but applies to corruption that Open finds too.
	RestoreFrom func(context.Context) []RecordSource

	// Timers makes the store accept and deliver messages for any time (see Put), also
	// those that a Java broker has left. Their files appear with the first one.
	// NoDelay and NoDelivery apply to timers too.
	Timers bool
	// TimerMaxDelay is how far ahead a timer may be; 0 means 72 h. TimerSlotLimit
	// rejects timers for a slot that has about so many; 0 means no limit. RocketMQ:
	// timerMaxDelaySec, timerCongestNumEachSlot.
	TimerMaxDelay  time.Duration
	TimerSlotLimit int
	// TimerPrecision is the length of a slot in the files: 100, 200, 500 ms or 1 s,
	// rounded down; 0 means 1 s. Delivery is by the ms whatever it is. A timer that
	// is TimerRollSlots ahead is copied on the way, so that old log files can go; 0
	// means 172 800, and a value outside 2 to 604 740 means the latter. RocketMQ:
	// timerPrecisionMs, timerRollWindowSlot.
	TimerPrecision time.Duration
	TimerRollSlots int
	// TimerLogFileSize is the size of each file of the timer log. 0 means that of the
	// existing files, else 100 MiB. RocketMQ: mappedFileSizeTimerLog.
	TimerLogFileSize int64

	// --- Retention ---

	// Reserved is how long records are kept, whether or not anybody has read them.
	// 0 and a negative value mean for ever. In the options of a broker, 0 means 72 h.
	// RocketMQ: fileReservedTime.
	Reserved time.Duration
	// DeleteWhen lists the hours of the day (local time) in which files go for
	// their age, "04" or "04;16". Empty means "04". RocketMQ: deleteWhen.
	DeleteWhen string
	// CleanInterval is the pause between looks at age and disk; 0 means 10 s,
	// negative: only when Clean is called. Unless it is negative, the store also
	// looks whenever the log has grown by half a percent of the disk.
	CleanInterval time.Duration
	// DeleteBatch bounds the log files removed in one pass; 0 means 10.
	DeleteBatch int
	// DiskMaxUsedPercent, DiskCleanForciblyPercent and DiskWarningPercent are
	// the disk use above which expired files go at any hour, Limits or CleanForcibly
	// may let younger files go, and puts are rejected; 0 means 75, 85 and 90.
	DiskMaxUsedPercent, DiskCleanForciblyPercent, DiskWarningPercent float64
	// CleanForcibly removes the oldest files above DiskCleanForciblyPercent, whatever
	// their age and whoever needs them. KeepUnexpired never removes a file before its
	// age, not even by Limits. They exclude each other. RocketMQ:
	// cleanFileForciblyEnable=true and false.
	CleanForcibly, KeepUnexpired bool
	// KeepBytes is how much of the log stays when files go before their age.
	KeepBytes int64
	// KeepFrom returns the position of the oldest record that is still needed.
	// Its file and later ones are removed only by CleanForcibly. nil keeps none.
	KeepFrom func() message.PhysicalOffset
	// Limits, when not nil, is KeepFrom for a program that knows what was consumed, and
	// gives up more when the disk is short of space. It is asked at most once in a pass.
	Limits func() Limits
	// SpareFrom, when not nil, is asked once before forced cleaning removes a file. The file of the
	// position that it returns and later ones stay even then. It may put messages.
	SpareFrom func() message.PhysicalOffset
	// IsReplicated, when not nil, reports whether no failover cuts the log before a position. A file
	// whose pending timers were copied to the end of the log is not removed for its age until then.
	IsReplicated func(end message.PhysicalOffset) bool
	// KeepQueueEnds, when not nil, is asked after log files have expired. If it reports true, the
	// store saves the ends of the queues that have no message left, as a follower does. Their
	// offsets then continue even after the consume queues are lost and rebuilt.
	KeepQueueEnds func() bool

	// --- Scrubbing ---

	// ScrubRate lets the store verify what it holds in the background, before
	// a consumer meets corruption: so many bytes a second, see Store.Scrub. 0 means
	// not at all, because reading a store through costs page cache and disk
	// time that only its operator can judge. At 4 MiB/s a terabyte takes three
	// days. ScrubInterval is the pause from the end of one pass to the next; 0
	// means a day.
	ScrubRate     int64
	ScrubInterval time.Duration

	// --- Opening ---

	// Damage says what to do about valid records behind corruption.
	Damage DamagePolicy
	// AllowEmptyLog opens a store whose queues exist while its log is empty
	// (see ErrQueuesWithoutLog) and removes the queues.
	AllowEmptyLog bool
	// ReadOnly opens without changing anything in the directory: what recovery
	// would write stays in memory, or in a temporary file when it is large. Puts
	// are rejected. Open fails with ErrLocked when another process holds the
	// store. Corruption in the middle of the log is a warning, and the intact
	// records behind it are shown.
	ReadOnly bool
	// Live, with ReadOnly, reads beside the process that holds the store: what
	// was there at the moment of opening.
	Live bool
	// NoCreate fails with fs.ErrNotExist when there is no store in dir.
	NoCreate bool

	// --- Environment ---

	Now      func() int64   // ms since 1970; nil: the system clock
	FS       vfs.FS         // nil: the operating system; set by tests of this module only
	Logger   *slog.Logger   // nil: discard
	Events   Events         // zero: nothing is reported
	Progress func(Progress) // called about every second of a long opening; nil: nothing
}

// Progress is how far opening a store has come.
type Progress struct {
	Step        string // "checking the commit log", "opening consume queues", "replaying"
	Done, Total int64
	Unit        string // of Done and Total: "bytes" or "queues"
}

func setDefault[T comparable](p *T, v T) {
	var zero T
	if *p == zero {
		*p = v
	}
}

// withDefaults returns a copy of o, which may be nil, with zero fields set.
func (o *Options) withDefaults(dir string) Options {
	var d Options
	if o != nil {
		d = *o
	}
	if len(d.CommitLogDirs) == 0 {
		d.CommitLogDirs = []string{filepath.Join(dir, "commitlog")}
	}
	setDefault(&d.Flush, FlushSync)
	setDefault(&d.FlushInterval, 500*time.Millisecond)
	setDefault(&d.FlushThoroughInterval, 10*time.Second)
	setDefault(&d.FlushLeastPages, 4)
	setDefault(&d.SyncFlushTimeout, 5*time.Second)
	setDefault(&d.CheckpointInterval, 10*time.Second)
	setDefault(&d.TransientStorePoolSize, 5)
	setDefault(&d.CommitInterval, 200*time.Millisecond)
	setDefault(&d.MaxMessageSize, message.DefaultMaxMessageSize)
	setDefault(&d.BusyTimeout, time.Second)
	setDefault(&d.IndexLocation, time.Local)
	setDefault(&d.DelayLevels, message.DefaultDelayLevels)
	setDefault(&d.TimerMaxDelay, 72*time.Hour)
	setDefault(&d.TimerSlotLimit, math.MaxInt32)
	d.TimerPrecision, d.TimerRollSlots = timer.Precision(d.TimerPrecision), timer.RollSlots(d.TimerRollSlots)
	setDefault(&d.Reserved, -1)
	setDefault(&d.DeleteWhen, "04")
	setDefault(&d.CleanInterval, 10*time.Second)
	setDefault(&d.DeleteBatch, 10)
	setDefault(&d.ScrubInterval, 24*time.Hour)
	setDefault(&d.DiskMaxUsedPercent, 75)
	setDefault(&d.DiskCleanForciblyPercent, 85)
	setDefault(&d.DiskWarningPercent, 90)
	setDefault(&d.StoreHost, netip.MustParseAddrPort("127.0.0.1:10911"))
	setDefault(&d.MaxOpenQueueFiles, 256)
	if d.Now == nil {
		d.Now = base.NewClock()
	}
	if d.FS == nil {
		d.FS = vfs.OS()
	}
	d.Logger = base.LoggerOrDiscard(d.Logger)
	if d.Progress == nil {
		d.Progress = func(Progress) {}
	}
	return d
}

// Validate names every contradiction in o at once, before the disk is touched.
// Open calls it.
func (o *Options) Validate() error {
	d := o.withDefaults("")
	var errs []error
	bad := func(format string, args ...any) { errs = append(errs, fmt.Errorf(format, args...)) }
	positive := func(name string, v int64) {
		if v < 0 {
			bad("%s is %d; it must not be negative", name, v)
		}
	}
	positive("CommitLogFileSize", d.CommitLogFileSize)
	positive("ConsumeQueueFileSize", d.ConsumeQueueFileSize)
	positive("BatchConsumeQueueFileSize", d.BatchConsumeQueueFileSize)
	positive("ConsumeQueueExtFileSize", d.ConsumeQueueExtFileSize)
	positive("IndexSlots", int64(d.IndexSlots))
	positive("MaxMessageSize", int64(d.MaxMessageSize))
	positive("KeepBytes", d.KeepBytes)
	positive("TimerSlotLimit", int64(d.TimerSlotLimit))
	positive("ScrubRate", d.ScrubRate)
	positive("FlushLeastPages", int64(d.FlushLeastPages))
	positive("TransientStorePoolSize", int64(d.TransientStorePoolSize))
	positive("DeleteBatch", int64(d.DeleteBatch))
	positive("MaxOpenQueueFiles", int64(d.MaxOpenQueueFiles))
	for _, p := range []struct {
		name string
		v    time.Duration
	}{
		{"FlushInterval", d.FlushInterval}, {"FlushThoroughInterval", d.FlushThoroughInterval},
		{"SyncFlushTimeout", d.SyncFlushTimeout}, {"CheckpointInterval", d.CheckpointInterval},
		{"CommitInterval", d.CommitInterval}, {"BusyTimeout", d.BusyTimeout},
		{"ScrubInterval", d.ScrubInterval}, {"TimerMaxDelay", d.TimerMaxDelay},
	} {
		if p.v < 0 {
			bad("%s is %v; it must not be negative", p.name, p.v)
		}
	}
	if d.Flush != FlushSync && d.Flush != FlushAsync {
		bad("Flush is %d; it must be FlushSync or FlushAsync", d.Flush)
	}
	if d.IndexEntries != 0 && d.IndexEntries < 2 {
		bad("IndexEntries is %d; a file needs at least 2, entry 0 is never used", d.IndexEntries)
	}
	if s := d.CommitLogFileSize; s != 0 && s < message.MinRecordSize+8 {
		bad("CommitLogFileSize is %d; not even one record fits", s)
	}
	if s := d.TimerLogFileSize; s != 0 && s < timer.MinLogFileSize {
		bad("TimerLogFileSize is %d; not even one unit fits", s)
	}
	if d.CleanForcibly && d.KeepUnexpired {
		bad("CleanForcibly and KeepUnexpired exclude each other")
	}
	if d.TransientStorePool && d.WriteWithoutMmap {
		bad("TransientStorePool and WriteWithoutMmap exclude each other")
	}
	if _, err := message.ParseDelayLevels(d.DelayLevels); err != nil {
		bad("DelayLevels: %w", err)
	}
	if _, err := retention.ParseHours(d.DeleteWhen); err != nil {
		bad("DeleteWhen: %w", err)
	}
	for _, p := range []struct {
		name string
		v    float64
	}{{"DiskMaxUsedPercent", d.DiskMaxUsedPercent}, {"DiskCleanForciblyPercent", d.DiskCleanForciblyPercent}, {"DiskWarningPercent", d.DiskWarningPercent}} {
		if p.v < 0 || p.v > 100 {
			bad("%s is %g; it must be between 0 and 100", p.name, p.v)
		}
	}
	if d.Live && !d.ReadOnly {
		bad("Live needs ReadOnly")
	}
	return errors.Join(errs...)
}
