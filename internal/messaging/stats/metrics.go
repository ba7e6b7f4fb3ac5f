package stats

import (
	"strconv"
	"unicode/utf8"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/traffic"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/prometheus/client_golang/prometheus"
)

// processors are upstream's thread pools, whose queues it shows: there are none
// here, so nothing waits in them.
var processors = []string{
	"send", "async_put", "pull", "ack", "query_message", "client_manager", "heartbeat", "lite_pull", "transaction", "consumer_manager", "admin", "reply",
}

// Labels of every metric, then those of some.
var (
	nodeLabels  = []string{"cluster", "node_type", "node_id"}
	topicLabels = []string{"topic", "message_type", "is_system"}
	groupLabels = []string{"topic", "consumer_group", "is_system"}
	lagLabels   = []string{"topic", "consumer_group", "is_retry", "is_system"}
	diskLabels  = []string{"storage_type", "storage_medium"}
)

func desc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("rocketmq_"+name, help, append(append([]string(nil), nodeLabels...), labels...), nil)
}

var (
	descPermission     = desc("broker_permission", "Permission of the broker: 4 read, 2 write, 6 both.")
	descDraining       = prometheus.NewDesc("gantry_broker_draining", "1 while the broker is being taken out of its cluster, else 0.", nil, nil)
	descDuplicates     = prometheus.NewDesc("gantry_duplicates_dropped_total", "Messages that were dropped because their topic had them already, within its window.", []string{"topic"}, nil)
	descDifferent      = prometheus.NewDesc("gantry_duplicates_different_total", "Sends that were not stored for their dedup key, although their content differed from the first copy's.", []string{"topic"}, nil)
	descUnchecked      = prometheus.NewDesc("gantry_duplicate_checks_failed_total", "Sends that were stored although their check for duplicates was incomplete.", []string{"topic"}, nil)
	descMessagesIn     = desc("messages_in_total", "Messages stored.", topicLabels...)
	descMessagesOut    = desc("messages_out_total", "Messages delivered to consumers.", groupLabels...)
	descThroughputIn   = desc("throughput_in_total", "Bytes of the records stored.", topicLabels...)
	descThroughputOut  = desc("throughput_out_total", "Bytes of the records delivered to consumers.", groupLabels...)
	descMessageSize    = desc("message_size", "Size of each stored record, in bytes.", topicLabels...)
	descDLQ            = desc("send_to_dlq_messages_total", "Messages that became dead letters of a group.", groupLabels...)
	descLatency        = desc("rpc_latency_milliseconds", "Time from a remoting request or a gRPC call to its response.", "protocol_type", "request_code", "response_code", "is_long_polling", "result")
	descProducers      = desc("producer_connections", "Producers by language, version and protocol.", "language", "version", "protocol_type")
	descConsumers      = desc("consumer_connections", "Consumers by group, language, version and protocol.", "consumer_group", "language", "version", "consume_mode", "protocol_type", "is_system")
	descLag            = desc("consumer_lag_messages", "Messages that a group has not consumed.", lagLabels...)
	descLagLatency     = desc("consumer_lag_latency_milliseconds", "Age of the oldest message that a group has not consumed.", lagLabels...)
	descInflight       = desc("consumer_inflight_messages", "Messages that consumers of a group have, and have neither consumed nor given back.", lagLabels...)
	descQueueing       = desc("consumer_queueing_latency_milliseconds", "Age of the oldest message that was not delivered to a group yet.", lagLabels...)
	descReady          = desc("consumer_ready_messages", "Messages that a consumer of a group would get now.", lagLabels...)
	descRetrying       = prometheus.NewDesc("gantry_consumer_retrying_messages", "Popped messages that a consumer has given back, and that wait for their retry.", []string{"topic", "consumer_group"}, nil)
	descKeyWaiting     = prometheus.NewDesc("gantry_consumer_waiting_for_key_messages", "Messages that wait behind an earlier one of their key, or of their queue if the group is ordered by queue.", []string{"topic", "consumer_group"}, nil)
	descKeyFull        = prometheus.NewDesc("gantry_consumer_queues_held_by_key", "Queues that a group which is ordered by key has stopped reading, because as many messages wait behind earlier ones of their keys as popMaxWaitingByKey or the memory quota allows.", []string{"topic", "consumer_group"}, nil)
	descTopics         = desc("topic_number", "Number of topics.")
	descGroups         = desc("consumer_group_number", "Number of consumer groups.")
	descHalf           = desc("half_messages", "Half messages whose outcome is open.", "topic")
	descCommitted      = desc("commit_messages_total", "Transactions committed.", "topic")
	descRolledBack     = desc("rollback_messages_total", "Transactions rolled back.", "topic")
	descFinish         = desc("finish_message_latency_milliseconds", "Seconds from the birth of a transaction to its commit. As in RocketMQ, the metric's name has the wrong unit.", "topic")
	descStorage        = desc("storage_size_bytes", "Bytes in use on the file system of the store.", diskLabels...)
	descFlushBehind    = desc("storage_flush_behind_bytes", "Bytes of the log not on stable storage.", diskLabels...)
	descDispatchBehind = desc("storage_dispatch_behind_bytes", "Bytes of the log that cannot be read by queue yet.", diskLabels...)
	descReserve        = desc("storage_message_reserve_time_milliseconds", "Age of the oldest message.", diskLabels...)

	descWatermark    = desc("processor_watermark", "Requests that are running (all), waiting (held), or waiting pulls (held_pull). It is 0 for RocketMQ's thread pools.", "processor")
	descDamaged      = prometheus.NewDesc("gantry_store_damaged_reads_total", "Reads that met corrupt data.", nil, nil)
	descWriteErrors  = prometheus.NewDesc("gantry_store_write_errors_total", "Failed writes of queues, index, checkpoint or delay offsets.", nil, nil)
	descSyncs        = prometheus.NewDesc("gantry_store_syncs_total", "Syncs of the commit log. A batch and parallel sends share one.", nil, nil)
	descSyncTime     = prometheus.NewDesc("gantry_store_sync_seconds_total", "Time spent in syncs of the commit log. Divided by gantry_store_syncs_total, it is how long a sync takes. Under SYNC_FLUSH each send waits for one.", nil, nil)
	descScrubPasses  = prometheus.NewDesc("gantry_store_scrub_passes_total", "Completed passes of the scrub, the background check.", nil, nil)
	descScrubBytes   = prometheus.NewDesc("gantry_store_scrub_bytes", "Bytes that the scrub verified in this pass, or in the last one.", nil, nil)
	descScrubDamage  = prometheus.NewDesc("gantry_store_scrub_findings", "Corrupt ranges that the scrub found in this pass, or in the last one.", nil, nil)
	descMissingFiles = prometheus.NewDesc("gantry_store_missing_files_total", "Files that another process has removed or truncated under the running broker. A consume queue is counted as one file.", nil, nil)
	descReadOnly     = prometheus.NewDesc("gantry_store_read_only", "1 when a failed sync or a missing file made the store read-only until a restart.", nil, nil)
	descDiskFull     = prometheus.NewDesc("gantry_store_disk_full", "1 while messages are rejected because the disk is full.", nil, nil)
	descDiskUsed     = prometheus.NewDesc("gantry_store_disk_used_ratio", "Used share of the fullest file system that the store writes to, from 0 to 1.", nil, nil)
	descDiskRemoval  = prometheus.NewDesc("gantry_store_disk_removal_ratio", "Used share above which the oldest messages are removed, also those that groups need; 1 unless cleanFileForciblyEnable is true.", nil, nil)
	descDiskRoom     = prometheus.NewDesc("gantry_store_disk_room_bytes", "Bytes by which the store can grow until messages are rejected. Files that are deleted when the disk needs their space count as free.", nil, nil)
	descDiskRefusal  = prometheus.NewDesc("gantry_store_disk_refusal_ratio", "Used share above which messages are rejected.", nil, nil)
	descConnections  = prometheus.NewDesc("gantry_connections", "Open remoting connections of the broker.", nil, nil)
	descRefusedConns = prometheus.NewDesc("gantry_connections_refused_total", "Remoting connections that were closed because there were too many.", nil, nil)
	descLostHalves   = prometheus.NewDesc("gantry_transactions_lost_total", "Half messages removed or corrupt before their outcome was known.", nil, nil)
)

