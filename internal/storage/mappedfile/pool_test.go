package mappedfile

import (
	"errors"
	"testing"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
)

// TestPoolExhausted: files that get no buffer are written directly, and can
// be read and flushed like the others.
//
// Upstream fault A8.
func TestPoolExhausted(t *testing.T) {
	const size = 2 * PageSize
	for _, mapped := range []bool{true, false} {
		pool := NewTransientPool(1, size)
		q := open(t, newMem(), size, func(o *Options) { o.Pool, o.Mapped = pool, mapped })
		var want []byte
		for i := range 3 {
			p := record(i, size)
			for _, half := range [][]byte{p[:size/2], p[size/2:]} {
				f, err := q.Writable(0)
				must(t, err)
				_, err = f.Append(half)
				must(t, err)
			}
			want = append(want, p...)
			if i == 1 { // nothing was committed so far: no byte of a later file is readable
				if pool.Free() != 0 || q.MaxOffset() != 0 {
					t.Errorf("free %d, readable up to %d", pool.Free(), q.MaxOffset())
				}
			}
		}
		must(t, errOf(q.Commit(0)))
		if q.MaxOffset() != 3*size {
			t.Fatalf("mapped %v: readable up to %d: %s", mapped, q.MaxOffset(), describe(q))
		}
		wantBytes(t, q, 0, want)
		if end, err := q.Flush(0); end != 3*size || err != nil {
			t.Fatalf("mapped %v: flushed %d, %v", mapped, end, err)
		}
	}
}

// TestPoolBuffersAreZeroed: a range that is claimed but not stored must not
// show what an earlier file had there.
func TestPoolBuffersAreZeroed(t *testing.T) {
	const size = PageSize
	pool := NewTransientPool(1, size)
	q := open(t, newMem(), size, func(o *Options) { o.Pool = pool })
	must(t, errOf(put(q, record(0, size))))
	must(t, errOf(q.Commit(0)))
	f, err := q.Writable(0)
	must(t, err)
	must(t, f.Stage(record(1, 10)))
	f.Publish(size)
	must(t, errOf(q.Commit(0)))
	wantBytes(t, q, size, append(record(1, 10), make([]byte, size-10)...))
}

// TestCommitFailureKeepsTheBytes: what could not be written stays in the
// buffer and is written by the next call.
func TestCommitFailureKeepsTheBytes(t *testing.T) {
	f := faultfs.New(newMem())
	q := open(t, f, PageSize, func(o *Options) { o.Pool = NewTransientPool(1, PageSize) })
	must(t, errOf(put(q, record(0, 1000))))
	f.Inject(faultfs.Rule{Ops: faultfs.OpWrite, Count: 1, Err: faultfs.ErrNoSpace, Short: 300})
	if _, err := q.Commit(0); !errors.Is(err, base.ErrDiskFull) || q.MaxOffset() != 0 {
		t.Fatalf("got %v, readable up to %d", err, q.MaxOffset())
	}
	must(t, errOf(q.Commit(0)))
	wantBytes(t, q, 0, record(0, 1000))
}
