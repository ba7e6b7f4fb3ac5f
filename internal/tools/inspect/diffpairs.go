package inspect

import (
	"fmt"
	"iter"
	"math"
)

// A cursor is the current element of a sorted sequence that is read in batches.
type cursor[T any] struct {
	batch []T // batch[0] is the element; empty at the end
	more  func() ([]T, bool)
	stop  func()
}

// newCursor returns a cursor at the first element of seq. Call its stop.
func newCursor[T any](seq iter.Seq[T]) *cursor[T] {
	const batchLen = 256 // a switch of coroutines costs more than an element
	c := new(cursor[T])
	c.more, c.stop = iter.Pull(func(yield func([]T) bool) {
		var batch []T
		for e := range seq {
			if batch = append(batch, e); len(batch) == batchLen {
				if !yield(batch) {
					return
				}
				batch = batch[:0]
			}
		}
		yield(batch)
	})
	c.batch, _ = c.more()
	return c
}

// head returns the current element, valid until next, or nil at the end.
func (c *cursor[T]) head() *T {
	if len(c.batch) == 0 {
		return nil
	}
	return &c.batch[0]
}

func (c *cursor[T]) next() {
	if c.batch = c.batch[1:]; len(c.batch) == 0 {
		c.batch, _ = c.more()
	}
}

// pairs merges the sorted elements of the two stores. It yields those with equal
// keys together, and the others with nil. place returns an element's key and the
// position of its record.
//
// If a store is in use, the pairs end at the end of the shorter log, or with the
// elements of that store, whose dispatcher may be behind.
func pairs[T any](d *differ, as, bs iter.Seq[T], place func(*T) (key, phy int64)) iter.Seq2[*T, *T] {
	return func(yield func(a, b *T) bool) {
		ca, cb := newCursor(as), newCursor(bs)
		defer ca.stop()
		defer cb.stop()
		keyOf := func(e *T, s *Store) (key int64, moving bool) {
			if e == nil {
				return math.MaxInt64, s.held
			}
			key, phy := place(e)
			return key, (d.a.held || d.b.held) && phy >= d.commonEnd
		}
		for a, b := ca.head(), cb.head(); a != nil || b != nil; a, b = ca.head(), cb.head() {
			keyA, movingA := keyOf(a, d.a)
			keyB, movingB := keyOf(b, d.b)
			if keyA < keyB {
				b = nil
			} else if keyB < keyA {
				a = nil
			}
			if movingA || movingB || !yield(a, b) {
				return
			}
			if a != nil {
				ca.next()
			}
			if b != nil {
				cb.next()
			}
		}
	}
}

// first sets Offset and Detail, unless an earlier place has set them.
func (x *Difference) first(offset int64, format string, args ...any) {
	if x.Detail == "" {
		x.Offset, x.Detail = offset, fmt.Sprintf(format, args...)
	}
}
