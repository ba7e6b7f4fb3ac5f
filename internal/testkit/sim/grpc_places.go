package sim

import (
	"bytes"
	"encoding/binary"

	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/message"
)

// acknowledgedByGRPC tells the ledger of a send that has succeeded. A receipt has only the offset, so
// the queue and the position are those of the record with that offset at the end of a member's log.
//
// The message stays Indirect if it waits in another topic. It also does if members have it at two
// places, as after a send that a server has repeated at a new master.
func (g *group) acknowledgedByGRPC(m *model.Message, offset int64) {
	type place struct {
		queue int
		at    int64
	}
	found := map[place]bool{}
	var only place
	for _, h := range g.machines {
		for _, r := range h.recentRecordsOf(m.ID) {
			if r.Topic == m.Topic && int64(r.QueueOffset) == offset {
				only = place{int(r.QueueID), int64(r.PhysicalOffset)}
				found[only] = true
			}
		}
	}
	if len(found) == 1 {
		g.fail("", g.ledger.AcknowledgedIn(m, only.queue, model.Place{Offset: offset, At: only.at}))
	} else {
		g.fail("", g.ledger.Acknowledged(m, model.Place{Offset: offset}))
	}
}

// recentRecordsOf returns the records of the message with a unique key in the last two log files.
func (h *host) recentRecordsOf(id string) (records []message.Ext) {
	files, key := h.logFiles(), []byte(id)
	for _, start := range files[max(0, len(files)-2):] {
		for data := h.logFrom(start); len(data) >= 4; {
			size := int(binary.BigEndian.Uint32(data))
			if size <= 0 || size > len(data) {
				break
			}
			if bytes.Contains(data[:size], key) {
				if m, err := message.Decode(data[:size]); err == nil && m.UniqKey() == id {
					records = append(records, m)
				}
			}
			data = data[size:]
		}
	}
	return records
}
