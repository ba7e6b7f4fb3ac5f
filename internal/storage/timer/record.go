package timer

import (
	"errors"
	"fmt"
	"hash/maphash"
	"math"
	"strconv"
	"strings"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/message"
)

// maxPrecision is the longest slot that a broker can have, in ms.
const maxPrecision = 1000

// identity is what the record of a timer has in common with its outcome. The
// unique key is not enough: some producers send none.
type identity struct {
	topic       string // where the message goes
	queueID     int32
	key         string
	keys, tags  string
	cancels     string // the key that a cancellation names
	slot, asked int64  // TIMER_OUT_MS and TIMER_DELIVER_MS
	born        int64
	bodyCRC     uint32
	rolls       int64
}

// A digest stands for an identity or a target in memory. It is never stored.
type digest uint64

var seed = maphash.MakeSeed()

func (id identity) digest() digest { return digest(maphash.Comparable(seed, id)) }

// target is what a cancellation has in common with the timers that it cancels. It has
// the second and not the slot, because the precision may change between the two.
func (id identity) target(key string) digest {
	return identity{topic: id.topic, key: key, slot: id.slot / maxPrecision}.digest()
}

// cancellations holds targets, each with the position of its newest cancellation.
type cancellations map[digest]message.PhysicalOffset

func (c cancellations) has(target digest) bool {
	_, ok := c[target]
	return ok
}

func (c cancellations) add(r *record) {
	put := func(target digest) { c[target] = max(c[target], r.at) }
	put(r.target(r.cancels))
	// RocketMQ 5.3.2 and 5.3.3 put the topic before the key.
	if key, ok := strings.CutPrefix(r.cancels, r.topic+"+"); ok && key != "" {
		put(r.target(key))
	}
}

// record is a timer, a cancellation or a delivery in the commit log.
type record struct {
	identity
	at       message.PhysicalOffset
	size     int32
	stored   int64
	delivery bool
	unsorted bool // a Java broker delivered it ahead of the slots before its own
}

// parseRecord reads v, if it is one of the three.
func parseRecord(v *message.View) (r record, ok bool) {
	r.delivery = string(v.TopicBytes()) != message.TimerTopic
	if r.delivery {
		if _, ok := v.GetProp(propDequeued); !ok {
			return r, false
		}
	}
	r.at, r.size, r.stored, r.born, r.bodyCRC = v.PhysicalOffset, v.Size, v.StoreTimestamp, v.BornTimestamp, v.BodyCRC
	for name, value := range v.Props().All() {
		switch name {
		case message.PropRealTopic:
			r.topic = value
		case message.PropRealQueueID:
			r.queueID = int32(parseNumber(value))
		case message.PropUniqKey:
			r.key = value
		case message.PropKeys:
			r.keys = value
		case message.PropTags:
			r.tags = value
		case message.PropTimerDeliverMS:
			r.asked = parseNumber(value)
		case PropCancels:
			r.cancels = value
		case propSlot:
			r.slot = parseNumber(value)
		case propRolls:
			r.rolls = parseNumber(value)
		case propEnqueued:
			r.unsorted = parseNumber(value) == math.MaxInt64
		}
	}
	if r.delivery {
		r.topic, r.queueID = v.Topic(), v.QueueID
	}
	return r, r.topic != "" && r.slot > 0 && r.slot < math.MaxInt64-maxPrecision
}

// parseNumber returns 0 for a text that is no number.
func parseNumber(text string) int64 {
	n, _ := strconv.ParseInt(text, 10, 64)
	return n
}

// finishes returns the timer whose outcome r is, if it is an outcome.
func (r *record) finishes() (digest, bool) {
	id := r.identity
	if !r.delivery {
		id.rolls--
	}
	return id.digest(), r.delivery || r.rolls > 0
}

// due returns the time of delivery. A Java broker does not note it for a relative
// delay; such a timer is due at the end of its slot.
func (r *record) due(precision int64) int64 {
	if r.slot < r.asked && r.asked <= r.slot+maxPrecision {
		return r.asked
	}
	return r.slot + precision
}

// reader reads records of the timer topic into one buffer.
type reader struct {
	env  *Env
	buf  []byte
	view message.View // of the record that was read last
}

// read returns the timer or cancellation at a position. If that is gone or
// damaged, it reports the loss and ok is false: one record must not hold up the
// others.
func (d *reader) read(at message.PhysicalOffset) (r record, ok bool, err error) {
	d.view, d.buf, err = d.env.Log.Read(at, d.buf)
	if err == nil {
		if r, ok = parseRecord(&d.view); ok && !r.delivery {
			return r, true, nil
		}
		err = fmt.Errorf("no record of %s with %s and %s: %w", message.TimerTopic, propSlot, message.PropRealTopic, base.ErrCorrupt)
	}
	if errors.Is(err, base.ErrCorrupt) || errors.Is(err, base.ErrNotFound) {
		d.env.Damage(fmt.Errorf("timer at %d lost: %w", at, err))
		err = nil
	}
	return r, false, err
}
