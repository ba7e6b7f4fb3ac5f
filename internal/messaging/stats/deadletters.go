package stats

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/gantrymq/gantry/internal/rpc/letterwire"
)

var descDeadLetters = prometheus.NewDesc("gantry_dead_letters", "Dead letters of a group that have not been resent or purged. Only a master reports them.", []string{"consumer_group"}, nil)

// tallyPatience bounds the time that a scrape gives to dead letters which the broker has not examined yet.
// The next scrape continues with them.
const tallyPatience = 3 * time.Second

func (c collector) deadLetters() {
	ctx, cancel := context.WithTimeout(context.Background(), tallyPatience)
	defer cancel()
	for _, topic := range c.DeadLetters.CountedTopics() {
		tallies, err := c.DeadLetters.Tally(ctx, topic)
		if err != nil { // no value is better than a wrong one
			continue
		}
		var all int64
		for _, t := range tallies {
			open, _ := t.Count(t.From, t.To)
			all += open
		}
		group, _ := letterwire.GroupOf(topic)
		c.out <- prometheus.MustNewConstMetric(descDeadLetters, prometheus.GaugeValue, float64(all), group)
	}
}
