package filewatch

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	"github.com/gantrymq/gantry/internal/storage/mappedfile"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/message"
)

const (
	// logFilesPerCheck is how many older log files a slow check looks at, besides the oldest.
	logFilesPerCheck = 256
	// confirmations is in how many checks in a row an older log file must be lost before readers skip it.
	// A command that removes or moves all files has then reached the newest, and nothing is skipped.
	confirmations = 4

	freeSpaceAdvice = "only a replica, the archive or a backup may still have them; to free disk space, lower fileReservedTime instead"
)

// stopFor stops the store for a log file whose messages consumers have not all been offered.
func (w *Watcher) stopFor(l mappedfile.Loss, what string) {
	path := l.File.Path()
	isLeft := func(f *mappedfile.File) bool { return f != l.File && !vfs.IsMissing(w.env.FS, f.Path()) }
	switch {
	case l.Length != vfs.Missing:
		w.stop(path, fmt.Sprintf("%s %s was truncated to %d bytes", what, path, l.Length),
			"stop the broker, put a whole copy of the file back if you have one, and start it; without one it continues after the last message that is left")
	case vfs.IsMissing(w.env.FS, path) && !slices.ContainsFunc(w.env.Log.Segments().Files(), isLeft):
		w.stop(path, fmt.Sprintf("all commit log files up to %s were removed or moved", path),
			fmt.Sprintf("stop the broker, put them back, and start it; to start without any message instead, first remove the directories consumequeue, batchconsumequeue and index in %s", w.env.Dir))
	default:
		w.stop(path, fmt.Sprintf("%s %s was removed, moved or replaced", what, path),
			"stop the broker, put the missing files back if you have them, and start it; without them it continues after the last message that is left")
	}
}

// checkAhead replaces log files that were created ahead of time, and hold no message yet.
func (w *Watcher) checkAhead() {
	if paths := w.env.Log.Segments().LostAhead(); len(paths) > 0 {
		w.report(Repaired, "next log file", paths, "a commit log file that was prepared for later messages was removed or truncated, and is created again", noAction)
		w.noteFailure("next commit log file", w.env.Log.RenewAhead())
	}
}

// olderLosses returns the lost files before the newest. It looks at all of them only if it has a reason.
func (w *Watcher) olderLosses(isSlow bool) []mappedfile.Loss {
	segments := w.env.Log.Segments()
	files := segments.Files()
	files = files[:max(len(files)-1, 0)]
	isNews := func(l mappedfile.Loss) bool {
		length, isReported := w.short[l.File]
		return !isReported || length != l.Length
	}
	if len(w.suspects) == 0 {
		if !isSlow || len(files) == 0 {
			return nil
		}
		from := w.nextLogFile % len(files)
		w.nextLogFile = min(from+logFilesPerCheck, len(files))
		if !slices.ContainsFunc(segments.Losses(slices.Concat(files[:1], files[from:w.nextLogFile])), isNews) {
			return nil
		}
	}
	return slices.DeleteFunc(segments.Losses(files), func(l mappedfile.Loss) bool { return !isNews(l) })
}

