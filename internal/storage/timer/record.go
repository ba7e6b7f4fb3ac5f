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

// propRollLabel marks the copies that Java's RocksDB engine makes of each pending timer,
// every hour and without counting them.
const propRollLabel = "TIMER_ROLL_LABEL"

// maxPrecision is the longest slot that a broker can have, in ms.
const maxPrecision = 1000

// identity holds the fields that a timer shares with its delivery or roll record, by
// which the two are matched. The unique key alone is not enough, because some producers
// send none.
type identity struct {
	topic           string // where the message goes
	queueID         int32
	key             string
	keys, tags      string
	cancels         string // the key that a cancellation names
	slot, deliverAt int64  // TIMER_OUT_MS and TIMER_DELIVER_MS
	born            int64
	bodyCRC         uint32
	rolls           int64
}

// A digest is the hash of an identity or a target. It differs between processes and is
// never stored.
type digest uint64

var seed = maphash.MakeSeed()

func (id identity) digest() digest { return digest(maphash.Comparable(seed, id)) }

// target returns what a cancellation shares with the timers that it cancels: the topic,
// the unique key and the second in which they are due. It uses the second and not the
// slot, because timerPrecisionMs may change between the timer and its cancellation.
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
	at           message.PhysicalOffset
	size         int32
	stored       int64
	replacesSlot int64 // see propReplaces
	delivery     bool
	unsorted     bool // a Java broker delivered it directly, out of slot order
	replaces     bool // a copy by Java's RocksDB engine, which replaces all earlier records of its identity
}

// parseRecord parses v if it is a timer, a cancellation or a delivery.
func parseRecord(v *message.View) (r record, ok bool) {
	r.delivery = string(v.TopicBytes()) != message.TimerTopic
	if r.delivery {
		if _, ok := v.GetProp(propSlot); !ok {
			return r, false
		}
		// Java's RocksDB engine does not add propDequeued to a delivery, and removes the real topic.
		if _, ok := v.GetProp(propDequeued); !ok {
			if _, ok := v.GetProp(message.PropRealTopic); ok {
				return r, false
			}
			r.unsorted = true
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
			r.deliverAt = parseNumber(value)
		case PropCancels:
			r.cancels = value
		case propSlot:
			r.slot = parseNumber(value)
		case propRolls:
			r.rolls = parseNumber(value)
		case propReplaces:
			r.replacesSlot = parseNumber(value)
		case propRollLabel:
			r.replaces = !r.delivery
		case propEnqueued:
			r.unsorted = parseNumber(value) == math.MaxInt64
		}
	}
	if r.delivery {
		r.topic, r.queueID = v.Topic(), v.QueueID
	}
	return r, r.topic != "" && r.slot > 0 && r.slot < math.MaxInt64-maxPrecision
}

// parseNumber returns 0 for a text that is not a number.
func parseNumber(text string) int64 {
	n, _ := strconv.ParseInt(text, 10, 64)
	return n
}

// bornOrStored returns the born time, which is the producer's to set, unless it is missing or in the future.
func (r *record) bornOrStored() int64 {
	if r.born <= 0 || r.born > r.stored {
		return r.stored
	}
	return r.born
}

// finishes returns the digest of the timer that r delivers or rolls. It returns false if
// r is neither a delivery nor a roll record.
func (r *record) finishes() (digest, bool) {
	id := r.identity
	if !r.delivery {
		id.rolls--
	}
	return id.digest(), r.delivery || r.rolls > 0
}

// due returns the exact time of delivery. A Java broker does not record that time for a
// relative delay; such a timer is due at the end of its slot.
func (r *record) due(precision int64) int64 {
	if r.slot < r.deliverAt && r.deliverAt <= r.slot+maxPrecision {
		return r.deliverAt
	}
	return r.slot + precision
}

// reader reads records of the timer topic into one buffer.
type reader struct {
	env  *Env
	buf  []byte
	view message.View // of the record that was read last
	// On a slave the master delivers, and its delivery and roll records arrive in the log. So a timer
	// whose record is gone here is not lost.
	isSlave bool
}

// read returns the timer or cancellation at a position. If the record is deleted or
// corrupt, read reports the loss to Env and returns false without an error, so
// that one bad record does not block the other timers.
func (d *reader) read(at message.PhysicalOffset) (r record, ok bool, err error) {
	d.view, d.buf, err = d.env.Log.Read(at, d.buf)
	return d.parse(at, err)
}

// readQueued is read for the position that the timer topic has at an offset.
func (d *reader) readQueued(off message.QueueOffset, at message.PhysicalOffset) (r record, ok bool, err error) {
	d.view, d.buf, err = d.env.Log.ReadQueued(off, at, d.buf)
	return d.parse(at, err)
}

// parse completes a read that has returned err.
func (d *reader) parse(at message.PhysicalOffset, err error) (r record, ok bool, _ error) {
	if err == nil {
		if r, ok = parseRecord(&d.view); ok && !r.delivery {
			return r, true, nil
		}
		err = fmt.Errorf("no record of %s with %s and %s: %w", message.TimerTopic, propSlot, message.PropRealTopic, base.ErrCorrupt)
	}
	switch {
	case errors.Is(err, base.ErrNotFound) && at < d.env.Log.Bounds().End:
		if !d.isSlave {
			d.env.Deleted(1)
		}
	case isLost(err):
		d.env.Damage(fmt.Errorf("timer at %d lost: %w", at, err))
	default:
		return r, false, err
	}
	return r, false, nil
}

// isLost reports whether err says that a record is deleted or corrupt.
func isLost(err error) bool {
	return errors.Is(err, base.ErrCorrupt) || errors.Is(err, base.ErrNotFound)
}
