package repair

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/commitlog"
	"github.com/gantrymq/gantry/internal/storage/derive"
	"github.com/gantrymq/gantry/internal/storage/removals"
	"github.com/gantrymq/gantry/internal/storage/takeover"
	"github.com/gantrymq/gantry/internal/storage/timer"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// Lost says what becomes of a queue offset whose message is lost.
type Lost int

const (
	// LostGap leaves a fill unit, which Gantry skips. A Java consumer skips the
	// rest of the log's first file with it.
	LostGap Lost = iota
	// LostPlaceholder leaves an empty, marked message, which Java brokers
	// deliver like any other.
	LostPlaceholder
)

// Options say what to repair.
type Options struct {
	Dir string // the store; it is only read
	Out string // the new store: must not exist, or be empty
	// Lost says what becomes of the queue offsets of lost messages.
	Lost Lost
	// Store has what cannot be read off the files; see store.Options. FS, Now,
	// IndexLocation and Progress are used, too.
	Store store.Options
	// Event is told what was found and done, in no fixed order, from one
	// goroutine at a time. It also is in NEW/quarantine/report.ndjson.
	Event func(Event)
}

// Summary is how a repair turned out.
type Summary struct {
	Messages       int64                  `json:"messages"`      // in the new log
	Units          int64                  `json:"units"`         // of its queues, those for lost messages not counted
	LostMessages   int64                  `json:"lostMessages"`  // queue offsets without a message
	Placeholders   int64                  `json:"placeholders"`  // of them, those with an empty message
	Damaged        int                    `json:"damagedRanges"` // ranges of the log
	DamagedBytes   int64                  `json:"damagedBytes"`
	TailBytes      int64                  `json:"tailBytes"`         // behind the end of the log
	BehindEnd      int64                  `json:"messagesBehindEnd"` // messages that queues have behind the end of the log
	Corrected      int64                  `json:"correctedRecords"`
	Misplaced      int64                  `json:"misplacedRecords"`
	LostProperties int64                  `json:"recordsWithLostProperties,omitempty"` // records that are kept with zeros in place of properties
	ChecksumsAdded int64                  `json:"checksumsAdded"`                      // records without a body CRC got one
	Unreadable     int                    `json:"unreadablePlaces"`                    // places
	LeftOut        int                    `json:"filesLeftOut"`                        // files
	MinOffset      message.PhysicalOffset `json:"minPhysicalOffset"`
	EndOffset      message.PhysicalOffset `json:"maxPhysicalOffset"`
}

// Kept reports whether nothing was lost.
func (s *Summary) Kept() bool {
	return s.LostMessages == 0 && s.Damaged == 0 && s.TailBytes == 0 && s.BehindEnd == 0 && s.Misplaced == 0 && s.Unreadable == 0 && s.LostProperties == 0
}

const quarantineDir = "quarantine"

// Repair makes a healthy copy of a store, which may be corrupted in any way. Every
// valid record stays where it is in the log, so that message ids, queue offsets
// and units stay true; fillers cover what lies between (see fillerTopic); queues
// and index are made anew. The source is only read, and needs no permission to
// write. It must not be in use.
func Repair(ctx context.Context, o Options) (Summary, error) {
	j, err := newJob(o.Dir, o.Store, o.Event)
	if err != nil {
		return Summary{}, err
	}
	r := &repairer{job: j, lost: o.Lost}
	err = j.makeStore(ctx, o.Out, func(ctx context.Context) error {
		return j.writeReport(func() error { return r.repair(ctx) })
	})
	return j.sum, err
}

// repairer is one run of Repair.
type repairer struct {
	*job
	*shape
	lost Lost

	fileSize int64
	files    []*logFile     // by start, without gaps
	ranges   []damagedRange // by position
	end      int64          // of the new log
	log      *commitlog.Log // the new one
	// batches are the lost messages of batch queues. They get their records
	// before the queues are made.
	batches []lostPlace
}

// maxRounds bounds how often a repair makes queues and index.
const maxRounds = 10

