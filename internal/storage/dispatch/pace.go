package dispatch

import "time"

// Waking the dispatcher for each record costs more than dispatching the record, so under
// load it pauses between its rounds.
const (
	// It does so from busyRate records a second on. Below that, the pause would cost waiting readers more
	// than it saves: an idle process sleeps for a whole millisecond.
	busyRate  = 150_000
	busyTime  = 10 * time.Millisecond
	busyPause = 200 * time.Microsecond
	// When no reader has been at the end of a queue for unreadTime, a lower rate is enough.
	// This pause is the one that RocketMQ's dispatcher always makes.
	unreadRate  = 3000
	unreadTime  = 50 * time.Millisecond
	unreadPause = time.Millisecond
)

// pace chooses the pauses of the dispatcher.
type pace struct{ all, unread rateMeter }

// after returns the pause after a round of so many records, or 0 for none. followed says that a
// reader was at the end of a queue meanwhile.
func (p *pace) after(records int, followed bool, now time.Time) time.Duration {
	if followed {
		p.unread = rateMeter{since: now}
	}
	all, unread := p.all.add(records, now, busyTime), p.unread.add(records, now, unreadTime)
	switch {
	case unread >= unreadRate:
		return unreadPause
	case all >= busyRate:
		return busyPause
	}
	return 0
}

// A rateMeter measures records a second.
type rateMeter struct {
	since   time.Time
	records int
	rate    float64
}

// add counts records, and returns the rate of the last complete period, which lasts at least so long.
func (m *rateMeter) add(records int, now time.Time, period time.Duration) float64 {
	m.records += records
	if d := now.Sub(m.since); d >= period {
		*m = rateMeter{since: now, rate: float64(m.records) / d.Seconds()}
	}
	return m.rate
}
