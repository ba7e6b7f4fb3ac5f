package wire

import (
	"fmt"

	"github.com/gantrymq/gantry/message"
)

// A Range is the offsets of a queue from From up to To, which is not part of it.
type Range struct {
	Queue    int32
	From, To int64
}

// A Witness is told what a replay finds. Each offset of the replay's ranges is told once.
type Witness interface {
	// Read is called for a message, with the size of its record.
	Read(size int)
	// Skipped is called for offsets that the broker has passed without a record. Its error ends the replay.
	Skipped(Range) error
}

// A replayer is a puller that leaves each queue at the end of its range.
type replayer struct {
	*puller
	ranges  []Range
	witness Witness
}

// Replayer returns a consumer that pulls each range once, most messages at a time, and commits nothing.
// No range may be empty. A record of another queue, or out of order, is an error. A skipped offset is a message with a nil body.
func (c Remoting) Replayer(ranges []Range, most int, w Witness) Consumer {
	from := make([]Position, len(ranges))
	for i, r := range ranges {
		from[i] = Position{r.Queue, r.From}
	}
	return &replayer{c.newPuller(from, most, false), ranges, w}
}

func (p *replayer) Receive(got func([]byte)) error {
	i, passed, records, err := p.pull()
	if err != nil {
		return err
	}
	queue, end, next := p.ranges[i].Queue, p.ranges[i].To, p.positions[i].Offset
	if next < end {
		p.idle = append(p.idle, i)
	}
	due := next - passed
	skipTo := func(offset int64) error {
		skipped := Range{queue, due, min(offset, end)}
		if skipped.From >= skipped.To {
			return nil
		}
		for range skipped.To - skipped.From {
			got(nil)
		}
		return p.witness.Skipped(skipped)
	}
	err = eachRecord(records, func(h *message.Header, body []byte) error {
		offset := int64(h.QueueOffset)
		if h.QueueID != queue || offset < due || offset >= next {
			return fmt.Errorf("want an offset from %d to %d of queue %d, got offset %d of queue %d", due, next-1, queue, offset, h.QueueID)
		}
		if err := skipTo(offset); err != nil {
			return err
		}
		if offset < end {
			got(body)
			p.witness.Read(int(h.Size))
		}
		due = offset + 1
		return nil
	})
	if err != nil {
		return err
	}
	return skipTo(next)
}
