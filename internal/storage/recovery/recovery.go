// Package recovery brings the commit log, the consume queues and the index of a store into agreement
// when it is opened (RocketMQ: DefaultMessageStore.recover). The log is authoritative. Recovery has
// three phases, each in the file of its name:
//
//  1. [Inspect] only reads. It finds where the log ends and where replay begins, and returns a [Plan].
//     A store that it rejects has not changed by a byte. The later phases do not change where replay begins.
//  2. [Plan.Repair] creates the abort file, and then removes what must not stay: the log's torn tail,
//     and the units, queues and index entries that the log does not confirm.
//  3. [Plan.Replay] gives each record from the starting point on its unit and its index entries.
//
// As in RocketMQ, the abort file tells normal recovery, after a clean stop, from abnormal recovery, after
// a crash or a kill. Both run all three phases. normal.go and abnormal.go have what differs: the other
// files ask their functions, or follow what they have planned.
//
// A crash in any phase is recovered like any other. docs/internals/crash-safety.md, section 5, argues
// from the order of the steps.
package recovery

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/gantrymq/gantry/internal/storage/checkpoint"
	"github.com/gantrymq/gantry/internal/storage/commitlog"
	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/internal/storage/derive"
	"github.com/gantrymq/gantry/internal/storage/dispatch"
	"github.com/gantrymq/gantry/internal/storage/indexfile"
	"github.com/gantrymq/gantry/internal/storage/removals"
	"github.com/gantrymq/gantry/internal/storage/takeover"
	"github.com/gantrymq/gantry/internal/storage/topics"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/message"
)

// Env is what recovery gets from the store.
type Env struct {
	FS         vfs.FS
	Dir        string
	Log        *commitlog.Log // opened, but its end is not set yet
	Checkpoint *checkpoint.File
	// Lock is that of the directory. It is nil if FS is an overlay: for a read-only store, and in a dry run.
	Lock   vfs.Lock
	Logger *slog.Logger

	CheckpointPath           string
	LogDirs, ReadOnlyLogDirs []string
	// EmptyLogFiles were found at the end of the log. A crash leaves them when the name has reached
	// the disk and the length has not.
	EmptyLogFiles []string

	// These are described in store.Options.
	ReadOnly, AllowEmptyLog, QuarantineDamage, NoIndex bool
	// IsBesideWriter says that another process may append to the log meanwhile.
	IsBesideWriter bool
	Check          message.CheckOptions // what a record must pass

	// Dispatch is what replay works with. Recovery fills in Queues and Index.
	Dispatch dispatch.Env
	// OpenQueues opens the consume queues without the units of the records from discardFrom on.
	OpenQueues func(ctx context.Context, discardFrom message.PhysicalOffset) (*derive.Queues, []consumequeue.Report, error)
	// NewTopics is called once, with the queues that stay open. Inspect loads the table of removals into its result.
	NewTopics func(*derive.Queues) *topics.Topics
	// PrepareIndex reads the index of a log that ends at end. It returns the position from which records
	// have to be indexed again. CutUnusedIndex shortens the files of an index that is switched off.
	// For both, trusted is nil if no checkpoint vouches for any entry.
	PrepareIndex   func(ctx context.Context, trusted *checkpoint.Ext, end message.PhysicalOffset) (*indexfile.Plan, message.PhysicalOffset, error)
	CutUnusedIndex func(ctx context.Context, trusted *checkpoint.Ext, end message.PhysicalOffset) error

	// Report is filled in as recovery goes. Warn logs a finding, and adds it to Report.Warnings.
	Report   *Report
	Warn     func(format string, args ...any)
	Progress func(step string, doneBytes, totalBytes int64)
}

// Report is what recovery has found and done. store.Recovery describes the fields.
type Report struct {
	CleanStop     bool
	ForeignWriter bool
	MinOffset     message.PhysicalOffset
	EndOffset     message.PhysicalOffset
	ScannedFrom   message.PhysicalOffset
	Replayed      int64
	Truncated     int64
	TailReason    string
	Quarantined   []string
	Repaired      []string
	Warnings      []string
	Lost          int64
}

