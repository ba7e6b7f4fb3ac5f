// Package commitlog is the one sequence of records that all topics of a store
// share (RocketMQ: CommitLog). Its bytes are those of package message, packed
// back to back into files of equal size (package mappedfile):
//
//	+--------+--------+-----+--------+-------------------------+
//	| record | record |  …  | record | blank: rest of the file |
//	+--------+--------+-----+--------+-------------------------+
//
// A record never crosses the end of a file. When record and blank header (8
// bytes) do not fit, a blank record claims the rest and the record begins the
// next file. A position in the log, message.PhysicalOffset, counts from the
// start of the first file that ever was.
//
// # Life of a log
//
// Open finds the files and changes nothing. FindTail finds the end of the
// valid records and describes what stands behind it; the caller decides:
//
//   - Tail.Reason is nil: only zeros follow, as in a log that was stopped
//     cleanly or lost nothing.
//   - Reason is set and ValidBehind is 0: a torn tail. What was being written
//     when the machine stopped, and had not been confirmed, goes.
//   - ValidBehind is above 0: corruption in the middle. Unless all of it lies in
//     the part that was never confirmed to be on disk (PowerLoss), nothing may
//     be cut off without a copy: see Quarantine.
//
// SetEnd then cuts the log there, durably, and lets the writer in.
//
// # Positions
//
//	Min <= Flushed <= End     on stable storage up to Flushed
//	Min <= Confirmed <= End   may be read and dispatched up to Confirmed
//
// Confirmed is Flushed with FlushSync, unless ReadUnflushed is set: what could
// still vanish is not shown. Otherwise it is End or, with a transient pool,
// what has been committed to the files.
//
// # Concurrency and locks
//
// All methods may be called concurrently, except that FindTail, TruncateTo and
// Quarantine belong to the time before SetEnd. Append holds one lock, and
// under it only chooses the position and the store time, lets the caller fill
// in the record, and copies it; creating files happens ahead of need, syncing
// never under that lock. One goroutine syncs (the flusher), and with a
// transient pool a second one commits. When the disk falls behind, an append
// sleeps briefly after it has released the lock.
//
// # Alternatives that are no faster
//
// With many writers, an append pays for the cache lines that move between the cores, and not for waiting.
// So it has no other lock around the append lock, and no counter outside it.
//
//   - Spinning for the lock takes the same CPU, and makes the slowest appends far slower. Yielding shortens
//     them, but lowers the rate.
//   - One pwrite for many records costs no less than new pages through the mapping, and neither does
//     writing zeros first. Package mappedfile writes zeros ahead for another reason: to shorten the syncs
//     that appends wait for.
//   - A buffer that the flusher writes with one pwrite saves CPU under many synchronous callers, but a
//     killed process would lose the appends that did not wait or have timed out.
//   - Under a thousand synchronous callers, small pages, or pages that stay mapped during a flush, cost
//     more CPU. A flush that waits for more or fewer callers changes nothing.
//   - Syncs of 8 MiB instead of 64 MiB lower the sustained throughput. sync_file_range ahead of such a sync
//     changes neither the throughput nor the stalls.
//   - Cached records are read by page faults, and unmapped behind the reader. MADV_POPULATE_READ is no
//     faster, and a pread for each record takes twice as long. Pages that stay mapped would help only a
//     second reading, and count as resident memory.
//
// # Errors
//
// No space (base.ErrDiskFull) and a file that was not made in time
// (mappedfile.ErrCreateTimeout) leave the log as it was; the append can be
// repeated. After a failed sync the log is finished: every append and every
// wait for a flush answers with an error that wraps base.ErrReadOnly and the
// cause. Corruption is a *base.CorruptError.
package commitlog
