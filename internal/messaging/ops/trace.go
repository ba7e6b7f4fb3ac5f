package ops

import (
	"strings"

	"github.com/gantrymq/gantry/message"
)

// maxTraced is the size up to which properties grow for the sake of the trace. The
// rest is room for the store's own, so that tracing never gets a message refused.
const maxTraced = message.MaxPropertiesSize - 1024

// markForTrace adds region and trace switch to the messages of a batch. Java
// consumers from 5.3 on write no trace for a message without a region.
func (b *Broker) markForTrace(msgs []*message.Message) {
	add := &b.currentMarks().batch
	for _, m := range msgs {
		if marked := add.to(m.Properties, m.Properties.Reserved().OfBroker); len(marked) <= maxTraced {
			m.Properties = marked
		}
	}
}

// splitBatchKeys makes a trace message findable by each id of a batch. Producers
// join those ids by commas into one key.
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
