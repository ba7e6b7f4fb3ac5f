package inspect

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"strconv"
	"strings"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/checkpoint"
	"github.com/gantrymq/gantry/internal/javajson"
	"github.com/gantrymq/gantry/internal/jsonscan"
	"github.com/gantrymq/gantry/internal/timer"
)

const (
	checkpointSize = 4096
	checkpointUsed = 48 // bytes of RocketMQ's fields
)

func be64(b []byte) int64 { return int64(binary.BigEndian.Uint64(b)) }
func be32(b []byte) int64 { return int64(int32(binary.BigEndian.Uint32(b))) }

// checkpoint decodes the checkpoint.
func (d *dumper) checkpoint() error {
	b, err := d.all(1 << 20)
	if err != nil {
		return err
	}
	wrong := ""
	if d.size != checkpointSize {
		wrong = fmt.Sprintf("%d bytes instead of %d", d.size, checkpointSize)
	}
	for i, name := range []string{"physicMsgTimestamp", "logicsMsgTimestamp", "indexMsgTimestamp", "masterFlushedOffset", "confirmPhyOffset", "logicsPhysicalOffset"} {
		if len(b) < 8*i+8 {
			return d.item(int64(8*i), "field", wrong)
		}
		v, damage := be64(b[8*i:]), wrong
		if v < 0 {
			damage = "negative"
		}
		if err := d.item(int64(8*i), "field", damage, Field{name, v}); err != nil {
			return err
		}
	}
	f, err := checkpoint.Open(d.o.FS, d.o.Path, nil)
	if err != nil {
		return err
	}
	defer f.Close()
	if _, ext := f.Load(); ext != nil {
		return d.item(512, "gantry", "", Field{"save", int64(ext.Seq)}, Field{"clean", ext.Clean}, Field{"dispatchedTo", int64(ext.DispatchedTo)},
			Field{"lastRecord", int64(ext.LastRecord)}, Field{"flushedTo", int64(ext.FlushedTo)}, Field{"lastStoreTimestamp", ext.LastStoreTime},
			Field{"queues", int64(ext.QueueCount)}, Field{"indexFile", ext.Index.Name}, Field{"indexCount", int64(ext.Index.Count)},
			Field{"indexEndPhyOffset", int64(ext.Index.EndPhy)}, Field{"indexComplete", ext.Index.Complete})
	}
	for off := checkpointUsed; off < len(b); off++ {
		if b[off] == 0 {
			continue
		}
		if off >= 512 && off < 1536 {
			return d.item(512, "gantry", "", Field{"stale", true}) // another program has written since
		}
		return d.item(int64(off), "bytes", "not zero", Field{"hex", hexOf(b[off:min(off+16, len(b))])})
	}
	return nil
}

// abortFile decodes abort: nothing, or a process id.
func (d *dumper) abortFile() error {
	b, err := d.all(1 << 10)
	if err != nil {
		return err
	}
	if len(b) == 0 {
		return d.item(0, "empty", "")
	}
	pid, err := strconv.ParseInt(strings.TrimSpace(string(b)), 10, 64)
	if err != nil {
		return d.item(0, "text", "no process id", Field{"text", string(b)})
	}
	return d.item(0, "process", "", Field{"pid", pid})
}

func (d *dumper) textFile() error {
	b, err := d.all(1 << 10)
	if err != nil {
		return err
	}
	return d.item(0, "text", "", Field{"text", string(b)})
}

// identity decodes the file that a broker in controller mode keeps its name in.
func (d *dumper) identity() error {
	b, err := d.all(1 << 16)
	if err != nil {
		return err
	}
	parts := strings.Split(string(b), "#")
	names := []string{"clusterName", "brokerName", "brokerId", "registerCheckCode"}
	want := 3
	if strings.HasPrefix(d.name, "brokerIdentity-temp") {
		want = 4
	}
	damage := ""
	if len(parts) != want {
		damage = fmt.Sprintf("%d parts instead of %d", len(parts), want)
	}
	var fields []Field
	for i, p := range parts[:min(len(parts), len(names))] {
		fields = append(fields, Field{names[i], p})
	}
	return d.item(0, "identity", damage, fields...)
}

// timerWheel decodes the slots of the timer wheel.
func (d *dumper) timerWheel() error {
	if d.size != 0 && d.size != timer.WheelSize {
		if err := d.item(0, "length", fmt.Sprintf("%d bytes instead of %d", d.size, timer.WheelSize)); err != nil {
			return err
		}
	}
	return d.blocks(0, d.size, timer.SlotSize, func(off int64, b []byte, n int64, zero bool) error {
		slot := off / timer.SlotSize
		if zero {
			return d.item(off, "empty", "", Field{"slot", slot}, Field{"slots", n})
		}
		s, damage := timer.DecodeSlot(b), ""
		if !s.BelongsAt(slot) {
			damage = "the time belongs to another slot"
		}
		return d.item(off, "slot", damage, Field{"slot", slot}, Field{"time", s.Time}, Field{"firstPos", s.First}, Field{"lastPos", s.Last},
			Field{"num", int64(s.Count)}, Field{"magic", int64(s.Magic)})
	})
}

