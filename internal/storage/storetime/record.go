package storetime

import (
	"encoding/binary"
	"fmt"

	"github.com/gantrymq/gantry/message"
)

// Topic has the corrections, in queue 0. Only the store itself writes to it.
const Topic = message.SystemPrefix + "store_times"

// The body of a record is its kind, and then its bounds. Integers are big-endian.
//
//	0      1          9        17      18
//	+------+----------+--------+-------+----------
//	| kind | position | time   | falls | next bound
//	+------+----------+--------+-------+----------
//
// Changing a value here breaks every store that has a correction.
const (
	kindCorrection = 1 // the store times fall at this record
	kindRepetition = 2 // the record only keeps the bounds in the log

	posTime   = 8
	posFalls  = 16
	boundSize = 17
)

func newRecord(kind byte, bounds Bounds, now int64) *message.Message {
	body := []byte{kind}
	for _, b := range bounds {
		body = binary.BigEndian.AppendUint64(body, uint64(b.To))
		body = binary.BigEndian.AppendUint64(body, uint64(b.Time))
		if body = append(body, 0); b.Falls {
			body[len(body)-1] = 1
		}
	}
	return &message.Message{Topic: Topic, Body: body, BornTimestamp: now}
}

// boundsIn returns the bounds that a record states. A correction is itself the last of them.
func boundsIn(m *message.Ext) (Bounds, error) {
	if len(m.Body)%boundSize != 1 || len(m.Body) > 1+maxEntries*boundSize {
		return nil, fmt.Errorf("its body has %d bytes", len(m.Body))
	}
	var bounds Bounds
	for p := m.Body[1:]; len(p) > 0; p = p[boundSize:] {
		to, ms := binary.BigEndian.Uint64(p), binary.BigEndian.Uint64(p[posTime:])
		bounds = append(bounds, Bound{message.PhysicalOffset(to), int64(ms), p[posFalls] == 1})
	}
	switch m.Body[0] {
	case kindCorrection:
		// The clock was read for both times, and no checksum covers either. Corruption must not make records old.
		bounds = append(bounds, Bound{m.PhysicalOffset, max(m.StoreTimestamp, m.BornTimestamp), true})
	case kindRepetition:
	default:
		return nil, fmt.Errorf("its kind %d is unknown", m.Body[0])
	}
	for _, b := range bounds {
		if b.To < 0 || b.To > m.PhysicalOffset || b.Time <= 0 {
			return nil, fmt.Errorf("it gives the time %d to the records before %d", b.Time, b.To)
		}
	}
	return Bounds(nil).with(bounds...), nil
}
