package model

import (
	"slices"
	"time"
)

// This file has the promises to ordered groups: a later message waits for the ack of an earlier one,
// and one member at a time works on a queue. The messages of one producer are in one queue.

// holds is what the ledger knows about the members that have an ordered queue.
type holds struct {
	popped map[stream][]*delivery // that may still be invisible
	locks  map[Reader]*lock       // the latest
	reigns []*reign
}

// A stream is the messages of one producer for one group.
type stream struct{ group, topic, producer string }

// A lock is a queue lock that a member has been granted, and has not given back.
type lock struct {
	member string
	asked  time.Time
}

// lockTrust is how long a client relies on a lock. A broker keeps it for twice as long.
const lockTrust = 30 * time.Second

// A reign is a period in which one process may act as the master.
type reign struct {
	broker   string
	from, to time.Time // to is zero while it lasts
}

// SetMaster notes that a broker may act as the master from now on, or that it no longer does.
func (l *Ledger) SetMaster(broker string, isMaster bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range l.reigns {
		if r.broker == broker && r.to.IsZero() {
			r.to = time.Now()
		}
	}
	if isMaster {
		l.reigns = append(l.reigns, &reign{broker: broker, from: time.Now()})
	}
	l.updateRiskLocked()
}

// hasOneMasterLocked reports whether one process is known to have been the only master from a time until now.
func (l *Ledger) hasOneMasterLocked(since time.Time) bool {
	masters := 0
	for _, r := range l.reigns {
		if r.to.IsZero() {
			masters++
		} else if !r.to.Before(since) {
			return false
		}
	}
	return masters == 1
}

// lasts reports whether less than a duration has passed by the wall clock, which brokers go by.
func lasts(since time.Time, d time.Duration) bool {
	const rounding = 2 // ms
	return time.Now().UnixMilli()+rounding < since.UnixMilli()+d.Milliseconds()
}

// isHeld reports whether the member can rely on having the message alone. The broker's invisible
// time has begun after the request was sent, and only an ack or a change ends it early.
func (d *delivery) isHeld() bool { return d.ack == nil && lasts(d.Asked, d.heldFor) }

// ChangingInvisible notes that a member asks for another invisible time, from now. Call answered with
// the result. A shorter time may take effect although the request fails, and a longer one may not.
func (l *Ledger) ChangingInvisible(group, member, id string, to time.Duration) (answered func(error)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	var latest []*delivery
	if m := l.byID[id]; m != nil {
		latest = m.latestTo(group, member)
	}
	asked := time.Now()
	for _, d := range latest {
		d.heldFor = min(d.heldFor, asked.Sub(d.Asked)+to)
	}
	return func(err error) {
		l.mu.Lock()
		defer l.mu.Unlock()
		if err == nil && len(latest) == 1 && latest[0].Invisible > 0 {
			latest[0].heldFor = asked.Sub(latest[0].Asked) + to
		}
	}
}

// mustComeLocked reports whether a group is among the readers of a message, and nothing lets it skip that.
func (l *Ledger) mustComeLocked(group string, m *Message) bool {
	return slices.ContainsFunc(m.Readers, func(r Reader) bool { return r.Group == group && !l.maySkipLocked(r, m) })
}

// checkOrderedLocked checks the deliveries of one ordered pop.
func (l *Ledger) checkOrderedLocked(all []*delivery) error {
	originals := all
	if l.mayRepeatLocked() {
		originals = slices.DeleteFunc(slices.Clone(all), (*delivery).isLateCopy)
	}
	for i := range originals {
		if err := l.checkEarlierLocked(originals, i); err != nil {
			return err
		}
	}
	if l.mayRepeatLocked() {
		return nil
	}
	for _, d := range all {
		if err := l.checkNotHeldLocked(d); err != nil {
			return err
		}
	}
	for _, d := range all {
		l.popped[d.stream()] = append(l.popped[d.stream()], d)
	}
	return nil
}

// isLateCopy reports whether the group has acknowledged a message, and now gets it from a later offset. A server
// repeats a send whose outcome is unknown, and the first attempt may be stored after the producer's next messages.
func (d *delivery) isLateCopy() bool {
	return d.message.Acknowledged && d.offset > d.message.Offset && slices.Contains(d.message.ackedBy, d.Group)
}

