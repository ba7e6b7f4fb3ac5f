package convert

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"

	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/internal/storage/rocksread"
)

// The tables of configManagerVersion=v2, in the order of their keys.
const (
	rocksOffsetTable = iota + 1
	rocksPullOffsetTable
	rocksTopicTable
	rocksGroupTable
)

// The kinds of keys in a table.
const (
	rocksVersionKey = 1
	rocksEntryKey   = 2
)

func (r *rocks) readConfigV2(ctx context.Context) error {
	return r.scan(ctx, rocksConfigV2, rocksread.Default, r.addConfigV2)
}

func (r *rocks) addConfigV2(key, value []byte) error {
	k, v, c := rocksFields{rest: key}, rocksFields{rest: value}, r.config
	k.separator()
	table, kind := k.uint16(), k.take(1)[0]
	switch {
	case k.bad || table < rocksOffsetTable || table > rocksGroupTable || kind != rocksVersionKey && kind != rocksEntryKey:
		r.report.obstacle(obstacleUnknownData, "%s: the key %.200q is unknown, and would be left out", rocksConfigV2, key)
		return nil
	case kind == rocksVersionKey:
		version := rocksVersion{StateVersion: v.int64(), Timestamp: v.int64(), Counter: v.int64()}
		if f := map[int]*rocksFile{rocksOffsetTable: c.offsets, rocksTopicTable: c.topics, rocksGroupTable: c.groups}[table]; f != nil {
			f.Version = version
		}
		return v.end()
	case table == rocksTopicTable:
		return c.topics.Topics.addV2(k, value)
	case table == rocksGroupTable:
		return c.groups.Groups.addV2(k, value)
	}
	var q rocksGroupQueue
	q.Group = string(k.take(k.uint16()))
	k.separator()
	q.Topic = string(k.take(k.uint16()))
	k.separator()
	q.QueueID = k.int32()
	if offset := v.int64(); table == rocksOffsetTable {
		c.offsets.appendOffset(q, offset)
	} else {
		r.advancePopOffset(q, offset)
	}
	return cmp.Or(k.end(), v.end())
}

// addV2 takes a topic or a group. k is at its name.
func (e rocksEntries) addV2(k rocksFields, value []byte) error {
	const serializedAsJSON = 1
	name := k.take(k.uint16())
	if k.end() != nil || len(value) == 0 || value[0] != serializedAsJSON {
		return errRocksForm
	}
	return e.add(name, value[1:])
}

// appendOffset adds a queue to the JSON object of its topic and group. As text, the offsets
// of many LMQs take a fraction of the memory that a map for each would.
func (f *rocksFile) appendOffset(q rocksGroupQueue, offset int64) {
	object := []byte("{")
	if old, ok := f.Offsets[q.key()]; ok {
		object = append(old[:len(old)-1], ',')
	}
	f.Offsets[q.key()] = fmt.Appendf(object, `"%d":%d}`, q.QueueID, offset)
}

// advancePopOffset moves a consumer offset from the start of the group's last pop to its
// end, which Java has saved as the offset of pulls. Otherwise that pop is repeated.
//
// A pull consumer has such an offset too, and has not consumed all before it. So the offset
// moves only over one pop of which a message is in flight, and only if no record of that
// pop can have been lost with the broker's memory.
func (r *rocks) advancePopOffset(q rocksGroupQueue, pulled int64) {
	inFlight, popped := r.pops.highest[q]
	if !popped || r.crashed || r.says("enablePopBufferMerge", "true") {
		return
	}
	f := r.config.offsets
	queues := f.queueOffsets(q.key())
	if from, ok := queues[q.QueueID]; ok && from <= inFlight && inFlight < pulled && pulled-from <= popwire.MaxMessages {
		queues[q.QueueID] = pulled
		f.Offsets[q.key()], _ = json.Marshal(queues) // numbers cannot fail
	}
}
