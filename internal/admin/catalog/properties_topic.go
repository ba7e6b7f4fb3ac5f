package catalog

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"strconv"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/phrase"
	"github.com/gantrymq/gantry/internal/messaging/lifetime"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/remoting"
)

type (
	topicConfig   = remoting.TopicConfig
	topicDraft    = draft[topicConfig]
	topicWeighing = weighing[topicConfig]
)

// TopicKind describes topics.
var TopicKind = &Kind[topicConfig]{
	Noun: "topic", Properties: topicProperties, Valid: nameCheck("topic", metadata.ValidTopic), Defaults: admin.NewTopicConfig, Portable: portableTopic,
	Names: TopicNames, Copies: TopicCopies, configAt: (*admin.Admin).TopicConfigAt,
	writeList: (*admin.Admin).UpdateTopics, afterList: updateOrder,
	TableAt: func(a *admin.Admin, ctx context.Context, addr string) (map[string]topicConfig, error) {
		table, err := a.TopicConfigs(ctx, addr)
		return table.Topics, err
	},
	name:       func(t *topicConfig) string { return t.TopicName },
	attributes: func(t *topicConfig) *map[string]string { return &t.Attributes },
	changes:    metadata.WantedAttributes.ForTopic,
	harm:       weighTopicAttributes,
}

// These two read TopicKind, so they cannot stand in its initializer.
func init() { TopicKind.Write, TopicKind.review = writeTopic, reviewQueues }

// topicProperties is in the order in which properties are shown and applied.
var topicProperties = []*Property[topicConfig]{
	{
		Word: "type", Attribute: "message.type", OldName: "messageType", Value: messageTypes(), listed: listedAlways,
		Label: phrase.Of("Message type"), Help: phrase.Of("the only kind of messages that gRPC clients may send"),
		get:  func(t *topicConfig) string { return cmp.Or(metadata.MessageType(t), "UNSPECIFIED") },
		harm: weighType, Risk: "from `fifo`, or from or to `lite`, while the topic has messages",
	},
	{
		Word: "queues", Short: "q", Value: Number(1, metadata.MaxNewQueueNums), listed: listedAlways, NoField: true,
		Help: phrase.Of("queues on each broker"),
		get:  queuesOf, put: putQueues,
		Risk: "as for `write-queues` and `read-queues`",
	},
	{
		Word: "write-queues", OldName: "writeQueueNums", Value: Number(0, metadata.MaxNewQueueNums), listed: listedNever,
		Label: phrase.Of("Write queues"), Help: phrase.Of("the queues of each broker that producers write; lower these first"),
		field: func(t *topicConfig) any { return &t.WriteQueueNums },
		harm:  weighWriteQueues, Risk: "to more than `read-queues`; or to any other number, if the topic has messages and is FIFO, lite, compacted, or read by an ordered group",
	},
	{
		Word: "read-queues", OldName: "readQueueNums", Value: Number(0, metadata.MaxNewQueueNums), listed: listedNever,
		Label: phrase.Of("Read queues"), Help: phrase.Of("the queues of each broker that consumers read"),
		field: func(t *topicConfig) any { return &t.ReadQueueNums },
		harm:  weighReadQueues, Risk: "to fewer, while the dropped queues have messages",
	},
	{
		Word: "retention", Attribute: metadata.AttrReserveTime, Value: wholeHours, listed: listedAlways,
		Label: phrase.Of("Retention"), Help: phrase.Of("how long it keeps messages: 6h, 30d, forever, or default for the broker's time"),
		get:  func(t *topicConfig) string { return storedHours(lifetime.PolicyOf(t, lifetime.AnyBroker).Asked) },
		harm: weighRetention, Risk: "to a shorter time, while messages are older than that",
	},
	{
		Word: "permission", OldName: "perm", Value: permissions(), listed: listedAlways,
		Label: phrase.Of("Permission"), Help: phrase.Of("what clients may do"),
		field: func(t *topicConfig) any { return &t.Perm }, put: putPermission,
		describe: func(t *topicConfig) string { return permissionWords[t.Perm&readWrite] },
		harm:     weighPermission, Risk: "to `write-only`; to `none` while the topic has messages",
	},
	{
		Word: "send-rate", Attribute: metadata.AttrSendRate, OldName: "sendRate", Value: limit(Number(1, metadata.MaxRate)), unit: "messages",
		Label: phrase.Of("Send limit in messages/s"), Help: phrase.Of("messages a second to each broker, or unlimited"),
	},
	{
		Word: "send-bytes", Attribute: metadata.AttrSendBytes, OldName: "sendBytes", Value: limit(bytesUpTo(metadata.MaxSendBytes)), unit: "bytes",
		Label: phrase.Of("Send limit in bytes/s"), Help: phrase.Of("bytes a second to each broker, such as 10MiB, or unlimited"),
	},
	{
		Word: "dedup", Attribute: metadata.AttrDedup, Value: dedupWindow,
		Label: phrase.Of("Window for duplicates"), Help: phrase.Of("drop a send that repeats a dedup key or an id within this time, from 10s to 24h; default is 5m for dedup keys only, and off drops nothing"),
	},
	{
		Word: "compaction", Attribute: metadata.AttrCleanupPolicy, Value: Switch,
		Label: phrase.Of("Compaction"), Help: phrase.Of("keep the newest message of each key; only for a new topic"),
		get: func(t *topicConfig) string { return strconv.FormatBool(lifetime.IsCompacted(t)) },
		put: func(d *topicDraft, on string) {
			if on == "true" && d.exists && !lifetime.IsCompacted(&d.config) && d.attributes[metadata.AttrArchiveID] == nil { // with its archive, a topic may get it back
				d.err = &metadata.InvalidError{Reason: "compaction can only be set when the topic is created, since it keeps only the newest message of each key; create another topic"}
			}
			d.setAttribute(metadata.AttrCleanupPolicy, map[string]string{"true": "COMPACTION", "false": "DELETE"}[on])
		},
		harm: weighCompaction,
	},
	{
		Word: "order", Value: Switch, NoFlag: true, NoField: true,
		Help:  phrase.Of("keep the order as a FIFO topic does, but accept any message; set by an administrator, it also fixes the list of its queues in the name servers"),
		field: func(t *topicConfig) any { return &t.Order },
		harm:  weighFixedOrder, Risk: "to `false`, while the topic has messages",
	},
	plainField("topicFilterType", OneOf(remoting.FilterTypeSingle, "MULTI_TAG"), func(t *topicConfig) any { return &t.TopicFilterType }),
	{
		Word: "topicSysFlag", Value: Number(0, math.MaxInt32), NoFlag: true, NoField: true,
		Help:  phrase.Of("RocketMQ's field of this name"),
		field: func(t *topicConfig) any { return &t.TopicSysFlag },
		get: func(t *topicConfig) string { // the other bits are the broker's
			return fmt.Sprint(t.TopicSysFlag & (metadata.TopicFlagUnit | metadata.TopicFlagUnitSub))
		},
	},
}

