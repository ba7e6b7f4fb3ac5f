package ops

import (
	"strings"

	"github.com/gantrymq/gantry/message"
)

// maxTraced is the size up to which tracing may grow a message's properties. The rest is left for
// the properties that the store adds, so tracing never causes a message to be rejected.
const maxTraced = message.MaxPropertiesSize - 1024

// addTraceProperties adds the region and the trace switch to the messages of a batch. Java
// consumers from 5.3 on write no trace for a message without a region. mayHaveThem says that
// a message may have these properties already.
func (b *Broker) addTraceProperties(msgs []*message.Message, mayHaveThem bool) {
	add := &b.currentProperties().batch
	size := 0
	for _, m := range msgs {
		size += add.sizeWith(m.Properties)
	}
	var all strings.Builder // one allocation serves all messages
	all.Grow(size)
	for _, m := range msgs {
		var traced message.Properties
		if mayHaveThem {
			traced = setAll(m.Properties, add.pairs)
		} else {
			traced = add.appendTo(&all, m.Properties)
		}
		if len(traced) <= maxTraced {
			m.Properties = traced
		}
	}
}

// splitBatchKeys lets a query find a trace message by the id of each message of a batch. Producers
// join those ids with commas into one key; splitBatchKeys adds them as separate keys.
func splitBatchKeys(m *message.Message) {
	var ids []string
	for key := range m.Keys() {
		if strings.Contains(key, ",") {
			ids = append(ids, strings.ReplaceAll(key, ",", " "))
		}
	}
	if more := strings.Join(ids, " "); more != "" && len(m.Properties)+len(more) < maxTraced {
		keys, _ := m.Properties.Get(message.PropKeys)
		m.Properties = m.Properties.Set(message.PropKeys, keys+" "+more)
	}
}
