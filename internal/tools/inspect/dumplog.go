package inspect

import (
	"cmp"
	"encoding/binary"
	"encoding/hex"
	"fmt"

	"github.com/gantrymq/gantry/internal/storage/logwalk"
	"github.com/gantrymq/gantry/internal/storage/timer"
	"github.com/gantrymq/gantry/message"
)

// sniff makes out the kind of a file from its first bytes.
func (d *dumper) sniff() string {
	b := d.f.Window(0, min(64, d.size), 0)
	if len(b) < message.BlankSize {
		return ""
	}
	const posMagic = 4
	be := binary.BigEndian
	_, isTimerUnit := timer.DecodeUnit(b)
	switch {
	case message.IsMagic(b[posMagic:]) || be.Uint32(b[posMagic:]) == message.MagicBlank:
		return "commitlog"
	case isTimerUnit:
		return "timerlog"
	case b[0] == '{':
		return "json"
	case len(d.name) == 17 && len(b) >= 40 && d.size > 40:
		return "index"
	}
	return ""
}

// logFile decodes a file of the commit log.
func (d *dumper) logFile() error { return d.records(logwalk.Checksums) }

// compactionLog decodes a file of a compaction log: the same, but that property
// CRCs no longer hold, because positions were changed.
func (d *dumper) compactionLog() error { return d.records(message.CheckOptions{BodyCRC: true}) }

func (d *dumper) records(opt message.CheckOptions) error {
	start, ok := d.start()
	if !ok {
		start = d.impliedStart()
	}
	w := &logwalk.Walker{Options: logwalk.Options{Check: opt, KeepStale: true}}
	w.Reset(d.f, start, d.size)
	var err error
	for err == nil && w.Pos < w.Limit {
		switch it := w.Next(d.ctx); it.Kind {
		case logwalk.Record:
			err = d.item(it.From-start, "record", it.Why(), recordFields(&w.View)...)
		case logwalk.Blank:
			err = d.item(it.From-start, "blank", "", Field{"size", it.To - it.From})
		case logwalk.Failed:
			err = it.Reason
		default:
			w.Pos, err = it.To, d.damagedRange(w, start, it.From, it.To)
		}
	}
	return err
}

// impliedStart is the position of a file without such a name, by what its first
// record says.
func (d *dumper) impliedStart() int64 {
	h, err := message.ParseHeader(d.f.Window(0, message.MaxHeaderSize, 0))
	if err != nil || h.Kind != message.KindRecord || h.PhysicalOffset < 0 || h.PhysicalOffset > logwalk.MaxPosition {
		return 0
	}
	return int64(h.PhysicalOffset)
}

// damagedRange shows the positions [from, to), which hold no valid record: first
// the corrupt records that can be told apart, then the rest.
func (d *dumper) damagedRange(w *logwalk.Walker, start, from, to int64) error {
	for from < to {
		frame, it := w.Frame(from), w.At(from)
		if frame.Kind != logwalk.Record || it.Reason == nil {
			return d.noRecord(from-start, to-start, it.Why())
		}
		fields := headFields(&w.View.Header)
		if it.Whole {
			fields = recordFields(&w.View)
		}
		if err := d.item(from-start, "record", it.Reason.Error(), fields...); err != nil {
			return err
		}
		from = frame.To
	}
	return nil
}

// noRecord shows a range of the file without records.
func (d *dumper) noRecord(from, to int64, reason string) error {
	length := Field{"bytes", to - from}
	switch data := d.f.NonZero(d.ctx, from, to); {
	case data.To > data.From:
		return d.item(from, "bytes", cmp.Or(reason, "bytes that are no record"), length, Field{"dataFrom", data.From}, Field{"dataTo", data.To})
	case to < d.size:
		return d.item(from, "zeros", "zeros between records", length)
	}
	return d.item(from, "zeros", "", length)
}

func recordFields(v *message.View) []Field {
	return append(headFields(&v.Header), Field{"topic", v.Topic()}, Field{"bornHost", v.BornHost().String()},
		Field{"storeHost", v.StoreHost().String()}, Field{"properties", string(v.Props())})
}

func headFields(h *message.Header) []Field {
	return []Field{
		{"size", int64(h.Size)}, {"magic", fmt.Sprintf("%08x", h.Magic)}, {"bodyCRC", int64(h.BodyCRC)}, {"queueId", int64(h.QueueID)},
		{"flag", int64(h.Flag)}, {"queueOffset", int64(h.QueueOffset)}, {"physicalOffset", int64(h.PhysicalOffset)},
		{"sysFlag", int64(h.SysFlag)}, {"bornTimestamp", h.BornTimestamp}, {"storeTimestamp", h.StoreTimestamp},
		{"reconsumeTimes", int64(h.ReconsumeTimes)}, {"preparedTransactionOffset", int64(h.PreparedTransactionOffset)},
		{"bodyLength", int64(h.BodyLen)},
	}
}

// hexOf is bytes in hexadecimal, shortened.
func hexOf(b []byte) string {
	const most = 64
	if len(b) > most {
		return hex.EncodeToString(b[:most]) + "…"
	}
	return hex.EncodeToString(b)
}
