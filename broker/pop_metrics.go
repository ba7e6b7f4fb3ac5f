package broker

import (
	"slices"

	"github.com/prometheus/client_golang/prometheus"
)

var (
	descPopAcked       = popDesc("acked_total", "Popped messages that were acknowledged.")
	descPopRedelivered = popDesc("redelivered_total", "Popped messages that became visible again.")
	descPopStale       = popDesc("stale_handles_total", "Acks and changes that came too late or named no popped message.")
)

func popDesc(name, help string) *prometheus.Desc {
	return prometheus.NewDesc("gantry_pop_"+name, help, slices.Concat(nodeLabels, []string{"topic", "consumer_group"}), nil)
}

func (c collector) pops() {
	for _, n := range c.b.ops.PopCounts() {
		c.counter(descPopAcked, float64(n.Acked), n.Topic, n.Group)
		c.counter(descPopRedelivered, float64(n.Redelivered), n.Topic, n.Group)
		c.counter(descPopStale, float64(n.Stale), n.Topic, n.Group)
	}
}
