package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/gantrymq/gantry/internal/base"
)

// This file decides whether a store may add to a backup. Two logs that have the same record are
// the same up to its end, because a record contains its position, store time and host.

var errRestored = errors.New("this store was restored, and the backup may still be its original's, which has run since or was stopped cleanly; name a new place in backupLocation, and restart the broker")

// follow makes a draft the successor of head. It returns the position up to which the two share their log.
func (w *writer) follow(ctx context.Context, m *draft) (shared int64, err error) {
	m.Version, m.ID = version, randomID()
	h := w.head
	if h == nil {
		m.Number, m.Since, m.BlockSize = 1, 1, w.blockSize
		m.setTimes(nil)
		return m.LogStart, nil
	}
	// The empty members of a restored group may start first, and write to its new location. A backup
	// that has never had a message is not the one from which a store with messages was restored.
	takesOver := m.Restored != h.Restored && h.LogEnd == 0 && m.mark.LogEnd > 0
	// A restored broker continues the backup from which it comes, if nobody has written there since the restore
	// began. An original that still runs adds a restore point every few seconds, so a test does not take its backup.
	// An original that has stopped cleanly was not lost, and the silence of a backup that a command writes says nothing.
	isAmongBrokers := h.Writer != "" && w.admit != nil
	succeeds := isAmongBrokers && m.Restored != h.Restored && m.mark.Newest == h.ID && !h.Final
	switch {
	case m.Restored != "" && m.Restored != h.Restored && !takesOver && !succeeds:
		return 0, fmt.Errorf("%s: %w", w, errRestored)
	case m.Broker != "" && h.Broker != "" && m.Broker != h.Broker:
		return 0, fmt.Errorf("%s is the backup of broker %s, and this is %s; each broker name needs a place of its own", w, h.Broker, m.Broker)
	case succeeds:
		return m.LogStart, w.succeedOriginal(ctx, m)
	case m.Epoch != 0 && m.Epoch < h.Epoch:
		return 0, fmt.Errorf("a master of epoch %d has written to %s, and this one has epoch %d; if the controllers have lost their data, name a new place", h.Epoch, w, m.Epoch)
	}
	shared, why, err := w.compare(ctx, m)
	if err != nil {
		return 0, err
	}
	m.Number, m.Previous, m.BlockSize = w.newest+1, h.ID, h.BlockSize
	m.Ran += h.Ran
	m.setTimes(h)
	m.Broker, m.Epoch, m.Restored = cmp.Or(m.Broker, h.Broker), cmp.Or(m.Epoch, h.Epoch), h.Restored
	if m.Since, m.Break = h.Since, h.Break; why != "" {
		m.Since, m.Break = m.Number, why
	}
	if takesOver { // the tables of the empty member must not be restored with this log
		base.Reached("empty-member-backup")
		m.Since, m.Break, m.Restored = m.Number, "", m.mark.ID
	}
	if m.Last.Hash == "" || why == "" && m.LogEnd == h.LogEnd { // it may have expired, or been corrupted since
		m.Last = h.Last
	}
	return max(shared, m.LogStart), nil
}

// succeedOriginal makes the draft of a restored broker begin a new series, which shares no log with the original's.
// The draft keeps its epoch, because new controllers count from 1 again.
func (w *writer) succeedOriginal(ctx context.Context, m *draft) error {
	if err := w.admit(ctx, m.log, nil); err != nil {
		return err
	}
	h := w.head
	m.Number, m.Since, m.Previous, m.BlockSize = w.newest+1, w.newest+1, h.ID, h.BlockSize
	m.Ran += h.Ran
	m.setTimes(h)
	return nil
}

// compare returns how far the draft's log is head's, and the break between the two, if any.
func (w *writer) compare(ctx context.Context, m *draft) (shared int64, why Break, err error) {
	h := w.head
	foreign := fmt.Errorf("%s holds another commit log than this store has: restore it if this broker has lost its data, or name a new place", w)
	if h.LogEnd > 0 && h.Shape.LogFileSize != m.Shape.LogFileSize {
		return 0, "", foreign
	}
	continues, err := m.log.has(h.Last)
	if err != nil {
		return 0, "", err
	}
	// The log of a master is never truncated, so a record of its own last restore point can differ only by corruption.
	continues = continues || w.ownsHead()
	if !continues && (h.Last.Hash == "" || h.Last.Position < m.LogStart) {
		// There is no record to compare. The log of another broker most likely begins too early.
		first, err := m.log.record(m.LogStart)
		if err != nil && m.LogStart < m.LogEnd {
			return 0, "", err
		}
		continues = m.LogStart == m.LogEnd || first.StoreTime >= min(h.Last.StoreTime, h.Moment())
	}
	if continues && m.LogEnd >= h.LogEnd {
		if w.admit != nil && !w.ownsHead() {
			err = w.admit(ctx, m.log, nil)
		}
		if m.LogStart > h.LogEnd {
			return m.LogStart, Gap, err
		}
		return h.LogEnd, "", err
	}
	ancestor, err := w.findAncestor(ctx, m.log)
	switch {
	case err != nil:
		return 0, "", err
	case ancestor == nil:
		return 0, "", foreign
	case w.admit == nil:
		return 0, "", w.errLacksMessages(ancestor)
	}
	if err := w.admit(ctx, m.log, ancestor); err != nil {
		return 0, "", err
	}
	if ancestor.Number < h.Since { // head's blocks may be of yet another log
		return m.LogStart, Fork, nil
	}
	return min(ancestor.LogEnd, m.LogEnd), Fork, nil
}

// findAncestor returns a recent restore point whose last record the log has, or nil.
func (w *writer) findAncestor(ctx context.Context, log logFiles) (*Point, error) {
	oldest, err := w.firstFrom(ctx, 0)
	if err != nil {
		return nil, err
	}
	// The first restore points may have no record, so the search also steps on from the oldest one.
	var fromNewest, fromOldest []int64
	for step := int64(1); step <= w.head.Number-oldest; step *= 2 {
		fromNewest, fromOldest = append(fromNewest, w.head.Number-step), append(fromOldest, oldest+step-1)
	}
	for _, number := range append(fromNewest, fromOldest...) {
		c, err := w.Point(ctx, number)
		if isLost(err) {
			continue
		}
		if err != nil {
			return nil, err
		}
		if has, err := log.has(c.Last); has || err != nil {
			return c, err
		}
	}
	return nil, nil
}