func queuesOf(t *topicConfig) string {
	if t.WriteQueueNums != t.ReadQueueNums {
		return fmt.Sprintf("%d read, %d write", t.ReadQueueNums, t.WriteQueueNums)
	}
	return fmt.Sprint(t.ReadQueueNums)
}

func putQueues(d *topicDraft, stored string) {
	n, _ := strconv.ParseInt(stored, 10, 32) // Number has checked it
	d.config.ReadQueueNums, d.config.WriteQueueNums = int32(n), int32(n)
}

const readWrite = remoting.PermRead | remoting.PermWrite

var permissionWords = map[int32]string{readWrite: "read-write", remoting.PermRead: "read-only", remoting.PermWrite: "write-only", 0: "none"}

func putPermission(d *topicDraft, stored string) {
	t := &d.config
	if all, err := strconv.ParseInt(stored, 10, 32); err == nil {
		t.Perm = int32(all)
	}
	for bits, word := range permissionWords {
		if word == stored {
			t.Perm = t.Perm&^readWrite | bits
		}
	}
	t.TopicSysFlag &^= admin.TopicFlagSpreading // a later spread must not undo the permission
}

// portableTopic leaves out the id of the archive, and a reserve.time that nobody has put into
// effect: sending that one to a broker would.
func portableTopic(t topicConfig) topicConfig {
	t.Attributes = maps.Clone(t.Attributes)
	delete(t.Attributes, metadata.AttrArchiveID)
	if lifetime.PolicyOf(&t, lifetime.AnyBroker).Set == 0 {
		delete(t.Attributes, metadata.AttrReserveTime)
	}
	return t
}