// Describe implements prometheus.Collector. The metrics are made when they are
// asked for, so there is nothing to tell ahead.
func (r *Reporter) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (r *Reporter) Collect(out chan<- prometheus.Metric) {
	cfg := r.Settings()
	c := collector{r, out, []string{settings.ClusterName.Of(cfg), "broker", settings.BrokerName.Of(cfg)}, r.unusedGroups()}
	c.traffic()
	c.connections()
	c.lag()
	c.idleGroups()
	c.pops()
	c.deadLetters()
	c.limits()
	c.unreadExpired()
	c.subscriptionConflicts()
	c.archive()
	c.storage()
	c.holds()
	c.access()
	c.replication()
	c.backup()
	c.timers()
	c.clock()
	r.Requests.rpc(c)
	r.Counters.Calls.rpc(c)
	c.creations()
	CollectMalformed(out, "broker", r.Malformed)
	c.gauge(descPermission, float64(settings.BrokerPermission.Of(cfg)))
	c.plain(descDraining, prometheus.GaugeValue, oneIf(r.Topics.Drain() != nil))
	c.gauge(descTopics, float64(r.Topics.Len()))
	c.gauge(descGroups, float64(r.Groups.Len()))
	for topic, n := range r.Transactions.OpenByTopic() {
		c.gauge(descHalf, float64(n), topic)
	}
	c.plain(descLostHalves, prometheus.CounterValue, float64(r.Transactions.Stats().Lost))
}

