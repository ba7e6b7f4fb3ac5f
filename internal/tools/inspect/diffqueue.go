package inspect

import (
	"cmp"
	"fmt"
	"iter"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/consumequeue"
)

// queues compares the consume queues.
func (d *differ) queues() error {
	a, errA := d.a.queues()
	b, errB := d.b.queues()
	err := cmp.Or(errA, errB)
	for err == nil && len(a)+len(b) > 0 {
		switch {
		case len(b) == 0 || len(a) > 0 && compareQueues(a[0], b[0]) < 0:
			err, a = d.queue(a[0], nil), a[1:]
		case len(a) == 0 || compareQueues(a[0], b[0]) > 0:
			err, b = d.queue(nil, b[0]), b[1:]
		default:
			err, a, b = d.queue(a[0], b[0]), a[1:], b[1:]
		}
	}
	return err
}

// queue compares one queue, which is nil for a store that lacks it. Fill units
// are left out.
func (d *differ) queue(qa, qb *queue) (err error) {
	used := func(s *Store, q *queue) iter.Seq[consumequeue.BatchUnit] {
		return func(yield func(consumequeue.BatchUnit) bool) {
			for u := range s.units(d.ctx, cmp.Or(q, new(queue)), &err) {
				if u.Valid() && !yield(u.BatchUnit) {
					return
				}
			}
		}
	}
	place := func(u *consumequeue.BatchUnit) (int64, int64) { return int64(u.Base), int64(u.Physical) }
	d.res.Queues++
	q := cmp.Or(qa, qb)
	x := Difference{Part: PartQueue, File: fmt.Sprintf("%s/%s/%d", q.Kind.Dir(), q.Topic, q.ID)}
	for a, b := range pairs(d, used(d.a, qa), used(d.b, qb), place) {
		switch {
		case b == nil:
			x.first(int64(a.Base), "queue offset %d is only in the first, position %d", a.Base, a.Physical)
			x.OnlyA++
		case a == nil:
			x.first(int64(b.Base), "queue offset %d is only in the second, position %d", b.Base, b.Physical)
			x.OnlyB++
		default:
			d.res.Units++
			if !sameUnit(*a, *b) {
				x.first(int64(a.Base), "queue offset %d: position %d, size %d, tags code %d in the first, %d, %d, %d in the second",
					a.Base, a.Physical, a.Size, a.Tags, b.Physical, b.Size, b.Tags)
				x.Differ++
			}
		}
	}
	switch {
	case err != nil || x.Detail == "":
		return err
	case qa == nil:
		x.Detail = fmt.Sprintf("the queue is only in the second: %s", base.Plural(x.OnlyB, "unit"))
	case qb == nil:
		x.Detail = fmt.Sprintf("the queue is only in the first: %s", base.Plural(x.OnlyA, "unit"))
	default:
		x.Detail += fmt.Sprintf("; %s only in the first, %d only in the second, %d different", base.Plural(x.OnlyA, "unit"), x.OnlyB, x.Differ)
	}
	d.report(x)
	return nil
}

// sameUnit reports whether two units are for the same record. Addresses of
// extensions differ between stores and are not compared.
func sameUnit(a, b consumequeue.BatchUnit) bool {
	if consumequeue.IsExtAddress(a.Tags) || consumequeue.IsExtAddress(b.Tags) {
		a.Tags, b.Tags = 0, 0
	}
	return a == b
}