// timerLog decodes a file of the timer log.
func (d *dumper) timerLog() error {
	for off := int64(0); off < d.size; {
		b := d.f.Window(off, min(timer.UnitSize, d.size-off), readAhead)
		if rest, ok := timer.DecodeEnd(b); ok {
			damage := ""
			if int64(rest) != d.size-off {
				damage = fmt.Sprintf("size %d, to the end of the file are %d", rest, d.size-off)
			}
			return d.item(off, "end", damage, Field{"size", int64(rest)})
		}
		u, ok := timer.DecodeUnit(b)
		if !ok {
			return d.noRecord(off, d.size, "neither a unit nor the end of the file")
		}
		if err := d.item(off, "unit", "", Field{"size", int64(timer.UnitSize)}, Field{"prevPos", u.Prev}, Field{"magic", int64(u.Magic)},
			Field{"writeTimestamp", u.Written}, Field{"delay", int64(u.Delay)}, Field{"physicalOffset", int64(u.Physical)},
			Field{"sizePy", int64(u.Size)}, Field{"realTopicHash", int64(u.TopicHash)}, Field{"reserved", u.Reserved}); err != nil {
			return err
		}
		off += timer.UnitSize
	}
	return nil
}

// timerCheck decodes config/timercheck.
func (d *dumper) timerCheck() error {
	b, err := d.all(1 << 20)
	if err != nil {
		return err
	}
	wrong := ""
	if d.size != timer.CheckpointSize {
		wrong = fmt.Sprintf("%d bytes instead of %d", d.size, timer.CheckpointSize)
	}
	for i, name := range []string{"lastReadTimestamp", "lastTimerLogFlushPos", "lastTimerQueueOffset", "masterTimerQueueOffset", "stateVersion", "dataVersionTimestamp", "counter"} {
		if len(b) < 8*i+8 {
			return d.item(int64(8*i), "field", wrong)
		}
		if err := d.item(int64(8*i), "field", wrong, Field{name, be64(b[8*i:])}); err != nil {
			return err
		}
	}
	return nil
}

// epochFile decodes the epoch file of the controller mode.
func (d *dumper) epochFile() error {
	b, err := d.all(16 << 20)
	if err != nil {
		return err
	}
	line := func(n int) (off int64, text string, rest []byte) {
		left := b
		for ; n > 0; n-- {
			i := bytes.IndexByte(left, '\n')
			if i < 0 {
				return int64(len(b)), "", nil
			}
			left = left[i+1:]
		}
		off = int64(len(b) - len(left))
		text, _, _ = strings.Cut(string(left), "\n")
		return off, strings.TrimSuffix(text, "\r"), left
	}
	_, text, _ := line(0)
	count, err := strconv.ParseInt(text, 10, 64)
	damage := ""
	if err != nil {
		damage = "no number of entries"
	}
	if err := d.item(0, "count", damage, Field{"entries", count}); err != nil {
		return err
	}
	off, text, _ := line(1)
	crc, err := strconv.ParseInt(text, 10, 64)
	_, _, body := line(2)
	damage = ""
	switch sum := int64(crc32.ChecksumIEEE(body) & 0x7FFFFFFF); {
	case err != nil:
		damage = "no CRC"
	case crc != 0 && crc != sum:
		damage = fmt.Sprintf("the CRC of the entries is %d", sum)
	}
	if err := d.item(off, "crc", damage, Field{"crc", crc}); err != nil {
		return err
	}
	entries, epoch, start := int64(0), int64(-1), int64(-1)
	off = int64(len(b) - len(body))
	for len(body) > 0 {
		raw := body
		if i := bytes.IndexByte(body, '\n'); i >= 0 {
			raw = body[:i+1]
		}
		text := strings.TrimRight(string(raw), "\r\n")
		x, y, _ := strings.Cut(text, "-")
		e, err1 := strconv.ParseInt(x, 10, 64)
		p, err2 := strconv.ParseInt(y, 10, 64)
		damage, fields := "", []Field{{"epoch", e}, {"startOffset", p}}
		switch {
		case err1 != nil || err2 != nil:
			damage, fields = "no epoch and position", []Field{{"text", text}}
		case e <= epoch || p <= start:
			damage = "does not follow the entry before"
		default:
			epoch, start = e, p
		}
		if err := d.item(off, "epoch", damage, fields...); err != nil {
			return err
		}
		entries++
		off += int64(len(raw))
		body = body[len(raw):]
	}
	if entries != count {
		return d.item(off, "end", fmt.Sprintf("%d entries instead of %d", entries, count))
	}
	return nil
}

// jsonFile decodes a configuration file: one item for each value, with the keys
// that lead to it. Offsets count in the text as UTF-8 without a byte order mark.
func (d *dumper) jsonFile() error {
	b, err := d.all(javajson.MaxSize)
	if err != nil {
		return err
	}
	b = base.CleanText(b)
	var keys []string
	err = jsonscan.Walk(b, func(path []string, n jsonscan.Node) error {
		if last := len(path) - 1; n.Index >= 0 {
			keys = append(keys[:last], strconv.Itoa(n.Index))
		} else if last >= 0 {
			keys = append(keys[:last], path[last])
		}
		if n.First == '"' {
			n.Text = strconv.Quote(n.Text)
		} else if n.Text == "" { // its content follows
			return nil
		}
		return d.item(int64(n.Offset), "value", "", Field{"key", strings.Join(keys, ".")}, Field{"value", n.Text})
	})
	syntax, ok := errors.AsType[*jsonscan.Error](err)
	switch {
	case !ok:
		return err
	case syntax.Offset == len(b):
		return d.item(d.size, "json", "the file ends too early")
	}
	return d.item(int64(syntax.Offset), "json", syntax.Reason)
}
