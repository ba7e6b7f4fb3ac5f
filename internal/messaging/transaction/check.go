package transaction

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/waitwire"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

const (
	// Unless TransactionCheckMax limits the checks, those after the first quickChecks are slowCheckInterval apart.
	quickChecks       = 15
	slowCheckInterval = 10 * time.Minute
)

// A Check asks a producer for the outcome of a transaction.
type Check struct {
	Message message.Message // with its real topic and queue
	Half    store.PutResult // the offsets and the store time of the copy that the response must name
}

// RunChecks checks back with the producers of overdue transactions every
// TransactionCheckInterval, until ctx ends. A change of role waits for it to return, so each of
// its waits must end with ctx.
func (c *Coordinator) RunChecks(ctx context.Context) {
	t := c.table
	for base.Sleep(ctx, settings.TransactionCheckInterval.Of(c.env.Settings())) {
		t.checkAll(ctx)
		t.copyOldForward(ctx)
	}
}

// checksSlowly reports whether the next check of a transaction that has had so many is a slow one.
func (t *table) checksSlowly(checks int32) bool {
	return checks >= quickChecks && settings.TransactionCheckMax.Of(t.env.Settings()) == settings.NoCheckLimit
}

// due returns when a half message that was stored at the time ms is to be checked. The producer's
// own immunity time, if set, replaces TransactionTimeout. It counts from the born time of the
// message, or from ms if the producer's clock is ahead.
func (t *table) due(m *message.Message, ms int64) int64 {
	ms = min(ms, t.env.Now()) // store times stay ahead of a clock that was set back
	if t.checksSlowly(int32(checkTimes(m.Properties))) {
		return ms + slowCheckInterval.Milliseconds()
	}
	timeout := settings.TransactionTimeout.Of(t.env.Settings()).Milliseconds()
	own, ok := immunitySeconds(m.Properties)
	if !ok || own == -1 { // upstream treats -1 as not set
		return ms + timeout
	}
	own = max(own, 0) * 1000
	if kept := t.retention().Milliseconds(); kept > 0 {
		own = min(own, kept)
	}
	return min(max(ms, m.BornTimestamp+own), ms+own)
}

// checkAll checks each open transaction whose check is due.
func (t *table) checkAll(ctx context.Context) {
	var due []*half
	t.mu.Lock()
	now := t.env.Now()
	for _, p := range t.order {
		h := p.half
		if !t.currentLocked(p) || h.claimed {
			continue
		}
		if h.stored > now { // the clock was set back: the wait counts from now
			h.stored, h.due = now, h.due-(h.stored-now)
		}
		// A slow check moves the due time without a new copy, so the store time does not show such a clock.
		if t.checksSlowly(h.checks) {
			h.due = min(h.due, now+slowCheckInterval.Milliseconds())
		}
		if h.due <= now {
			due = append(due, h)
		}
	}
	t.mu.Unlock()
	copies := t.newCopyReader(due)
	for i, h := range due {
		if ctx.Err() != nil {
			return
		}
		if err := t.check(ctx, h, false, func() { copies.readFrom(i) }); err != nil && ctx.Err() == nil {
			t.env.Log.Warn("cannot check a transaction", "queueOffset", h.first, "err", err)
		}
	}
}

// A copyReader has the store read the latest copies of a list of half messages, many at once.
type copyReader struct {
	store *store.Store
	at    []message.PhysicalOffset
	named int // how many of at the store has been told of
}

func (t *table) newCopyReader(list []*half) *copyReader {
	r := &copyReader{store: t.env.Store, at: make([]message.PhysicalOffset, len(list))}
	t.mu.Lock()
	defer t.mu.Unlock()
	for i, h := range list {
		r.at[i] = h.physical
	}
	return r
}

// readFrom is called before half message i of the list is read.
func (r *copyReader) readFrom(i int) {
	if i >= r.named {
		r.named = i + r.store.ReadAhead(r.at[i:])
	}
}

// latestCopy reads the latest copy of a claimed half message.
func (t *table) latestCopy(h *half) (message.Ext, error) { return t.messageAt(h.physical) }

func (t *table) messageAt(at message.PhysicalOffset) (message.Ext, error) {
	if err := t.env.MakeReadable(at); err != nil {
		return message.Ext{}, err
	}
	return t.env.Store.Replication().RestoredMessageAt(at)
}

// isLost reports whether err says that a half message was removed or corrupted before its outcome was known.
func isLost(err error) bool {
	return errors.Is(err, store.ErrNotFound) || errors.Is(err, store.ErrCorrupt)
}

// countIfLost is isLost, and counts the loss.
func (t *table) countIfLost(err error) bool {
	if !isLost(err) {
		return false
	}
	t.increment(&t.stats.Lost)
	return true
}

// check asks a producer for the outcome of h, or discards h once it has used up its checks. While
// there is no producer to ask, h waits without using up checks, or is discarded if givesUp is set. A
// restored h is first looked up in the log, and just ended if it was already committed.
// beforeRead is called if h has to be read.
func (t *table) check(ctx context.Context, h *half, givesUp bool, beforeRead func()) error {
	if !t.claim(h) {
		return nil
	}
	gone := false
	defer func() { t.release(h, gone) }()
	ask := t.whomToAsk(h)
	present := ask != nil
	t.trackAbsence(h, present)
	needsSearch := h.restored && !h.searched
	if !present && !needsSearch && !givesUp {
		return nil
	}
	beforeRead()
	m, err := t.latestCopy(h)
	if err != nil {
		if gone = t.countIfLost(err); gone {
			return fmt.Errorf("the half message is lost: %w", err)
		}
		return err
	}
	c, err := t.unwrap(&m)
	if err != nil {
		gone = true
		t.increment(&t.stats.Lost)
		return err
	}
	if needsSearch {
		before, err := t.isCommitted(ctx, &m, c)
		if err != nil {
			return err
		}
		if before {
			gone = true
			t.putOp(h)
			t.count(h, true, t.env.Now()-m.BornTimestamp)
			return nil
		}
		h.searched = true // a later commit searches again by itself
	}
	switch {
	case h.checks >= settings.TransactionCheckMax.Of(t.env.Settings()), givesUp && !present:
		gone, err = t.discard(ctx, &m, h)
		return err
	case !present:
		return nil
	}
	named, err := t.countCheck(h, &m)
	if err != nil {
		return err
	}
	t.increment(&t.stats.Checks)
	c.Properties = withoutSender(m.Properties)
	return ask(Check{Message: *c, Half: named})
}

