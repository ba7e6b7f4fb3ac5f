package sim

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/store"
)

// checkedBytes are places in a record at which a reader notices corruption: in its size, its magic,
// its position and its body.
var checkedBytes = []int64{2, 3, 5, 34, 35, 88, 92}

// A damage is an inverted byte in one broker's copy of a message.
type damage struct {
	*model.Message
	broker *host
	valid  []byte // the record
	place  int64
}

// damageRecord corrupts a record of a healthy cluster, and waits until the broker has it back.
// No other fault that destroys data comes between, so a valid copy always exists.
func (n *nemesis) damageRecord(h *host) {
	from, release := n.holdRetention()
	defer release()
	// An old message may expire by its age, or be read from the archive.
	candidates := slices.DeleteFunc(n.ledger.Acknowledgements(faultsTopic), func(m *model.Message) bool {
		return m.At < from || !n.ledger.MustKeep(m.ID) || time.Now().UnixMilli()-m.Sent.UnixMilli() > time.Hour.Milliseconds()/2
	})
	if len(candidates) == 0 {
		return
	}
	d := &damage{Message: pick(n.random, candidates...), broker: h}
	d.place = d.At + pick(n.random, checkedBytes...)
	for _, b := range n.brokers { // the broker to be corrupted has dispatched the record, and the others have it
		n.eventually(model.Keeping, func() error { return n.readDamaged(b, d) })
	}
	n.count(h, "at", d.place, "in", d.Message)
	switch then := n.random.IntN(3); {
	case then == 0:
		n.damageStopped(d)
	case then == 1 && h != n.master && n.plan.isControlled():
		isLast := len(h.recordAt(d.At+int64(len(d.valid)))) == 0
		n.must(tools, h.flip(d.place))
		n.elect(h)
		base.ReachedIf(isLast && n.lastElected.Load() == h, "member-with-damaged-last-record-is-elected")
	case then == 1 && h == n.master && len(n.electable()) > 2: // a member that copies the whole log meets the corruption
		n.must(tools, h.flip(d.place))
		n.loseDisk(n.slavesOf(h)[0])
	default:
		n.must(tools, h.flip(d.place))
	}
	n.eventually(model.Keeping, func() error { return n.readDamaged(h, d) })
}

// damageStopped corrupts the log of a stopped broker. If the record is among those that a start
// checks, the broker may refuse to start, and gets an empty store as the manual says.
func (n *nemesis) damageStopped(d *damage) {
	h := d.broker
	h.stop()
	n.must(tools, h.flip(d.place))
	h.start()
	h.excuseEnd(model.DamageAtStart, func(err error) bool { return errors.Is(err, store.ErrCorrupt) })
	n.eventually(model.Keeping, func() error {
		if h.hasEnded() {
			return nil
		}
		return n.readDamaged(h, d)
	})
	if h.isUp() {
		h.mayEnd = nil
		return
	}
	if n.isDispensable(h) {
		h.emptyDisk()
	} else {
		n.must(tools, h.flip(d.place))
	}
	h.start()
	n.awaitHealth()
}

// readDamaged returns nil if a broker serves the message of d, and its log has the valid record.
// The first call learns that record.
func (n *nemesis) readDamaged(b *host, d *damage) error {
	found, _, err := n.operator.pull(b.Addr, reader{Topic: faultsTopic, Group: inspector, Queue: d.Queue}, d.Offset)
	if len(found) == 0 {
		return errors.Join(fmt.Errorf("%s does not serve %v", b.name, d.Message), err)
	}
	if m := found[0]; idOf(m) != d.ID || int64(m.PhysicalOffset) != d.At {
		n.must(model.Keeping, fmt.Errorf("%s serves %.40q at %d in place of %v", b.name, m.Body, m.PhysicalOffset, d.Message))
	}
	inLog := b.logFrom(d.At)
	if d.valid == nil && len(inLog) > 0 {
		d.valid = inLog[:found[0].StoreSize]
	}
	if d.valid == nil || !bytes.HasPrefix(inLog, d.valid) {
		return fmt.Errorf("the log of %s has no valid record of %v", b.name, d.Message)
	}
	return nil
}
