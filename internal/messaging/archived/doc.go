// Package archived lets topics outlive the commit log: those with a reserve.time above the
// broker's, and compaction topics. Their messages are copied into segments, which are objects in a
// directory or a bucket. Package archive has the format, and docs/internals/archive.md argues why
// nothing is lost.
//
// A [Store] is the broker's store as consumers see it: each queue begins in the archive and continues
// in the log. A read of messages never waits for the archive. It returns a [Wait] instead, so that a
// slow bucket holds no lock and no permit. [Store.Run] does the work in the background. All methods
// may be called concurrently.
//
// # Words
//
//   - A generation is one archive of a topic, copied from one log. A master whose log does not match
//     it begins a new generation, and reads the old ones for the offsets before that.
//   - A note is an empty object that says something about a range of offsets, such as "purged",
//     "expired", "lost" or "wanted" (see archive.Kind). A note can be taken back.
//   - A mark is an object that says where a queue begins. A mark is final.
//   - A claim is a master's random id, which it puts into the archive and into its notes and marks.
//     A claim, note or mark is foreign if the ledger does not have that id. A note without a claim
//     always counts; for a mark without one, see queue.hasForeignMark.
//   - The ledger is config/archive.json: what a broker must know without the archive, such as its
//     group's claims and the deleted topics. Slaves copy the group's part of it.
//
// # The offsets of a queue
//
//	0 ---erased--- Kept ---ended--- First ---archived--- End ---only in the log--- the queue's end
//
// These are fields of archive.State. A purge or an expiry ends messages with a note, which moves
// First: readers do not get them, but they can be brought back unless the purge was to erase
// (undo.go). A mark erases them, which moves Kept (erase.go). A copy moves End (copy.go), and the log
// is kept from there on (holds.go). The offsets before State.Began are in the old generations.
//
// An offset between First and End that neither a segment nor a note covers is a hole, and its
// readers get an error. A hole is never skipped until it is known to be lost (holes.go).
// Segments that turn up after an operator has given them up are served again (returned.go).
//
// # The states of a queue
//
// queue.readView reads a view from the archive, on every member, and the view gives the state.
// Only the holder of queue.work changes it. In the first five states, a topic that is still copied
// keeps all of the queue's log.
//
//	state      sign              meaning, and what ends it
//	unknown    no valid view     After a start, a promotion or a change of the claims. Reads before
//	                             the log wait for readView.
//	not begun  !state.Begun      The queue has no mark yet. The master writes one in queue.check.
//	absent     view.absent       The queue has begun, but its objects are gone. Nothing is written
//	                             until an operator puts them back or gives them up (Store.GiveUp).
//	ahead      view.aheadOfLog   The archive goes beyond this log. A slave waits until it has caught
//	                             up. For a master this is the same as diverged.
//	diverged   view.diverged     The archive was copied from another log. The master finds that in
//	                             queue.check, and begins a new generation for the whole topic.
//	begun      none of these     The archive continues this log, which is released up to End, or up
//	                             to a hole that it may have to fill (queue.keepFrom).
//	checked    queue.checked     Begun, and queue.check has let this master write. After an error or
//	                             a new view, the queue is checked again.
//
// # Who may write
//
// The master of the replica group that owns the archive writes, if all of these hold:
//
//  1. Env.MayWrite is true, and its replicas can reach the archive too (Env.CheckShared).
//  2. Its claim is in the archive, no foreign claim is, and no operator has dismissed the group
//     (Store.checkOwner). Otherwise it changes only claims, and keeps its whole log. An archive
//     within the store's directory has no claims.
//  3. The topic's newest generation exists, and this log continues it (topic.prepare).
//  4. The queue is checked.
//
// The first two are enough to delete what a mark has erased, and to finish or undo the deletion of a
// topic.
//
// A slave writes only the segments that a "wanted" note of its master asks for
// (queue.copyWantedOffsets), and withdraws the claims that it has left as a master. A restored broker
// reads the generations of its original, and changes nothing in them.
//
// # When a segment is deleted
//
// Only the owning master deletes. It erases by a mark, compacts, or deletes a generation only when it
// has seen no foreign claim for a grace period (Store.mayErase), and until then those wait. A new
// group, and an archive within the store's directory, need no grace period. With a standby site, each
// also waits until that has caught up (sites.go). There are four reasons:
//
//  1. Its messages were purged or have expired. The mark follows the note after archiveUndoTime,
//     counted while a master runs. It follows at once after --erase, or if the archive is full
//     (Store.isDueForErasure). Then queue.sweep deletes the segments that end before the mark. If
//     there is no room even for the mark, the segments go first (queue.setMark).
//  2. It is in an old generation of this group, and the newest one's mark has risen: beyond it, or so
//     far that nothing is read there (queue.sweepOldGenerations).
//  3. Compaction has written the segment that replaces it (compact.go).
//  4. Its topic was deleted, the same time as in 1 has passed, no failover can bring the topic
//     back, and no other topic reads the generation (delete.go).
//
// A full disk deletes no segment whose messages have not ended. If the archive is on that disk, as by
// default, it ends the time for an undo. It may also take messages from the log before they are copied,
// and evictions.go decides when those count as lost.
package archived
