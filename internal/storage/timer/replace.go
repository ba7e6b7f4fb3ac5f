package timer

import (
	"context"
	"strings"

	"github.com/gantrymq/gantry/message"
)

// A timer gets another time by two records: its replacement, and then its cancellation. A crash or a
// failover may keep only the first, and both timers would be delivered. So the replacement names the
// slot of the original, and whoever delivers or rolls it writes that cancellation first.

// propReplaces is the TIMER_OUT_MS of the timer, with the same topic and unique key, that a timer replaces.
const propReplaces = "TIMER_REPLACES_MS"

// Replace gives an earlier time to each pending timer for which earlier returns one, and returns how
// many there were. A timer without a unique key cannot be cancelled, and is left alone. Replace does
// not wait for a flush, and may be repeated after an error.
func (e *Engine) Replace(ctx context.Context, earlier func(*message.Ext) (due int64, ok bool)) (int, error) {
	e.work.Lock()
	defer e.work.Unlock()
	s, err := e.complete(ctx)
	if s == nil {
		return 0, err
	}
	defer e.Notify()
	var late []entry
	replaced := make(map[digest]int) // the replacements that an interrupted call has left
	err = s.list(ctx, "", func(m *message.Ext) error {
		r, _ := parseRecord(&s.view)
		if r.replacesSlot > 0 {
			replaced[r.original(r.replacesSlot)]++
		} else if due, ok := earlier(m); ok && r.key != "" {
			late = append(late, entry{at: r.at, due: due, id: r.original(r.slot)})
		}
		return nil
	})
	if err != nil {
		return 0, err
	}
	// A cancellation ends all timers of its key and second, so it comes after all their replacements.
	for _, x := range late {
		if replaced[x.id] > 0 {
			replaced[x.id]--
		} else if err := s.putReplacement(ctx, x); err != nil {
			return 0, err
		}
	}
	for _, x := range late {
		if err := s.cancelAgain(ctx, x); err != nil {
			return 0, err
		}
	}
	return len(late), nil
}

// original returns what a timer in a slot shares with its replacement.
func (id identity) original(slot int64) digest {
	id.slot, id.deliverAt, id.rolls = slot, 0, 0
	return id.digest()
}

// putReplacement stores a timer even if its time is over. As an ordinary message it would be delivered
// before the original is cancelled.
func (s *schedule) putReplacement(ctx context.Context, x entry) error {
	r, ok, err := s.read(x.at)
	if !ok {
		return err
	}
	m := s.view.Decode().Message
	m.Topic, m.QueueID = strings.Clone(r.topic), r.queueID
	m.Properties = setNumber(WithoutHistory(WithoutRequest(m.Properties)), propReplaces, r.slot)
	Wrap(&m, x.due, s.env.Precision)
	return s.env.Log.Put(ctx, &m)
}

// cancelReplaced cancels the timer that r replaces, if there is one. Both may be overdue, so the
// cancellation takes effect before delivery continues.
func (s *schedule) cancelReplaced(ctx context.Context, r *record) error {
	if r.replacesSlot <= 0 {
		return nil
	}
	original := r.identity
	original.slot = r.replacesSlot
	if err := putCancellation(ctx, s.env.Log, original); err != nil {
		return err
	}
	b := s.env.Log.Bounds()
	s.rolledTo = b.Assigned
	if s.current != nil {
		s.current.cancelled[original.target(r.key)] = b.End
	}
	return nil
}