func (r *repairer) repair(ctx context.Context) (err error) {
	if err := r.findLog(ctx); err != nil {
		return err
	}
	if err := r.copyLog(ctx); err != nil {
		return err
	}
	if err := r.joinLog(); err != nil {
		return err
	}
	if r.log, err = r.openNewLog(r.fileSize); err != nil {
		return err
	}
	defer r.log.Close()
	if r.shape, err = r.readShape(ctx, r.log); err != nil {
		return err
	}
	defer r.reader.Close()
	java, err := takeover.Open(r.fs, r.dir)
	if err != nil {
		return err
	}
	if err := r.addJavasRemovals(ctx, java, r.shape, ""); err != nil {
		return err
	}
	for round, done := 0, false; !done; round++ {
		if round == maxRounds {
			return errors.New("the records of the log contradict each other too often")
		}
		if err := r.placeBatches(ctx, round == 0); err != nil {
			return err
		}
		if done, err = r.deriveOnce(ctx); err != nil {
			return err
		}
	}
	skip := append([]string{"commitlog", "scrub.json"}, derivedParts...)
	if r.timersLost { // the files refer to the lost records; a broker makes new ones
		skip = append(skip, timer.WheelFile, timer.LogDir, filepath.FromSlash(statefile.TimerCheckpoint.Rel()))
	}
	if err := r.copyRest(ctx, quarantineDir+"/earlier", skip); err != nil {
		return err
	}
	if err := statefile.ReplaceMismatches(r.fs, r.out.path); err != nil {
		return err
	}
	if err := r.resealRemovals(); err != nil {
		return err
	}
	if err := noteEnd(r.fs, r.dir, r.out.path, message.PhysicalOffset(r.end), r.sum.TailBytes > 0 || r.sum.BehindEnd > 0); err != nil {
		return err
	}
	if err := r.refuseHeld(); err != nil {
		return fmt.Errorf("another process opened the store while it was read: %w", err)
	}
	return nil
}

// resealRemovals ties the removed and the purged topics to the new log, in which a filler may
// have replaced the record that a seal covers, and which may end before a removal.
func (r *repairer) resealRemovals() error {
	end := message.PhysicalOffset(r.end)
	if len(r.purged) > 0 {
		purged, _ := r.purged.Until(end)
		if err := removals.SavePurged(r.fs, r.out.path, r.newLogDirs(), purged); err != nil {
			return err
		}
	}
	if len(r.removed) == 0 {
		return nil
	}
	for topic, at := range r.removed {
		r.removed[topic] = min(at, end)
	}
	return removals.Save(r.fs, r.out.path, r.newLogDirs(), r.removed)
}

// deriveOnce makes queues, index and checkpoint from the new log. done is false
// when records had to be moved to another queue or covered: the next round then
// makes everything again.
func (r *repairer) deriveOnce(ctx context.Context) (done bool, err error) {
	for _, dir := range derivedParts {
		if err := vfs.RemoveAll(r.fs, r.out.at(dir)); err != nil {
			return false, err
		}
	}
	var dropped []derive.Unit
	d := &derivation{job: r.job, shape: r.shape, log: r.log, correct: r.correct}
	d.drop = func(_ queueName, u derive.Unit) { dropped = append(dropped, u) }
	defer d.discard()
	if err := d.run(ctx, r.out.path, "making queues and index", true, !r.store.NoIndex); err != nil {
		return false, err
	}
	if int64(d.end) != r.end {
		return false, base.Corruptf(r.out.path, 0, "the new log should end at %d, but ends at %d", r.end, d.end)
	}
	corrected := r.sum.Corrected
	if err := r.reclaimStrays(d); err != nil || r.sum.Corrected > corrected {
		return false, err
	}
	if len(dropped) > 0 {
		return false, r.coverDropped(ctx, dropped)
	}
	if err := r.fillLost(ctx, d); err != nil {
		return false, err
	}
	r.sum.Messages, r.sum.Units, r.sum.MinOffset, r.sum.EndOffset = d.messages, d.units, r.log.Min(), d.end
	v, ext, err := d.finish(ctx)
	if err != nil {
		return false, err
	}
	old, _, _ := r.oldCheckpoint() // an unreadable one counts as zeros
	v.MasterFlushed = min(old.MasterFlushed, d.end)
	return true, r.saveCheckpoint(r.out.path, v, ext)
}
