package popwire

import (
	"bytes"
	"fmt"
	"strconv"
	"strings"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/message"
)

// EncodeLite returns the body of the response to a lite pop of parent, and its orderCountInfo. That
// has an item for each message: "0", or "0 qo0%<offset> <earlier deliveries>".
func (r *Result) EncodeLite(parent string) (body []byte, repeats string) {
	records, items := make([][]byte, len(r.Messages)), make([]string, len(r.Messages))
	for i := range r.Messages {
		m := &r.Messages[i]
		records[i], items[i] = m.withLitePlace(parent), "0"
		if m.Repeats > 0 {
			items[i] = string(base.AppendInt(base.AppendInt(nil, "0 qo0%", m.Handle.Offset), " ", m.Repeats))
		}
	}
	return bytes.Join(records, nil), strings.Join(items, ";")
}

// withLitePlace returns a record whose properties name the lite topic and the offset of m, and no
// other LMQ; a proxy builds the handle from them. That is the stored record, unless its producer
// has addressed the LMQ by name.
func (m *Message) withLitePlace(parent string) []byte {
	e, err := message.Decode(m.Record)
	stored := e.Properties
	for _, p := range [...]struct{ name, value string }{
		{message.PropLiteTopic, m.Lite},
		{message.PropInnerMultiDispatch, message.LiteQueue(parent, m.Lite)},
		{message.PropInnerMultiQueueOffset, strconv.FormatInt(int64(m.Handle.Offset), 10)},
	} {
		if value, _ := stored.Get(p.name); value != p.value {
			e.Properties = e.Properties.Set(p.name, p.value)
		}
	}
	if err != nil || e.Properties == stored {
		return m.Record
	}
	return m.encodeAs(&e)
}

// DecodeLite is the reverse of EncodeLite. shared has the fields that all handles have in common.
func DecodeLite(records [][]byte, parent, repeats string, shared Handle) ([]Message, error) {
	items := strings.Split(repeats, ";")
	messages := make([]Message, len(records))
	for i, record := range records {
		e, err := message.Decode(record)
		if err != nil {
			return nil, err
		}
		m := Message{Record: record, Handle: shared}
		queues, _ := e.Properties.LightQueues() // a malformed list names no lite topic
		for _, q := range queues {
			if of, name, _ := message.ParseLiteQueue(q.Name); of == parent {
				m.Lite, m.Handle.Offset = name, q.Offset
			}
		}
		if m.Lite == "" {
			return nil, fmt.Errorf("the popped message at %d names no lite topic of %s", e.PhysicalOffset, parent)
		}
		if len(items) == len(records) { // a Java broker leaves some out if a batch has new and repeated messages
			m.Repeats = new(numbers).int32(items[i][strings.LastIndexByte(items[i], ' ')+1:])
		}
		messages[i] = m
	}
	return messages, nil
}
