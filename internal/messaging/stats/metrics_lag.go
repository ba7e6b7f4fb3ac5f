package stats

import (
	"context"
	"maps"
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/gantrymq/gantry/internal/messaging/lookup"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/traffic"
	"github.com/gantrymq/gantry/internal/rpc/refused"
	"github.com/gantrymq/gantry/internal/rpc/summarywire"
)

var (
	descIdleGroups = prometheus.NewDesc("gantry_idle_groups",
		"Groups with offsets here that have had no member for longer than the retention. Their abandoned topics have no series.", nodeLabels, nil)
	descIdleLag = prometheus.NewDesc("gantry_idle_groups_lag_messages", "Lag of all idle groups together.", nodeLabels, nil)
)

// unusedGroups has the groups that show no sign of use, by name.
type unusedGroups map[string]summarywire.Unused

func (r *Reporter) unusedGroups() unusedGroups {
	all := make(unusedGroups)
	for _, u := range r.Idle.Usage().Unused {
		all[u.Name] = u
	}
	return all
}

func (all unusedGroups) isIdle(group string) bool {
	u, isUnused := all[group]
	return isUnused && u.IsIdle()
}

// isAbsent reports whether a group is known to have had no member for the retention. Such a group is
// idle, or it waits at zero members for the next message of a quiet topic.
func (all unusedGroups) isAbsent(group string) bool { return all.isIdle(group) || all[group].Watched }

// isSummedUp reports whether the lag of a group in a topic has no series. An idle group keeps that of a
// topic which it has not abandoned, because an autoscaler may watch only that topic.
func (all unusedGroups) isSummedUp(group, topic string) bool {
	u := all[group]
	return all.isIdle(group) && (slices.Contains(u.Abandoned, topic) || !slices.Contains(u.Topics, topic))
}

func (c collector) idleGroups() {
	var count, lag int64
	for _, u := range c.unused {
		if u.IsIdle() && len(u.Topics) > 0 { // a group without offsets here may read at other brokers
			count, lag = count+1, lag+u.Lag
		}
	}
	c.gauge(descIdleGroups, float64(count))
	c.gauge(descIdleLag, float64(lag))
}

// lag tells how far groups are behind, topic by topic. That includes a group that the broker lacks
// while it rejects its members, since their messages wait here all the same.
func (c collector) lag() {
	type groupTopic struct{ group, topic string } // LMQs share a name
	type lagSum struct{ given, retrying, ready, waiting, fullQueues, age, readyAge int64 }
	topics := make(map[string][]string)
	for _, s := range c.Counters.Refused.Recent() {
		if _, exists := c.Groups.Get(s.Group); s.Kind == refused.NoGroup && !exists {
			topics[s.Group] = append(topics[s.Group], s.Topic)
		}
	}
	for _, group := range c.Groups.Names() {
		topics[group] = c.Offsets.Topics(group)
	}
	var sums map[groupTopic]lagSum
	c.Lookup.Report(context.Background(), func(r *lookup.Report) {
		meter := NewLagMeter(&c.LagEnv, r)
		sums = make(map[groupTopic]lagSum)
		for _, group := range slices.Sorted(maps.Keys(topics)) {
			for _, name := range slices.DeleteFunc(meter.TopicsOf(group, topics[group]), c.Topics.IsSystem) {
				if c.unused.isSummedUp(group, name) {
					continue
				}
				key := groupTopic{group, traffic.CountedAs(name)}
				sum := sums[key]
				for _, q := range meter.Measure(group, name) {
					sum.given, sum.ready = sum.given+q.InFlight.Count, sum.ready+q.Ready.Count
					sum.readyAge = max(sum.readyAge, meter.Age(name, q.ID, q.Ready.Join(q.Behind)))
					sum.waiting, sum.retrying = sum.waiting+q.Behind.Count, sum.retrying+q.Retrying.Count
					if q.IsFull {
						sum.fullQueues++
					}
					sum.age = max(sum.age, sum.readyAge, meter.Age(name, q.ID, q.InFlight.Join(q.Retrying)))
				}
				sums[key] = sum
			}
		}
	})
	for key, sum := range sums {
		lag, isRetry := sum.given+sum.retrying+sum.ready+sum.waiting, metadata.IsRetryTopic(key.topic)
		// An absent group for which nothing waits keeps only the series that an autoscaler reads.
		isQuiet := lag == 0 && c.unused.isAbsent(key.group)
		if isQuiet && isRetry {
			continue
		}
		labels := []string{key.topic, key.group, yes(isRetry), yes(isSystemGroup(key.group))}
		c.gauge(descLag, float64(lag), labels...)
		if isQuiet {
			continue
		}
		c.gauge(descInflight, float64(sum.given), labels...)
		c.gauge(descReady, float64(sum.ready), labels...)
		if sum.retrying > 0 || c.Pops.Pops(key.group, key.topic) {
			c.out <- prometheus.MustNewConstMetric(descRetrying, prometheus.GaugeValue, float64(sum.retrying), key.topic, key.group)
		}
		c.gauge(descLagLatency, float64(sum.age), labels...)
		c.gauge(descQueueing, float64(sum.readyAge), labels...)
		g, hasGroup := c.Groups.Get(key.group)
		t, hasTopic := c.Topics.Get(key.topic)
		if sum.waiting > 0 || !isRetry && hasGroup && hasTopic && metadata.IsOrderedByKeyIn(g, t) {
			c.out <- prometheus.MustNewConstMetric(descKeyWaiting, prometheus.GaugeValue, float64(sum.waiting), key.topic, key.group)
			c.out <- prometheus.MustNewConstMetric(descKeyFull, prometheus.GaugeValue, float64(sum.fullQueues), key.topic, key.group)
		}
	}
}