// countCheck counts a check of the claimed h, whose latest copy is m, and sets the time of the next one.
// It gives m the properties that the check shows, and returns the copy that the check names.
//
// As in RocketMQ, that is a new copy with a higher check count. The saved offset can then pass the old copy,
// and the count survives a crash. Slow checks may continue for weeks, and their copies would fill the disk, so they name m.
func (t *table) countCheck(h *half, m *message.Ext) (store.PutResult, error) {
	m.Properties = withCheckTimes(m.Properties, h.checks+1)
	if !t.checksSlowly(h.checks) {
		return t.putCopy(h, &m.Message, func(ms int64) int64 { return t.due(&m.Message, ms) })
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	h.checks++
	h.due = t.env.Now() + slowCheckInterval.Milliseconds()
	return store.PutResult{QueueOffset: h.offset, PhysicalOffset: h.physical, StoreTimestamp: m.StoreTimestamp}, nil
}

// trackAbsence records whether there is a producer to ask about h.
func (t *table) trackAbsence(h *half, present bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case present:
		h.absentSince = time.Time{}
	case h.absentSince.IsZero():
		h.absentSince = time.Now()
	}
}

// discard gives up a transaction that never got an outcome: it moves the half message to
// TRANS_CHECK_MAX_TIME_TOPIC, and reports whether it did. The checks stop, but the producer can
// still commit the message.
func (t *table) discard(ctx context.Context, m *message.Ext, h *half) (bool, error) {
	topic, created, err := t.env.Topics.CreateTransCheckMaxTime()
	if err != nil {
		return false, err
	}
	if created {
		t.env.TopicsChanged(ctx)
	}
	last := m.Message
	last.Topic, last.QueueID, last.StoreHost = topic.TopicName, 0, t.env.StoreHost
	last.Properties = last.Properties.Set(propFirst, strconv.FormatInt(int64(h.first), 10)).Set(message.PropWait, "false")
	if _, err := t.env.Put(&last); err != nil {
		return false, err
	}
	t.putOp(h)
	t.increment(&t.stats.GivenUp)
	t.env.Log.Warn("transaction abandoned: its producer never gave an outcome", "topic", topic.TopicName, "checks", checkTimes(m.Properties), "uniqKey", m.Properties.UniqKey())
	return true, nil
}

// GiveUp discards the open transactions of a producer group in a topic. It leaves them open if a
// producer is connected, who will be asked.
func (c *Coordinator) GiveUp(ctx context.Context, group, topic string) (ended waitwire.Ended, _ error) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if err := c.env.CheckMaster(); err != nil {
		return ended, err
	}
	t := c.table
	var open []*half
	t.mu.Lock()
	for _, p := range t.order {
		if t.currentLocked(p) && p.half.group.Value() == group && p.half.topic.Value() == topic {
			open = append(open, p.half)
		}
	}
	t.mu.Unlock()
	for _, h := range open {
		if t.env.findProducer(group, topic, h.sender.Value().user) == nil {
			if err := cmp.Or(ctx.Err(), t.check(ctx, h, true, func() {})); err != nil {
				return ended, err
			}
		}
		t.mu.Lock()
		if t.open[h.first] == h {
			ended.Left++
		} else {
			ended.Count++
		}
		t.mu.Unlock()
	}
	return ended, nil
}

// ResumeCheck restarts the checks of a transaction. msgID names a half message or a
// message in TRANS_CHECK_MAX_TIME_TOPIC. The first commit of the old or the new half
// message delivers it.
func (c *Coordinator) ResumeCheck(ctx context.Context, msgID string) error {
	c.mu.RLock()
	defer c.mu.RUnlock()
	t := c.table
	_, at, err := message.ParseOffsetID(msgID)
	if err != nil {
		return err
	}
	m, err := c.env.NamedMessage(at)
	if err != nil {
		return err
	}
	if m.Topic != message.HalfTopic && m.Topic != metadata.TransCheckMaxTimeTopic {
		return fmt.Errorf("message %s of topic %s belongs to no transaction", msgID, m.Topic)
	}
	unwrapped, err := t.unwrap(&m)
	if err != nil {
		return err
	}
	copied := m.Message
	copied.Properties = withCheckTimes(copied.Properties, 0)
	if m.Topic == message.HalfTopic {
		if h := t.claimFor(&m, false); h != nil { // it is open
			defer t.release(h, false)
			_, err := t.putCopy(h, &copied, func(ms int64) int64 { return t.due(&copied, ms) })
			return err
		}
	}
	if over, err := t.isCommitted(context.WithoutCancel(ctx), &m, unwrapped); over || err != nil {
		return err
	}
	copied.Topic, copied.QueueID, copied.StoreHost = message.HalfTopic, 0, c.env.StoreHost
	copied.Properties = copied.Properties.Delete(propFirst).Set(message.PropWait, "false")
	return t.track(&copied, true, func() (store.PutResult, error) { return c.env.Put(&copied) })
}
