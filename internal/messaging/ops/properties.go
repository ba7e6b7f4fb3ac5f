package ops

import (
	"slices"
	"strconv"
	"strings"

	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/message"
)

// brokerProperties are the message properties that the broker adds to every new message. They are
// encoded once for each snapshot of the settings, not for each send.
type brokerProperties struct {
	cfg    *settings.Values
	single propertyList // region, trace switch and cluster
	batch  propertyList // region and trace switch
}

// currentProperties returns the brokerProperties, which it rebuilds when a setting changes.
func (b *Broker) currentProperties() *brokerProperties {
	props, cfg := b.properties.Load(), b.env.Settings()
	if props == nil || props.cfg != cfg {
		pairs := []string{
			message.PropMsgRegion, settings.RegionID.Of(cfg),
			message.PropTraceSwitch, strconv.FormatBool(settings.TraceOn.Of(cfg)),
			message.PropCluster, settings.ClusterName.Of(cfg),
		}
		props = &brokerProperties{cfg: cfg, single: newPropertyList(pairs), batch: newPropertyList(pairs[:4])}
		b.properties.Store(props)
	}
	return props
}

// A propertyList is a list of message properties together with their encoding.
type propertyList struct {
	pairs   []string // name and value in turn
	encoded message.Properties
}

func newPropertyList(pairs []string) propertyList {
	var encoded strings.Builder
	for pair := range slices.Chunk(pairs, 2) {
		encoded.WriteString(pair[0] + "\x01" + pair[1] + "\x02")
	}
	return propertyList{pairs, message.Properties(encoded.String())}
}

// without returns the list of those properties of l that p lacks.
func (l *propertyList) without(p message.Properties) *propertyList {
	own := p.Map()
	var lacking []string
	for pair := range slices.Chunk(l.pairs, 2) {
		if own[pair[0]] == "" {
			lacking = append(lacking, pair...)
		}
	}
	if len(lacking) == len(l.pairs) {
		return l
	}
	return new(newPropertyList(lacking))
}

// appendTo returns p, which has none of their names, with the properties of l. It takes the memory
// from the end of to.
func (l *propertyList) appendTo(to *strings.Builder, p message.Properties) message.Properties {
	start := to.Len()
	to.Grow(l.sizeWith(p))
	to.WriteString(string(p))
	if p != "" && p[len(p)-1] != '\x02' {
		to.WriteByte('\x02')
	}
	to.WriteString(string(l.encoded))
	return message.Properties(to.String()[start:])
}

// sizeWith returns the most bytes that appendTo takes.
func (l *propertyList) sizeWith(p message.Properties) int { return len(p) + 1 + len(l.encoded) }

// setAll sets properties, given as name and value in turn.
func setAll(p message.Properties, pairs []string) message.Properties {
	for i := 0; i < len(pairs); i += 2 {
		p = p.Set(pairs[i], pairs[i+1])
	}
	return p
}

// addProperties adds the region, the trace switch, the cluster and, if m has none, a unique key. It
// removes a receipt handle that a forwarded message may carry. r holds the reserved properties of m
// and gets the new key. The memory of the properties comes from the end of text.
func (b *Broker) addProperties(m *message.Message, r *message.Reserved, text *strings.Builder) {
	add := &b.currentProperties().single
	if r.OfBroker {
		m.Properties = setAll(m.Properties.Delete(message.PropPopCheckPoint), add.pairs)
	} else {
		m.Properties = add.appendTo(text, m.Properties)
	}
	if r.UniqKey == "" {
		r.UniqKey = b.uniqKeys.Next(b.env.Now())
		m.Properties = m.Properties.Set(message.PropUniqKey, r.UniqKey)
	}
}

var systemProperties = SystemProperties()

// SystemProperties returns the names that are no user properties (upstream: MessageConst.STRING_HASH_SET).
func SystemProperties() map[string]bool {
	names := make(map[string]bool)
	for name := range strings.FieldsSeq(`
		KEYS TAGS WAIT DELAY RETRY_TOPIC REAL_TOPIC REAL_QID TRAN_MSG PGROUP MIN_OFFSET MAX_OFFSET BUYER_ID
		ORIGIN_GROUP ORIGIN_MESSAGE_ID TRANSFER_FLAG CORRECTION_FLAG MQ2_FLAG RECONSUME_TIME MSG_REGION TRACE_ON
		UNIQ_KEY MAX_RECONSUME_TIMES CONSUME_START_TIME POP_CK POP_CK_OFFSET 1ST_POP_TIME
		TRAN_PREPARED_QUEUE_OFFSET DUP_INFO EXTEND_UNIQ_INFO INSTANCE_ID CORRELATION_ID REPLY_TO_CLIENT TTL
		ARRIVE_TIME PUSH_REPLY_TIME CLUSTER MSG_TYPE INNER_MULTI_QUEUE_OFFSET __BORNHOST BORN_TIMESTAMP
		DLQ_ORIGIN_TOPIC DLQ_ORIGIN_MESSAGE_ID __CRC32# __LITE_TOPIC TIMER_DELAY_MS TIMER_DELAY_SEC TIMER_DELIVER_MS
		TIMER_ENQUEUE_MS TIMER_DEQUEUE_MS TIMER_ROLL_TIMES TIMER_OUT_MS TIMER_DEL_UNIQKEY TIMER_DELAY_LEVEL GANTRY_SENDER GANTRY_KEYS GANTRY_FAILURE
		DEAD_LETTER_COPY_OF GANTRY_SENDER_USER`) {
		names[name] = true
	}
	return names
}