// collector sends metrics of one broker.
type collector struct {
	*Reporter
	out    chan<- prometheus.Metric
	node   []string
	unused unusedGroups
}

func (c collector) send(d *prometheus.Desc, kind prometheus.ValueType, v float64, labels []string) {
	c.out <- prometheus.MustNewConstMetric(d, kind, v, append(append([]string(nil), c.node...), labels...)...)
}

func (c collector) gauge(d *prometheus.Desc, v float64, labels ...string) {
	c.send(d, prometheus.GaugeValue, v, labels)
}

func (c collector) counter(d *prometheus.Desc, v float64, labels ...string) {
	c.send(d, prometheus.CounterValue, v, labels)
}

// plain is for metrics of our own, which have no labels.
func (c collector) plain(d *prometheus.Desc, kind prometheus.ValueType, v float64) {
	c.out <- prometheus.MustNewConstMetric(d, kind, v)
}

func yes(b bool) string { return strconv.FormatBool(b) }

// isSystemGroup gives the label is_system, by which alerts leave a group out.
func isSystemGroup(name string) bool {
	return metadata.IsSystemGroup(name) || name == metadata.ReceiveGroup
}

func (c collector) traffic() {
	topics, groups := c.Counters.snapshot()
	for name, t := range topics {
		for k := range traffic.Kinds {
			in := &t.in[k]
			if in.count.Load() == 0 {
				continue
			}
			labels := []string{name, k.String(), yes(c.Topics.IsSystem(name))}
			c.counter(descMessagesIn, float64(in.count.Load()), labels...)
			c.counter(descThroughputIn, float64(in.bytes.Load()), labels...)
			c.histogram(descMessageSize, &in.sizes, sizeBounds, labels...)
		}
		if n := t.committed.Load(); n > 0 {
			c.counter(descCommitted, float64(n), name)
			c.histogram(descFinish, &t.finish, finishBounds, name)
		}
		if t.delays.count.Load() > 0 && utf8.ValidString(name) { // a corrupt record may name any topic
			c.histogram(descDelays, &t.delays, delayBounds, "local", "disk", name)
		}
		if n := t.duplicates.Load(); n > 0 {
			c.out <- prometheus.MustNewConstMetric(descDuplicates, prometheus.CounterValue, float64(n), name)
		}
		if n := t.different.Load(); n > 0 {
			c.out <- prometheus.MustNewConstMetric(descDifferent, prometheus.CounterValue, float64(n), name)
		}
		if n := t.unchecked.Load(); n > 0 {
			c.out <- prometheus.MustNewConstMetric(descUnchecked, prometheus.CounterValue, float64(n), name)
		}
		if n := t.rolledBack.Load(); n > 0 {
			c.counter(descRolledBack, float64(n), name)
		}
	}
	for k, g := range groups {
		if c.unused.isAbsent(k.group) {
			continue
		}
		labels := []string{k.topic, k.group, yes(c.Topics.IsSystem(k.topic) || isSystemGroup(k.group))}
		if g.gets.sum.Load() > 0 {
			c.counter(descMessagesOut, float64(g.gets.sum.Load()), labels...)
			c.counter(descThroughputOut, float64(g.bytes.sum.Load()), labels...)
		}
		if n := g.dead.Load(); n > 0 {
			c.counter(descDLQ, float64(n), labels...)
		}
	}
}

