package stats

import (
	"slices"

	"github.com/prometheus/client_golang/prometheus"
)

var descUnreadExpired = prometheus.NewDesc("gantry_expired_unread_messages_total", "Messages that expired or were purged before a group had read them.",
	slices.Concat(nodeLabels, []string{"topic", "consumer_group"}), nil)

func (c collector) unreadExpired() {
	for _, n := range c.Ops.UnreadExpired() {
		c.counter(descUnreadExpired, float64(n.Messages), n.Topic, n.Group)
	}
}
