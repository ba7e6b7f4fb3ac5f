package sim

import (
	"bytes"
	"encoding/binary"
	"math"

	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/message"
)

// acknowledgedByGRPC tells the ledger of a send that has succeeded. A receipt has only the offset, so
// the queue and the position are those of the record with that offset at the end of a member's log.
//
// The message stays Indirect if it waits in another topic. It also does if members have it at two
// places, as after a send that a server has repeated at a new master.
func (g *group) acknowledgedByGRPC(m *model.Message, offset int64) { g.acknowledgedAs(m, m.ID, offset) }

// acknowledgedAs is acknowledgedByGRPC for a message whose unique key a server may have chosen.
func (g *group) acknowledgedAs(m *model.Message, uniqKey string, offset int64) {
	type place struct {
		queue int
		at    int64
	}
	found := map[place]bool{}
	var only place
	// The record of a timer or a half message has the offset of the queue in which it waits.
	isStored := func(r *message.Ext) bool { return r.UniqKey() == uniqKey && int64(r.QueueOffset) == offset }
	records := g.recordsOf(m.ID, recentFiles, isStored)
	for _, r := range records {
		if r.Topic == m.Topic {
			only = place{int(r.QueueID), int64(r.PhysicalOffset)}
			found[only] = true
		}
	}
	if len(found) == 1 {
		g.fail("", g.ledger.AcknowledgedIn(m, only.queue, model.Place{Offset: offset, At: only.at}))
	} else {
		g.fail("", g.ledger.Acknowledged(m, model.Place{Offset: offset}))
	}
	g.checkDurable(confirmationOf(m), records, isStored)
}

// How many files at the end of a log are searched.
const recentFiles, allFiles = 2, math.MaxInt

// recordsOf returns the records in the last files of all members that have an id somewhere, and match.
func (g *group) recordsOf(id string, last int, matches func(*message.Ext) bool) (records []message.Ext) {
	// Garbage is collected only while time passes. With a buffer for each file, the confirmations
	// of one moment could fill the memory with copies of the logs.
	key, buffer := []byte(id), make([]byte, LogFileSize)
	for _, h := range g.machines {
		files := h.logFiles()
		for _, start := range files[max(0, len(files)-last):] {
			for data := h.readLog(buffer, start); len(data) >= 4; {
				size := int(binary.BigEndian.Uint32(data))
				if size <= 0 || size > len(data) {
					break
				}
				if bytes.Contains(data[:size], key) {
					if m, err := message.Decode(bytes.Clone(data[:size])); err == nil && matches(&m) {
						records = append(records, m)
					}
				}
				data = data[size:]
			}
		}
	}
	return records
}