// histogram sends a histogram of a topic.
func (c collector) histogram(d *prometheus.Desc, h *tally, bounds []float64, labels ...string) {
	if settings.TopicHistograms.Of(c.Settings()) {
		c.tally(d, h, bounds, labels...)
	}
}

func (c collector) tally(d *prometheus.Desc, h *tally, bounds []float64, labels ...string) {
	labels = append(append([]string(nil), c.node...), labels...)
	c.out <- prometheus.MustNewConstHistogram(d, uint64(h.count.Load()), float64(h.sum.Load()), h.buckets(bounds), labels...)
}

func (c collector) storage() {
	st := c.Store.Stats()
	where := []string{"local", "disk"}
	used, _, _ := c.diskUse()
	c.gauge(descStorage, float64(used), where...)
	c.gauge(descFlushBehind, float64(st.EndOffset-st.FlushedOffset), where...)
	c.gauge(descDispatchBehind, float64(st.EndOffset-st.DispatchedTo), where...)
	if t, err := c.Store.EarliestTime(); err == nil {
		c.gauge(descReserve, float64(c.Now()-t), where...)
	}
	c.plain(descDamaged, prometheus.CounterValue, float64(st.DamagedReads))
	c.plain(descWriteErrors, prometheus.CounterValue, float64(st.WriteErrors))
	c.plain(descSyncs, prometheus.CounterValue, float64(st.Syncs))
	c.plain(descSyncTime, prometheus.CounterValue, st.SyncTime.Seconds())
	c.plain(descScrubPasses, prometheus.CounterValue, float64(st.Scrub.Passes))
	c.plain(descScrubBytes, prometheus.GaugeValue, float64(st.Scrub.Bytes))
	c.plain(descScrubDamage, prometheus.GaugeValue, float64(st.Scrub.Findings))
	if c.Files != nil {
		c.plain(descMissingFiles, prometheus.CounterValue, float64(c.Files.Files()))
	}
	c.plain(descReadOnly, prometheus.GaugeValue, oneIf(st.Failure != nil))
	c.plain(descDiskFull, prometheus.GaugeValue, oneIf(st.DiskFull))
	c.disk()
	s := c.Connections()
	c.plain(descConnections, prometheus.GaugeValue, float64(s.Conns))
	c.plain(descRefusedConns, prometheus.CounterValue, float64(s.Refused))
	for _, name := range processors {
		c.gauge(descWatermark, 0, name)
	}
	c.gauge(descWatermark, float64(s.InFlight), "all")
	c.gauge(descWatermark, float64(s.Held), "held")
	c.gauge(descWatermark, float64(c.HeldPulls()), "held_pull")
}

func (c collector) disk() {
	if used, err := c.Store.DiskUsedPercent(); err == nil {
		c.plain(descDiskUsed, prometheus.GaugeValue, used/100)
	}
	limits := c.Store.Tuning()
	if !limits.CleanForcibly {
		limits.DiskCleanForciblyPercent = 100
	}
	c.plain(descDiskRemoval, prometheus.GaugeValue, limits.DiskCleanForciblyPercent/100)
	c.plain(descDiskRefusal, prometheus.GaugeValue, limits.DiskWarningPercent/100)
}

func oneIf(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