// checkEarlierLocked checks the producer's messages before the i-th delivery of a pop. Each needs an
// ack, or must come earlier in that pop. An ack is final only when all earlier messages have one, so
// the pop may also skip none between two of its own. That is not checked for gRPC messages, whose
// repeated sends may be stored late.
func (l *Ledger) checkEarlierLocked(all []*delivery, i int) error {
	const largestPop = 32 // what lies further back was checked with an earlier pop
	d := all[i]
	for before, n := d.message.previous, 0; before != nil && n < largestPop; before, n = before.previous, n+1 {
		at := slices.IndexFunc(all, func(d *delivery) bool { return d.message == before })
		switch skipped := d.message.previous; {
		case at < 0 && slices.Contains(before.ackedBy, d.Group):
			continue
		case !l.mustComeLocked(d.Group, before):
		case at < 0:
			return violationOfTwo(Order, d.message, before, "no member of %s has acknowledged %s, and %s gets the later", d.Group, before.ID, d.Member)
		case before != skipped:
			if !d.message.Indirect && l.mustComeLocked(d.Group, skipped) {
				return violationOfTwo(Order, d.message, skipped, "a response to %s of %s repeats %s, but lacks %s before", d.Member, d.Group, before.ID, skipped.ID)
			}
		case at > i:
			return violationOfTwo(Order, d.message, before, "a response to %s of %s has %s only after", d.Member, d.Group, before.ID)
		}
		break
	}
	return nil
}

func (d *delivery) stream() stream { return stream{d.Group, d.message.Topic, d.message.Producer} }

// replaces reports whether d repeats the attempt of an earlier delivery from its queue. The member has then given
// up all of that response, also the messages of other producers for which the repeat has no room.
func (d *delivery) replaces(held *delivery) bool {
	isSameQueue := d.stream() == held.stream() || d.message.Topic == held.message.Topic && d.message.Queue == held.message.Queue
	return d.Attempt == held.Attempt && isSameQueue
}

// checkNotHeldLocked returns an error if an earlier pop still has a message of the same queue. A
// response that is late may be of a pop before that one, so both must be within their invisible times.
func (l *Ledger) checkNotHeldLocked(d *delivery) error {
	if d.Attempt != "" {
		for s, all := range l.popped {
			l.popped[s] = slices.DeleteFunc(all, d.replaces)
		}
	}
	s := d.stream()
	l.popped[s] = slices.DeleteFunc(l.popped[s], func(held *delivery) bool {
		return !held.isHeld() || !l.mustComeLocked(held.Group, held.message)
	})
	if !d.isHeld() || len(l.popped[s]) == 0 {
		return nil
	}
	held := l.popped[s][0]
	return violationOfTwo(Holding, d.message, held.message, "%s of %s has %s for %v, and %s gets of the same queue", held.Member, d.Group, held.message.ID, held.heldFor, d.Member)
}

func earlier(a, b time.Time) time.Time { return slices.MinFunc([]time.Time{a, b}, time.Time.Compare) }

// Left notes that a member has ended. A server may then free its messages.
func (l *Ledger) Left(member string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for s, all := range l.popped {
		l.popped[s] = slices.DeleteFunc(all, func(d *delivery) bool { return d.Member == member })
	}
}

// Locked notes that a server has granted a member the lock of a queue. No other member may have a lock of
// that queue from the same master. A master keeps its locks only in memory, so a restart ends them.
func (l *Ledger) Locked(r Reader, member, from string, asked time.Time) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	held := l.locks[r]
	l.locks[r] = &lock{member, asked}
	isTaken := held != nil && held.member != member && lasts(held.asked, lockTrust)
	if isTaken && !l.mayRepeatLocked() && l.hasOneMasterLocked(earlier(held.asked, asked)) {
		return violation(Holding, nil, "%s grants %s the lock of %v, which %s has had since %s", from, member, r, held.member, held.asked.Format(Clock))
	}
	return nil
}

// Unlocking notes that a member gives a lock back.
func (l *Ledger) Unlocking(r Reader, member string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if held := l.locks[r]; held != nil && held.member == member {
		delete(l.locks, r)
	}
}
