package repair

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"math"
	"strconv"
	"strings"

	"github.com/gantrymq/gantry/internal/base/recordcrc"
	"github.com/gantrymq/gantry/internal/storage/derive"
	"github.com/gantrymq/gantry/internal/storage/logwalk"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/message"
)

// A repaired log has records of its own in the place of what was lost, so that
// a scan of the log, a Java broker's too, does not stop there.
//
// A filler covers a corrupt range. It is a rolled back message of topic
// fillerTopic with a body of zeros: no broker dispatches those, so it needs no
// queue, takes no queue offset and is never delivered. A range that is
// longer than maxFiller gets several. The smallest has 92 bytes: its topic is
// cut to what fits, one byte at least. Every message has at least that size, so
// what lies between two true ends of records can always be filled. A range up
// to the end of its file becomes a blank record, which needs 8 bytes.
//
// A placeholder is an empty message that takes a lost message's queue offset. It
// lies where the lost message lay, and has the property PlaceholderProperty.
//
// Both have a property CRC if there is room for it.
const (
	// fillerTopic is the topic of the records that cover corrupt ranges.
	fillerTopic = "rmq_sys_filler"
	// PlaceholderProperty marks a message that stands for a lost one.
	PlaceholderProperty = "GANTRY_LOST"

	fillerFlag = 0x46494C4C // "FILL", in the record's flag
	maxFiller  = 1 << 20
	minFiller  = message.MinRecordSize + 1

	// Positions of fields in a record.
	posBodyCRC, posQueueID = 8, 12
)

// isFiller reports whether a record covers a corrupt range.
func isFiller(v *message.View) bool {
	return v.Flag == fillerFlag && v.SysFlag.Transaction() == message.TxRollback && strings.HasPrefix(fillerTopic, v.Topic())
}

// isPlaceholder reports whether a record stands for a lost message.
func isPlaceholder(v *message.View) bool {
	if v.Flag != fillerFlag {
		return false
	}
	_, marked := v.GetProp(PlaceholderProperty)
	return marked
}

// writeFillers covers the positions [from, to), which hold zeros, in the log file
// that begins at start. The range is empty or has at least minFiller bytes.
func writeFillers(f io.WriterAt, start, from, to, storeTime int64, topic string) (err error) {
	const piece = message.MinRecordSize + maxFiller/2 + int64(len(fillerTopic))
	var rec []byte
	for at := from; at < to; at += int64(len(rec)) {
		size := to - at
		if size >= piece+maxFiller/2 {
			size = piece
		}
		room := int(size - message.MinRecordSize)
		enc := message.Encoder{PropertyCRC: room >= len(topic)+recordcrc.Size}
		if enc.PropertyCRC {
			room -= recordcrc.Size
		}
		m := message.Message{Topic: topic[:min(len(topic), room)], Flag: fillerFlag, SysFlag: message.TxRollback, BornTimestamp: storeTime}
		m.Body = make([]byte, room-len(m.Topic))
		if rec, err = enc.Append(rec[:0], &m); err != nil {
			return err
		}
		enc.Patch(rec, 0, message.PhysicalOffset(at), storeTime)
		if _, err := (sparse{f}).WriteAt(rec, at-start); err != nil {
			return err
		}
	}
	return nil
}

// clearRange zeroes the bytes [from, to) of a file, and keeps its holes.
func clearRange(ctx context.Context, f vfs.File, from, to int64) error {
	in := logwalk.File{Src: f, Size: to}
	for off, p := range in.Data(ctx, from, to) {
		clear(p)
		if _, err := f.WriteAt(p, off); err != nil {
			return err
		}
	}
	return cmp.Or(in.Err, ctx.Err())
}

// placeholder returns the record for the unit of a lost message, or nil if it
// does not fit into room bytes. It leaves either none of them or enough for a
// filler.
func placeholder(q queueName, u derive.Unit, room int64) []byte {
	m := message.Message{Topic: q.Topic, QueueID: q.ID, Flag: fillerFlag, BornTimestamp: u.StoreTime}
	var batch message.Properties
	if u.Count > 1 {
		m.SysFlag = message.InnerBatch | message.NeedUnwrap
		batch = message.NewProperties(message.PropInnerNum, strconv.Itoa(int(u.Count)), message.PropInnerBase, strconv.FormatInt(int64(u.Base), 10))
		for range u.Count {
			m.Body, _ = message.AppendBatchItem(m.Body, message.BatchItem{}) // always fits
		}
	}
	enc := message.Encoder{LongTopics: true, MaxMessageSize: math.MaxInt32 - (1 << 17)}
	m.Properties = batch
	base, err := enc.RecordSize(&m)
	if err != nil {
		return nil
	}
	left := room - int64(base)
	const mark = int64(len(PlaceholderProperty)) + 3 // separators and a value of one byte
	if left >= mark+int64(recordcrc.Size) {
		enc.PropertyCRC, left = true, left-int64(recordcrc.Size)
	}
	switch {
	case left < 0:
		return nil
	case left < mark:
		// The mark does not fit. Separators pad the record and are no property.
		m.Properties = batch + message.Properties(bytes.Repeat([]byte{2}, int(left)))
	case left-mark < minFiller:
		m.Properties = batch + message.NewProperties(PlaceholderProperty, strings.Repeat("1", int(left-mark)+1))
	default:
		m.Properties = batch + message.NewProperties(PlaceholderProperty, "1")
	}
	rec, err := enc.Append(nil, &m)
	if err != nil {
		return nil
	}
	enc.Patch(rec, u.Base, u.Physical, u.StoreTime)
	return rec
}
