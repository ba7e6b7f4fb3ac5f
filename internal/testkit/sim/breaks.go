package sim

import (
	"context"
	"fmt"
	"slices"

	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/internal/tools/backup"
)

// This file has the excuse backup-break. Only confirmed messages are copied and retention waits, so
// a break needs a cause at its own position.

// A lostEnd is the end of a log that an accepted loss may have taken after the backup had copied it.
type lostEnd struct {
	location string
	from     int64 // the position of the last message that must have survived
	lastCopy int64 // the number of the newest copy when the loss was accepted
	epoch    int32 // of that copy
}

// A removedLog is the part of a member's log that a forced cleaning has removed.
type removedLog struct{ from, to int64 }

// noteLostEnd follows an accepted loss.
func (g *group) noteLostEnd(from int64) {
	if g.backup == "" {
		return
	}
	if newest, err := g.openBackup(g.backup).Newest(context.Background()); err == nil { // an empty backup cannot break
		g.lostEnds = append(g.lostEnds, lostEnd{g.backup, from, newest.Number, newest.Epoch})
	}
}

// mayHaveLostEndOf reports whether an accepted loss may have taken records that a copy in the present location has.
// A master that is cut off continues copying until its successor has made the next copy.
func (g *group) mayHaveLostEndOf(c, next *backup.Point) bool {
	return slices.ContainsFunc(g.lostEnds, func(l lostEnd) bool {
		isOfDeposed := c.Epoch == l.epoch && next.Epoch > l.epoch
		return l.location == g.backup && (c.Number <= l.lastCopy || isOfDeposed) && c.LogEnd > l.from
	})
}

// mayBeginLogAt reports whether a join or a forced cleaning may have let a member's log begin at a position.
func (g *group) mayBeginLogAt(start int64) bool {
	return slices.Contains(g.ledger.Joins(), start) || slices.ContainsFunc(g.removedLogs, func(r removedLog) bool { return r.from < start && start <= r.to })
}

// checkBreak returns an error unless a fault explains why a copy does not continue the one before it.
func (g *group) checkBreak(before, after *backup.Point) error {
	switch {
	case after.Break == "" && before.LogEnd == 0 && after.Restored != "": // an empty member has started before the restored one
		return nil
	case after.Break == backup.Fork && g.mayHaveLostEndOf(before, after), after.Break == backup.Gap && g.mayBeginLogAt(after.LogStart):
		g.use(model.BackupBreak)
		return nil
	}
	return fmt.Errorf("the back-up has a break (%s) between copy %d, whose log ends at %d, and copy %d, whose log is from %d to %d",
		after.Break, before.Number, before.LogEnd, after.Number, after.LogStart, after.LogEnd)
}
