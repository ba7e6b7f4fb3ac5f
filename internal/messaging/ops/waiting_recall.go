package ops

import (
	"math"

	"github.com/gantrymq/gantry/internal/rpc/waitwire"
	"github.com/gantrymq/gantry/message"
)

// recallableTimers lists the soonest timers of the query's topic with their recall handles.
//
// A recall ends all timers of one waitwire.RecallTarget. Whoever copies a timer and recalls it would lose
// those that the list leaves out. So the search covers all timers of the topic, and the list exceeds its
// limit by those that share the target of a listed one. A list with a gap does not promise that.
func (l *listing) recallableTimers() (waitwire.Delays, error) {
	var timers []waitwire.Delayed
	listed, allRead := make(map[waitwire.RecallTarget]bool), true
	complete, err := l.upcomingTimers(math.MaxInt, func(at message.PhysicalOffset, due int64) {
		isFull := len(timers) >= l.query.Limit()
		if isFull && waitwire.RecallSecond(due) > waitwire.RecallSecond(timers[len(timers)-1].Due) {
			return
		}
		m := l.read(at)
		if m == nil {
			allRead = false
			return
		}
		d, ok := l.query.Delayed(l.broker, m, due)
		if !ok || isFull && !listed[d.RecallTarget()] {
			return
		}
		if key := m.UniqKey(); key != "" {
			d.RecallHandle = l.b.recallHandle(d.Topic, key, due)
			listed[d.RecallTarget()] = true
		}
		timers = append(timers, d)
	})
	all := waitwire.Delays{Messages: timers}
	if !complete || !allRead {
		all.Gaps = []waitwire.Gap{{BrokerName: l.broker, Reason: waitwire.GapSearchCut}}
	}
	return all, err
}
