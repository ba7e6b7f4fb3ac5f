package archived

import (
	"github.com/gantrymq/gantry/internal/storage/archive"
	"github.com/gantrymq/gantry/message"
)

// This file has what the objects need that release 0.1.0 has written.

// isUnclaimedMarkForeign is hasForeignMark for a mark of that release, which names no claim. Such a mark is foreign
// if it has risen since this group has seen it.
func (q *queue) isUnclaimedMarkForeign(g archive.Generation, state archive.State) bool {
	accounted, wasSeen := q.accountedMark(g)
	return q.s.env.IsShared && wasSeen && state.Kept > accounted
}

// hasBegunWithoutNote reports whether that release must have begun a queue. It wrote no begin note and named no group,
// and began each queue before its first message left the log.
func (q *queue) hasBegunWithoutNote(d *archive.Description, firstInLog message.QueueOffset) bool {
	return d.Group == "" && firstInLog > 0 && !q.wasRestored(d)
}