// A Plan is what Inspect has found, and what Repair and Replay are to do about it.
type Plan struct {
	// Queues were opened by Inspect, and Index by Repair, unless it is switched off. The caller closes them.
	Queues *derive.Queues
	Index  *indexfile.Index
	// Topics has the removals that Inspect has read. The caller's Env.Dispatch may need it during Replay.
	Topics *topics.Topics
	// NeedsDryRun says that a file may stand where Repair or Replay needs a directory, or the reverse. The
	// caller then tries a recovery on an overlay first, so that a failure leaves the directory as it was.
	NeedsDryRun bool
	// KeepsAbort says that Repair could not note the end after a crash. The abort file is then the only
	// sign of that crash, and has to outlast a clean stop.
	KeepsAbort bool

	env Env

	// isAbnormal says that the abort file was there, so the last stop was not clean. Only abnormal.go reads it.
	isAbnormal bool

	// What the checkpoint says.
	checkpoint checkpointState
	trusted    *checkpoint.Ext        // set exactly if the state is checkpointFits
	flushedTo  message.PhysicalOffset // the log before it was on stable storage; -1 with checkpointAbsent

	// Where the steps begin.
	checkFrom   message.PhysicalOffset // records from here on are checked
	discardFrom message.PhysicalOffset // queue units of records from here on are discarded
	replayFrom  message.PhysicalOffset // records from here on are compared with queues and index
	indexFrom   message.PhysicalOffset // the index lacks the records from here on

	// What Inspect has found.
	tail           commitlog.Tail
	index          *indexfile.Plan // nil with NoIndex
	queuesDiffer   bool            // from what the trusted checkpoint says of them
	hasMisfitFiles bool            // a queue file has another length than the others
	hasStrayNames  bool            // the queue directories hold names that belong to no queue

	// What the check of the log has collected on its way. At most one is set; see findTail.
	notes *dispatch.Notes
	tally *dispatch.Tally
	lite  *lastLiteRecords

	// These are set after the clean stop of a Java broker; see deleted.go.
	javaDir       *takeover.Dir
	javaRecords   *takeover.Records
	deletedByJava removals.Table

	// The steps that Repair and Replay take only if they are planned.
	quarantinesTail  bool                  // copy what follows the log's end before it is zeroed
	rewritesLog      bool                  // write the log after flushedTo again
	removesAllQueues bool                  // the operator has given up the queues of an empty log
	trimsQueues      bool                  // zero what follows the end of each queue
	mixedQueues      []*consumequeue.Queue // empty these, which have units of another topic
	finishesRemovals bool                  // delete the queues that an interrupted removal has left
	savesRemovals    bool                  // write the file of removed topics again
	syncsAllQueues   bool                  // the next checkpoint syncs every queue file
}

// ErrQueuesWithoutLog rejects a store that has consume queues with messages but no commit log.
var ErrQueuesWithoutLog = errors.New("consume queues exist but the commit log is empty")

// A LogError says that Inspect has rejected the store for what it has met in a part of the log. Another
// replica may have those records.
type LogError struct {
	From message.PhysicalOffset // a record begins here
	To   message.PhysicalOffset // -1: the end of the log is not known
	Err  error
}

func (e *LogError) Error() string { return e.Err.Error() }
func (e *LogError) Unwrap() error { return e.Err }

// repaired adds a sentence to the report.
func (p *Plan) repaired(format string, args ...any) {
	p.env.Report.Repaired = append(p.env.Report.Repaired, fmt.Sprintf(format, args...))
}

// progress returns a callback that reports the bytes of a step.
func (p *Plan) progress(step string) func(done, total int64) {
	return func(done, total int64) { p.env.Progress(step, done, total) }
}
