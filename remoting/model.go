package remoting

import (
	"encoding/binary"
	"math/bits"

	"github.com/gantrymq/gantry/internal/base/jsonscan"
)

// These bound the ext fields that a connection keeps as a model.
const (
	maxModelBytes  = 2 << 10
	maxModelFields = 2 * inlineFields
)

// A fieldsModel is the ext fields of a send, pull or ack, both encoded and decoded. The next ones of
// the same client differ from it in few values, such as queue, time, properties and signature. So the
// decoder compares their bytes with the model, and decodes only the values that differ.
type fieldsModel struct {
	typ     HeaderType
	encoded []byte // the JSON object, or the entries of a binary header
	fields  []Field
	sources []valueSource // of each field
}

// A valueSource says where a value stands in encoded ext fields, with its quotes or its length.
type valueSource struct{ from, to int }

// isRepeated reports whether c is one of the requests that a client makes for nearly every message.
func isRepeated(c *Command) bool {
	switch c.Code {
	case ReqSendMessageV2, ReqSendBatchMessage, ReqSendMessage, ReqPullMessage, ReqLitePullMessage, ReqAckMessage:
		return !c.IsResponse()
	}
	return false
}

// keepAsModel makes the ext fields that have just been decoded the model.
func (d *headerDecoder) keepAsModel(typ HeaderType, ext Fields) {
	kept := max(len(d.encoded), len(d.arena)) // the strings of ext share one copy of the arena
	if kept > maxModelBytes || len(ext) > maxModelFields {
		return
	}
	if d.model == nil {
		d.model = new(fieldsModel)
	}
	m := d.model
	m.typ, m.encoded = typ, append(m.encoded[:0], d.encoded...)
	clear(m.fields)
	m.fields, m.sources = append(m.fields[:0], ext...), m.sources[:0]
	for _, s := range d.spans {
		m.sources = append(m.sources, s.source)
	}
}

// followModel decodes the ext fields at the start of b if they differ from the model in nothing
// but values, and returns their length. Otherwise it leaves the decoder without fields.
func (d *headerDecoder) followModel(typ HeaderType, b []byte) (n int, ok bool) {
	d.spans, d.seen = d.spans[:0], 0
	if d.model == nil || d.model.typ != typ {
		return 0, false
	}
	before := len(d.arena)
	n, ok = d.differingValues(b)
	if typ == HeaderBinary && n < len(b) { // further entries follow
		ok = false
	}
	if d.followsModel = ok; !ok {
		d.arena, d.spans = d.arena[:before], d.spans[:0]
	}
	return n, ok
}

// differingValues walks through b and the model side by side. It decodes each value in which
// they differ, and gives up at any other difference.
func (d *headerDecoder) differingValues(b []byte) (n int, ok bool) {
	m := d.model
	for at, field := 0, 0; ; field++ {
		same := commonPrefix(b[n:], m.encoded[at:])
		n, at = n+same, at+same
		if at == len(m.encoded) {
			return n, true
		}
		// A difference directly after a value belongs to it: a JSON number may have grown.
		for field < len(m.sources) && m.sources[field].to < at {
			field++
		}
		if field == len(m.sources) || at < m.sources[field].from {
			return 0, false
		}
		source, s := m.sources[field], fieldSpan{mid: len(d.arena), index: field}
		if n, ok = d.presentValue(m.typ, b, n-(at-source.from)); !ok {
			return 0, false
		}
		s.end, at = len(d.arena), source.to
		d.spans = append(d.spans, s)
	}
}

// presentValue appends the value at b[i] and returns the offset after it. It reports false for a
// value that is malformed or counts as absent.
func (d *headerDecoder) presentValue(typ HeaderType, b []byte, i int) (end int, ok bool) {
	if typ == HeaderJSON {
		end, err := d.jsonValue(b, i)
		return end, err == nil && b[i] != 'n'
	}
	value, rest, err := cutBytes(b[i:], 4)
	d.arena = jsonscan.RepairUTF8(d.arena, value)
	return len(b) - len(rest), err == nil && len(value) > 0
}

// commonPrefix returns the number of bytes with which both a and b begin.
func commonPrefix(a, b []byte) int {
	n := 0
	for ; len(a) >= 8 && len(b) >= 8; a, b, n = a[8:], b[8:], n+8 {
		if x := binary.LittleEndian.Uint64(a) ^ binary.LittleEndian.Uint64(b); x != 0 {
			return n + bits.TrailingZeros64(x)/8
		}
	}
	for i := 0; i < len(a) && i < len(b) && a[i] == b[i]; i++ {
		n++
	}
	return n
}