// checkOlderLog deals with lost log files other than the newest.
func (w *Watcher) checkOlderLog(ctx context.Context, isSlow bool) {
	if isSlow {
		w.remindOfShortFiles()
	}
	losses, before := w.olderLosses(isSlow), w.suspects
	w.suspects = nil
	if len(losses) == 0 {
		return
	}
	w.suspects = make(map[*mappedfile.File]int)
	for _, l := range losses {
		w.suspects[l.File] = before[l.File] + 1
	}
	losses = slices.DeleteFunc(losses, func(l mappedfile.Loss) bool { return w.suspects[l.File] < confirmations })
	// What the groups lose is counted by the queues, so those must be complete.
	if len(losses) == 0 || w.isRebuilding.Load() || w.HasStopped() {
		return
	}
	if last := losses[len(losses)-1]; message.PhysicalOffset(last.File.End()) > w.env.Dispatched() {
		w.stopFor(last, "the commit log file")
		return
	}
	if dir := w.movedDir(losses); dir != "" {
		w.stop(dir, "the commit log directory "+dir+" was removed, moved or unmounted",
			"stop the broker, put the directory back, and start it; without it consumers skip its messages")
		return
	}
	// After a crash the queues would be derived from records that are gone. A full disk may reject this.
	w.noteFailure("checkpoint", w.env.Checkpoint(ctx))

	var front, middle []*mappedfile.File
	files := w.env.Log.Segments().Files()
	for _, l := range losses {
		switch {
		case l.Length != vfs.Missing:
			w.acceptShort(l)
		case len(front) < len(files) && l.File == files[len(front)]:
			front = append(front, l.File)
		default:
			middle = append(middle, l.File)
		}
	}
	if len(middle) > 0 {
		w.report(Lost, "log gap", pathsOf(middle), "commit log files between others were removed, and consumers skip their messages", freeSpaceAdvice)
		for _, f := range middle {
			w.announceSkip(f.Start(), f.End())
			w.env.Log.Forget(f)
		}
	}
	if len(front) > 0 {
		w.report(Lost, "oldest log", pathsOf(front), "the oldest commit log files were removed, and consumers skip their messages", freeSpaceAdvice)
		w.noteFailure("files derived from the removed log files", w.env.Cleaner.ForgetFront(front))
	}
}

// movedDir returns a directory that is gone with its part of the log, or "". Where the log has several, the newest
// file need not be among the lost ones. A directory that had only the oldest files is treated as those files are.
func (w *Watcher) movedDir(losses []mappedfile.Loss) string {
	files := w.env.Log.Segments().Files()
	for i, l := range losses {
		isAmongOldest := i < len(files) && l.File == files[i]
		if dir := filepath.Dir(l.File.Path()); !isAmongOldest && vfs.IsMissing(w.env.FS, dir) {
			return dir
		}
	}
	return ""
}

func pathsOf(files []*mappedfile.File) (paths []string) {
	for _, f := range files {
		paths = append(paths, f.Path())
	}
	return paths
}

// acceptShort lets readers have what is left of a truncated file, and skip the rest.
func (w *Watcher) acceptShort(l mappedfile.Loss) {
	if _, isReported := w.short[l.File]; !isReported {
		problem, fix := describeShort(l)
		w.report(Lost, l.File.Path(), []string{l.File.Path()}, problem, fix)
		w.announceSkip(l.File.Start()+l.Length, l.File.End())
	}
	w.short[l.File] = l.Length
	l.File.AcceptLength()
}

func describeShort(l mappedfile.Loss) (problem, fix string) {
	return fmt.Sprintf("a commit log file was truncated to %d bytes; consumers skip the messages after that, and the next start would reject the file", l.Length),
		fmt.Sprintf("copy the whole file back from a replica or a backup, or accept the loss with: truncate -s %d %s", l.File.Size(), l.File.Path())
}

// remindOfShortFiles keeps the findings about truncated files current until they have their length again.
func (w *Watcher) remindOfShortFiles() {
	maps.DeleteFunc(w.short, func(f *mappedfile.File, _ int64) bool {
		losses := w.env.Log.Segments().Losses([]*mappedfile.File{f})
		if len(losses) == 0 {
			f.AcceptLength() // the next read finds the new length
			return true
		}
		if losses[0].Length != vfs.Missing {
			problem, fix := describeShort(losses[0])
			w.note(Lost, f.Path(), []string{f.Path()}, 0, problem, fix)
		}
		return false
	})
}

// announceSkip tells the broker which messages have their records in a part of the log.
func (w *Watcher) announceSkip(from, to int64) {
	var ranges []Range
	for q := range w.env.Queues.All() {
		first, err := w.env.QueueMin(q)
		r := Range{Topic: q.Topic(), QueueID: q.ID()}
		if err == nil && message.PhysicalOffset(from) > w.env.Log.Min() {
			r.From, err = q.MinFrom(message.PhysicalOffset(from))
		}
		if err == nil {
			r.To, err = q.MinFrom(message.PhysicalOffset(to))
		}
		if r.From = max(r.From, first); err == nil && r.From < r.To {
			ranges = append(ranges, r)
		}
	}
	if len(ranges) > 0 {
		w.hooks.Skipping(ranges)
	}
}
