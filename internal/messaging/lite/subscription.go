package lite

import (
	"cmp"
	"context"
	"math"

	"github.com/gantrymq/gantry/internal/base/malformed"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/opserr"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// A Subscription is a client's request to change its set of lite topics.
type Subscription struct {
	Action                 string
	ClientID, Group, Topic string        // Topic is the parent
	LiteTopics             []string      // as clients name them
	Offset                 *OffsetOption // only with PartialAdd; may be nil
}

// Values of Subscription.Action, spelled as in both protocols.
const (
	PartialAdd     = "PARTIAL_ADD"
	PartialRemove  = "PARTIAL_REMOVE"
	CompleteAdd    = "COMPLETE_ADD"    // replaces the set
	CompleteRemove = "COMPLETE_REMOVE" // forgets the client
)

// An OffsetOption moves a group's offset in a lite topic.
type OffsetOption struct {
	Type  string
	Value int64
}

// Values of OffsetOption.Type.
const (
	OffsetByPolicy    = "POLICY"
	OffsetByNumber    = "OFFSET"
	OffsetByTail      = "TAIL_N" // so many messages before the group's offset
	OffsetByTimestamp = "TIMESTAMP"
)

// Values of an OffsetOption of the type OffsetByPolicy.
const (
	OffsetPolicyLast int64 = iota // the group's offset stays
	OffsetPolicyMin
	OffsetPolicyMax
)

// Subscribe changes the lite topics of a client. displaced tells the client, now or later, that
// another client of an exclusive group has one of them; it must not wait. An offset that the change
// moves is as durable as a send.
func (t *Topics) Subscribe(ctx context.Context, sub *Subscription, displaced func(liteTopic string)) error {
	c, g, err := t.Client(sub.Group, sub.Topic, sub.ClientID)
	if err := cmp.Or(t.env.CheckMaster(), err, t.checkChange(sub, g)); err != nil || g.Wildcard {
		return err
	}
	change := Change{Client: c, Exclusive: g.Exclusive, Displaced: func(queue string) {
		_, name, _ := message.ParseLiteQueue(queue)
		displaced(name)
	}}
	for _, name := range sub.LiteTopics {
		// An illegal name has no messages, and must not cost a client the rest of its set.
		if queue, err := QueueOf(c.Parent, name); err == nil {
			change.Queues = append(change.Queues, queue)
		} else if sub.Action == PartialAdd {
			return err
		}
	}
	m := mover{t: t, group: c.Group}
	switch sub.Action {
	case PartialAdd:
		if sub.Offset != nil {
			t.env.AwaitDispatch(ctx) // the end of a queue includes what was just sent
		}
		err = t.Add(change, func(queue string, taken bool) error {
			return cmp.Or(m.rewindIf(taken && g.ResetOnExclusive, queue), m.apply(sub.Offset, queue))
		})
	case PartialRemove:
		err = t.Remove(c, change.Queues, func(queue string) error { return m.rewindIf(g.ResetOnUnsubscribe, queue) })
	case CompleteAdd:
		err = t.Replace(change)
	case CompleteRemove:
		t.Drop(func(other Client) bool { return other == c })
	}
	if err != nil || !m.moved {
		return err
	}
	return t.env.AwaitPopWrites(ctx)
}

func (t *Topics) checkChange(sub *Subscription, g metadata.LiteGroup) error {
	switch sub.Action {
	case PartialRemove, CompleteRemove:
		return nil
	case PartialAdd:
		if g.Wildcard {
			return ErrWildcard
		}
	case CompleteAdd:
	default:
		return malformed.In("action", opserr.Errorf(opserr.ErrInvalid, "action %.40q is none of PARTIAL_ADD, PARTIAL_REMOVE, COMPLETE_ADD and COMPLETE_REMOVE", sub.Action))
	}
	if config, ok := t.env.Groups.Get(sub.Group); ok && !config.ConsumeEnable {
		return opserr.Errorf(opserr.ErrGroupDisabled, "subscription group no permission, %s", sub.Group)
	}
	if o := sub.Offset; o != nil && !isOffsetOption(o) {
		return malformed.In("offsetOption", opserr.Errorf(opserr.ErrInvalid, "the offset option %.40q with the value %d is unknown or out of range", o.Type, o.Value))
	}
	return nil
}

func isOffsetOption(o *OffsetOption) bool {
	switch o.Type {
	case OffsetByPolicy:
		return o.Value >= OffsetPolicyLast && o.Value <= OffsetPolicyMax
	case OffsetByNumber, OffsetByTail, OffsetByTimestamp:
		return o.Value >= 0
	}
	return false
}

// A mover moves the offsets of a group for one change of subscriptions.
type mover struct {
	t     *Topics
	group string
	moved bool
}

func (m *mover) rewindIf(wanted bool, queue string) error {
	if !wanted {
		return nil
	}
	return m.move(queue, 0)
}

// apply moves the offset as o says, which may be nil.
func (m *mover) apply(o *OffsetOption, queue string) error {
	switch {
	case o == nil:
	case o.Type == OffsetByNumber:
		return m.move(queue, o.Value)
	case o.Type == OffsetByTail:
		if off, ok := m.t.env.Offsets.Query(m.group, queue, 0); ok {
			return m.move(queue, off-o.Value)
		}
	case o.Type == OffsetByTimestamp:
		off, err := m.t.env.OffsetByTime(queue, 0, o.Value, store.Lower)
		if err != nil {
			return err
		}
		return m.move(queue, int64(off))
	case o.Value == OffsetPolicyMin:
		return m.move(queue, 0)
	case o.Value == OffsetPolicyMax:
		return m.move(queue, math.MaxInt64)
	}
	return nil
}

// move sets the offset to the nearest one in the queue, and forgets the messages in flight.
func (m *mover) move(queue string, to int64) error {
	t := m.t
	if _, end := t.env.QueueRange(queue, 0); end == 0 { // another broker has the lite topic, or none
		return nil
	}
	m.moved = true
	return t.env.Pops.Reset(m.group, queue, 0, func() error {
		first, end := t.env.QueueRange(queue, 0)   // it may have expired meanwhile
		t.env.Offsets.TakeReset(m.group, queue, 0) // a pending reset would win over the commit
		_, err := t.env.CommitOffset(m.group, queue, 0, min(max(to, int64(first)), int64(end)))
		return err
	})
}
