package metadata

import (
	"strconv"
	"strings"
)

// The attributes that limit a group's consumers and a topic's producers on one broker. RocketMQ
// does not have them. Package throttle enforces them.
const (
	AttrConsumeRate   = "consume.rate"   // messages a second
	AttrConsumePaused = "consume.paused" // true stands for the rate 0, and leaves consume.rate as it is
	AttrSendRate      = "send.rate"      // messages a second
	AttrSendBytes     = "send.bytes"     // bytes of bodies a second
)

// The highest limits.
const (
	MaxRate      = 1_000_000_000
	MaxSendBytes = 1 << 40
)

var (
	consumeRate = limitAttribute(0, MaxRate)
	sendRate    = limitAttribute(1, MaxRate)
	sendBytes   = limitAttribute(1, MaxSendBytes)
)

func limitAttribute(least, most int64) attribute {
	a := attribute{changeable: true, min: least, max: most}
	a.lacking = func(value string) string {
		if _, ok := a.number(value); ok {
			return ""
		}
		return "its value is not an integer within the bounds"
	}
	return a
}

// number returns the value of an integer attribute. ok is false if it is absent or out of bounds.
func (a attribute) number(value string) (n int64, ok bool) {
	if value == "" { // saves the allocation of an error for each topic without the attribute
		return 0, false
	}
	n, err := strconv.ParseInt(value, 10, 64)
	if err != nil || n < a.min || n > a.max {
		return 0, false
	}
	return n, true
}

// A ConsumeLimit says how fast a broker delivers to a group. The zero value is no limit.
type ConsumeLimit struct {
	HasRate bool
	Rate    int64
	Paused  bool // by AttrConsumePaused or by the rate 0
}

// ConsumeLimitOf returns the limit in a group's attributes.
func ConsumeLimitOf(attributes map[string]string) (l ConsumeLimit) {
	l.Rate, l.HasRate = consumeRate.number(attributes[AttrConsumeRate])
	l.Paused = l.HasRate && l.Rate == 0 || strings.EqualFold(attributes[AttrConsumePaused], "true")
	return l
}

// A SendLimit says how much a broker takes for a topic in a second. 0 is no limit.
type SendLimit struct{ Messages, Bytes int64 }

// SendLimitOf returns the limit in a topic's attributes.
func SendLimitOf(attributes map[string]string) (l SendLimit) {
	l.Messages, _ = sendRate.number(attributes[AttrSendRate])
	l.Bytes, _ = sendBytes.number(attributes[AttrSendBytes])
	return l
}

// checkLimitable rejects a limit for a group by which the tools read. They would take a message
// that is held back for one that does not exist.
func checkLimitable(group string, attributes map[string]string) error {
	if IsBuiltInGroup(group) && group != ReceiveGroup && ConsumeLimitOf(attributes) != (ConsumeLimit{}) {
		return invalid(group, " is a system group, which takes neither ", AttrConsumeRate, " nor ", AttrConsumePaused)
	}
	return nil
}

// WatchLimits calls f with the limit of each group, now and whenever a group is changed, copied
// from a master or deleted. f must not change the groups. A later call replaces f.
func (g *Groups) WatchLimits(f func(group string, l ConsumeLimit)) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.table.watch(func(name string, e *groupEntry) {
		var l ConsumeLimit
		if e != nil {
			l = ConsumeLimitOf(e.config.Attributes)
		}
		f(name, l)
	})
}

// WatchLimits is Groups.WatchLimits for topics.
func (t *Topics) WatchLimits(f func(topic string, l SendLimit)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.table.watch(func(name string, e *topicEntry) {
		var l SendLimit
		if e != nil {
			l = SendLimitOf(e.config.Attributes)
		}
		f(name, l)
	})
}
