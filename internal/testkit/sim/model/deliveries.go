package model

import (
	"fmt"
	"slices"
	"time"
)

// A Response has the messages that a member of a consumer group has got from a server.
type Response struct {
	Group, Member, From string
	Asked               time.Time // when the request was sent
	Found               []Found

	// InOrder says that it is an ordered pop.
	InOrder bool
	// ByKey goes with InOrder, and says that the group is ordered by key.
	ByKey bool
	// Invisible is the time for which the member has the messages alone, or 0 if that is not known.
	Invisible time.Duration
	// Attempt is the attempt id of a gRPC receive.
	Attempt string
}

// A delivery is one message of a response.
type delivery struct {
	*Response
	message *Message
	offset  int64
	arrived time.Time
	ack     *ack // nil until the member sends one
	// heldFor is how long after Asked the member can rely on having the message alone.
	heldFor time.Duration
}

// An ack is an acknowledgement, or the commit of a later offset.
type ack struct {
	what           string
	isCommit       bool
	sent, answered time.Time
	err            error
}

// keptDeliveries bounds those of one message. The first half stays, and the rest are the latest.
const keptDeliveries = 40

// Delivered notes a response. That of an ordered pop must keep the order, and must not overlap another.
func (l *Ledger) Delivered(r *Response) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	_, err := l.deliveredLocked(r)
	return err
}

func (l *Ledger) deliveredLocked(r *Response) (all []*delivery, err error) {
	for _, f := range r.Found {
		m := l.byID[f.ID]
		if m == nil { // Received finds it
			continue
		}
		if len(m.deliveries) == keptDeliveries {
			m.deliveries = slices.Delete(m.deliveries, keptDeliveries/2, keptDeliveries/2+1)
		}
		d := &delivery{Response: r, message: m, offset: f.Offset, arrived: time.Now(), heldFor: r.Invisible}
		m.deliveries, all = append(m.deliveries, d), append(all, d)
		if r.InOrder && f.HasFailed && len(r.Found) > 1 {
			return all, violation(Order, m, "a response to %s of %s has other messages besides %s, which has failed before", r.Member, r.Group, m.ID)
		}
	}
	if r.ByKey {
		err = checkOneOfEachKey(all)
	}
	if r.InOrder && err == nil {
		err = l.checkOrderedLocked(all)
	}
	return all, err
}

// DeliveredByPull notes the response to a pull. A later commit acknowledges its messages.
func (l *Ledger) DeliveredByPull(r Reader, resp *Response) {
	l.mu.Lock()
	defer l.mu.Unlock()
	all, _ := l.deliveredLocked(resp) // a pull is no ordered pop
	l.uncommitted[r] = append(l.uncommitted[r], all...)
}

// Committed notes that a server has taken a request which commits an offset.
func (l *Ledger) Committed(r Reader, offset int64, asked time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.uncommitted[r]) == 0 {
		return
	}
	a := &ack{what: fmt.Sprint("the commit of offset ", offset), isCommit: true, sent: asked, answered: time.Now()}
	l.uncommitted[r] = slices.DeleteFunc(l.uncommitted[r], func(d *delivery) bool {
		if d.offset < offset {
			d.ack = a
		}
		return d.ack != nil
	})
}

// Acknowledging notes that a member sends the ack of a message. Call answered with the result.
func (l *Ledger) Acknowledging(group, member, id string) (answered func(error)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	a := &ack{what: "its ack", sent: time.Now()}
	if m := l.byID[id]; m != nil {
		if !slices.Contains(m.ackedBy, group) {
			m.ackedBy = append(m.ackedBy, group)
		}
		for _, d := range m.latestTo(group, member) {
			d.ack = a
		}
	}
	return func(err error) {
		l.mu.Lock()
		defer l.mu.Unlock()
		a.answered, a.err = time.Now(), err
	}
}

// latestTo returns the deliveries in the last response that has given a member the message. A gRPC
// server repeats a send after a failover, so that response may have the message twice.
func (m *Message) latestTo(group, member string) (all []*delivery) {
	for _, d := range slices.Backward(m.deliveries) {
		if d.Group == group && d.Member == member && (all == nil || d.Response == all[0].Response) {
			all = append(all, d)
		}
	}
	return all
}

// An Event is something that has happened to a message.
type Event struct {
	At   time.Time
	Text string
}

// Events returns the send of a message, its deliveries, and their acks. Each text follows the message's name.
func (l *Ledger) Events(m *Message) (events []Event) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.byID[m.ID] != m { // it is of another replica group
		return nil
	}
	add := func(at time.Time, format string, args ...any) {
		events = append(events, Event{at, fmt.Sprintf(format, args...)})
	}
	add(m.Sent, "is sent")
	switch {
	case m.Acknowledged:
		add(m.Answered, "is acknowledged with offset %d, at position %d", m.Offset, m.At)
	case !m.Answered.IsZero():
		add(m.Answered, "is not acknowledged")
	}
	for _, d := range m.deliveries {
		add(d.arrived, "comes from %s with offset %d to %s of %s, which asked at %s", d.From, d.offset, d.Member, d.Group, d.Asked.Format(Clock))
		switch a := d.ack; {
		case a == nil:
		case a.answered.IsZero():
			add(a.sent, "gets %s from %s, which has no response yet", a.what, d.Member)
		case a.err != nil:
			add(a.sent, "gets %s from %s, which fails at %s: %v", a.what, d.Member, a.answered.Format(Clock), a.err)
		default:
			add(a.sent, "gets %s from %s, which succeeds at %s", a.what, d.Member, a.answered.Format(Clock))
		}
	}
	return events
}
