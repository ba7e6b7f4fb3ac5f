package filewatch

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/commitlog"
	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/internal/storage/derive"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/message"
)

const (
	// queuesPerCheck bounds the cost of a slow check. A read that misses a file does not wait for its queue's turn.
	queuesPerCheck = 256
	// refillRecords is how many records a rebuild reads before it lets a checkpoint or a cut of the log in.
	refillRecords = 4096
)

// checkQueues looks at the next queues. If one is incomplete, it has all of those rebuilt in the background.
func (w *Watcher) checkQueues(ctx context.Context, isSlow bool) {
	if w.isRebuilding.Load() {
		return
	}
	queues := w.env.Queues
	simple, batch := queues.Simple.TakeSuspicion(), queues.Batch.TakeSuspicion()
	isSuspect := simple || batch
	if isSlow {
		if len(w.unchecked) == 0 {
			w.unchecked = slices.Collect(queues.All())
		}
		n := min(len(w.unchecked), queuesPerCheck)
		isSuspect = isSuspect || slices.ContainsFunc(w.unchecked[:n], (*consumequeue.Queue).CheckFiles)
		w.unchecked = w.unchecked[n:]
	}
	if !isSuspect {
		return
	}
	w.isRebuilding.Store(true)
	w.rebuilding.Go(func() {
		defer w.isRebuilding.Store(false)
		// A command that is still removing files would make the rebuild fail, and may be removing the whole store.
		for isFirst := true; base.Sleep(ctx, Interval) && !w.HasStopped() && !w.env.HasFailed(); isFirst = false {
			err := w.rebuildQueues(ctx, isFirst)
			if err == nil {
				return
			}
			w.noteFailure("consume queues", err)
			base.Sleep(ctx, slowEvery*Interval)
		}
	})
}

// rebuildQueues completes the incomplete queues from the commit log. Other queues, and sends, continue meanwhile.
func (w *Watcher) rebuildQueues(ctx context.Context, reports bool) error {
	incomplete := make(map[base.Queue]*consumequeue.Queue)
	var dirs []string
	for q := range w.env.Queues.All() {
		if !q.CheckFiles() {
			continue
		}
		dir := q.String()
		if files := q.Files(); len(files) > 0 {
			dir = filepath.Dir(files[0])
		}
		if q.Kind() == consumequeue.Batch {
			w.noteFailure("checkpoint", w.env.Checkpoint(ctx))
			w.stop(dir, "files of the batch consume queue "+dir+" were removed or truncated", "restart the broker, which rebuilds them from the commit log")
			return nil
		}
		incomplete[base.Queue{Topic: q.Topic(), ID: q.ID()}], dirs = q, append(dirs, dir)
	}
	if len(dirs) == 0 {
		return nil
	}
	const problem = "consume queue files were removed, truncated or corrupt, and are rebuilt from the commit log; their consumers wait meanwhile"
	if reports {
		w.report(Repaired, "queues", dirs, problem, "if nobody has touched the files, check the disk; otherwise "+noAction)
	} else {
		w.note(Repaired, "queues", dirs, 0, problem, "the rebuild has failed and is repeated; the broker's log says why")
	}

	// The new files have holes at first. A crash must find a checkpoint that does not vouch for them. One
	// can fail for a directory that is missing; the fingerprint then differs for lack of its queue.
	_ = w.env.Checkpoint(ctx)
	var end message.PhysicalOffset
	for _, q := range incomplete {
		if err := q.RecreateFiles(); err != nil {
			return err
		}
		end = max(end, q.MaxPhysical())
	}
	if err := w.env.Checkpoint(ctx); err != nil {
		return err
	}
	if err := w.refill(ctx, incomplete, end); err != nil {
		return err
	}
	var empty int64
	for _, q := range incomplete {
		n, err := q.EndRefill()
		if err != nil {
			return err
		}
		empty += n
	}
	w.env.Logger.Info("consume queues were rebuilt", "queues", len(incomplete), "offsetsWithoutMessage", empty)
	return w.env.Checkpoint(ctx)
}

var errPortionDone = errors.New("enough records for one portion")

// refill offers the queues the units of all records before end that can be read.
func (w *Watcher) refill(ctx context.Context, queues map[base.Queue]*consumequeue.Queue, end message.PhysicalOffset) error {
	log := w.env.Log
	var record *message.View
	put := func(topic string, id int32, u derive.Unit) error {
		if q := queues[base.Queue{Topic: topic, ID: id}]; q != nil {
			// The copy of a message may name the original's offset in a light queue.
			isProven := record.HasPropertyCRC() && topic == string(record.TopicBytes())
			return q.Refill(u.Base, u.Simple(), isProven)
		}
		return nil
	}
	for at := log.Min(); at < min(end, log.Confirmed()); {
		err := w.env.Steady(func() error {
			records := 0
			var refillErr, err error
			at, err = log.Scan(ctx, max(at, log.Min()), end, commitlog.ForUnits, func(v *message.View) error {
				if records++; records > refillRecords {
					return errPortionDone
				}
				record = v
				refillErr = w.env.Units(v, put)
				return refillErr
			})
			if refillErr != nil || err == nil || errors.Is(err, errPortionDone) {
				return refillErr
			}
			at, err = w.skipUnreadable(at, end, err)
			return err
		})
		if err != nil {
			return fmt.Errorf("read the commit log at %d: %w", at, err)
		}
	}
	return nil
}

// skipUnreadable returns where reading continues after an error at a position. It skips only what is
// known to be gone or corrupt.
func (w *Watcher) skipUnreadable(at, end message.PhysicalOffset, cause error) (message.PhysicalOffset, error) {
	log := w.env.Log
	size := message.PhysicalOffset(log.FileSize())
	f := log.Segments().Find(int64(at))
	if f == nil {
		return at - at%size + size, nil
	}
	length, isKnown := vfs.LengthOf(w.env.FS, f.Path())
	isCutOff := isKnown && length < f.Size() && (errors.Is(cause, fs.ErrNotExist) || errors.Is(cause, vfs.ErrFault) || errors.Is(cause, base.ErrCorrupt))
	switch {
	case isCutOff:
		return at - at%size + size, nil
	case errors.Is(cause, base.ErrCorrupt):
		next, err := log.NextRecord(at, end)
		return max(next, at+1), err
	}
	return at, cause
}
