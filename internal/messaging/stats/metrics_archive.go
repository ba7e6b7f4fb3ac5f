package stats

import (
	"slices"

	"github.com/prometheus/client_golang/prometheus"
)

var (
	descArchiveErrors = prometheus.NewDesc("gantry_archive_errors_total", "Reads and writes of the archive that have failed.", nodeLabels, nil)
	descArchiveLost   = prometheus.NewDesc("gantry_archive_lost_messages_total", "Messages that a full disk has removed before they were in the archive.", nodeLabels, nil)
	descArchived      = prometheus.NewDesc("gantry_archive_messages", "Queue offsets of a topic that are in the archive.", slices.Concat(nodeLabels, []string{"topic"}), nil)
	descUnarchived    = prometheus.NewDesc("gantry_archive_pending_messages", "Messages of a topic that are to be archived and are only in the log.", slices.Concat(nodeLabels, []string{"topic"}), nil)
)

func (c collector) archive() {
	status := c.Ops.ArchiveStatus()
	c.counter(descArchiveErrors, float64(status.Errors))
	c.counter(descArchiveLost, float64(status.Dropped))
	for _, t := range status.Topics {
		c.gauge(descArchived, float64(t.Archived), t.Topic)
		c.gauge(descUnarchived, float64(t.Pending), t.Topic)
	}
}
