package ops

import (
	"github.com/gantrymq/gantry/internal/storage/timer"
	"github.com/gantrymq/gantry/message"
)

// admitTimer checks the time that a new message asks for. The store repeats the
// checks, but sees the time of a transactional message only at its commit.
func (b *Broker) admitTimer(m *message.Message, k Kind) error {
	if level, _ := m.DelayLevel(); level > 0 && k != Transaction || !timer.Applies(m.Topic) {
		return nil
	}
	now := b.env.Now()
	r, err := timer.Requested(m.Properties, now)
	switch {
	case err != nil:
		return putError(err)
	case r.Due > now && b.env.Config().NoTimers:
		return errorf(ErrNoTimers, "%s asks for a delay of its own length; this broker takes delay levels only", r.Property)
	case k != Transaction || r.Due <= now:
	case r.Cancels:
		return errorf(ErrIllegalTimer, "%s stands in a transaction", timer.PropCancels)
	case len(m.Properties) > message.MaxPropertiesSize-commitRoom:
		return errorf(ErrIllegalTimer, "the properties have %d bytes, at most %d in a transaction", len(m.Properties), message.MaxPropertiesSize-commitRoom)
	}
	return putError(r.Within(now, b.timerMaxDelay))
}

// commitRoom is left free in the properties of a transactional timer, for what the
// half message, the commit and the timer add.
const commitRoom = 1024
