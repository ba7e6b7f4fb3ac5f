package replica

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/message"
)

// dropExpired deletes a log that the master's retention has passed. In diverged/ it would take
// the space that the new copy needs, and forced cleaning would then delete that copy instead.
//
// The caller has found no record that the two logs have in common. An end that the epochs show to
// be of another history is still set aside; it may reach into the master's log. If the rest cannot
// be taken for expired, dropExpired does nothing, and the caller sets all of it aside.
func (n *Node) dropExpired(ctx context.Context, master *profile, theirs remoteLog, theirEpochs epochs) error {
	first, end := n.env.Log.Range()
	own := n.epochs.get().upTo(end - 1).last()
	fork := theirEpochs.after(own)
	// A master forgets the epochs before its log. One of those may have been the promotion of another site,
	// which lacked any part of this log.
	mayHideFork := own.Number < n.Layout().PromotedIn && len(theirEpochs) > 0 && theirEpochs[0].Number > own.Number+1
	if min(end, fork) > theirs.first || mayHideFork {
		return nil
	}
	last, unreadable := lastRecord(n.env.Log, first, min(end, fork), func(r record) (bool, error) { return r.end() <= fork, nil })
	if base.IsShortage(unreadable) { // it passes, and the next attempt can tell
		base.Reached("expired-log-without-descriptors")
		return unreadable
	}
	if unreadable != nil {
		return nil
	}
	if expired, err := hasExpired(ctx, last, master, theirs); !expired {
		return err
	}
	if fork < end {
		base.ReachedIf(end > theirs.first, "diverged-end-keeps-expired-log")
		if err := n.cut(ctx, last.end(), theirs, theirEpochs); err != nil {
			return fmt.Errorf("quarantine the log from %d: %w", last.end(), err)
		}
	}
	// The queues keep their ends and will continue at the master's, so offsets up to the master's stay right.
	if err := n.env.Broker.Rewind(ctx, theirs.Peer, first); err != nil {
		return fmt.Errorf("lower the consumer offsets to the master's: %w", err)
	}
	report := func() {
		n.env.Logger.Warn("the master has already deleted the messages that follow this log, so this log was deleted", "first", first, "end", end, "master", theirs.Addr, "masterFirst", theirs.first)
	}
	if err := n.shorten(ctx, n.env.Log.Discard, report, func(context.Context) error { return n.epochs.set(nil) }); err != nil {
		return fmt.Errorf("delete the expired log: %w", err)
	}
	return nil
}

// after returns where the first epoch that is newer than e starts, or unlimited.
func (l epochs) after(e Epoch) offset {
	for _, next := range l {
		if next.Number > e.Number {
			return next.Start
		}
	}
	return unlimited
}

// hasExpired reports whether the master's retention would have deleted r, a record before the
// master's first file, whichever history it belongs to.
//
// That holds if r is older than the master's fileReservedTime. It also holds if r is older than the
// master's first record, since retention deletes the oldest files first. But a master that has
// joined with only the last file begins late for another reason, and r may then be the only copy of
// a message that is still due. Every classic Java slave joins in that way.
func hasExpired(ctx context.Context, r record, master *profile, theirs remoteLog) (bool, error) {
	ours, invalid := message.Decode(r.bytes)
	if invalid != nil {
		return false, nil
	}
	hours, invalid := strconv.ParseUint(master.settings.Value("fileReservedTime"), 10, 32)
	if invalid == nil && time.Since(time.UnixMilli(ours.StoreTimestamp)).Hours() >= float64(hours) {
		return true, nil
	}
	isOn := func(name string) bool { return strings.EqualFold(master.settings.Value(name), "true") }
	isClassicJava := theirs.java && !isOn("enableControllerMode")
	mayHaveJoinedWithLastFile := isOn("syncFromLastFile") || isClassicJava
	if mayHaveJoinedWithLastFile {
		return false, nil
	}
	first, err := theirs.record(ctx, theirs.first)
	oldest, invalid := message.Decode(first)
	return invalid == nil && ours.StoreTimestamp <= oldest.StoreTimestamp, err
}
