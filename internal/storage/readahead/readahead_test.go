package readahead

import (
	"encoding/binary"
	"errors"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/message"
)

const (
	readTime = 100 * time.Millisecond
	memory   = 4 << 20
)

// A disk has a record of size bytes at each multiple of stride. Each of its reads takes readTime.
type disk struct {
	*Reader
	size, stride          int
	version, reads        atomic.Int32 // the last byte of a record is the version when its read began
	cached, quick, broken atomic.Bool
}

func withDisk(t *testing.T, size, stride int, test func(*testing.T, *disk)) {
	synctest.Test(t, func(t *testing.T) {
		d := &disk{size: size, stride: stride}
		d.Reader = New(Env{
			Read: d.read, Memory: memory,
			IsCached: func(message.PhysicalOffset, int) bool { return d.cached.Load() },
			IsQuick:  func(message.PhysicalOffset) bool { return d.quick.Load() },
		})
		defer d.Close()
		test(t, d)
	})
}

func (d *disk) read(at message.PhysicalOffset, p []byte) ([]byte, error) {
	d.reads.Add(1)
	for i := 0; i+4 <= len(p); i += d.stride {
		binary.BigEndian.PutUint32(p[i:], uint32(d.size))
		if last := i + d.size - 1; last < len(p) {
			p[last] = byte(d.version.Load())
		}
	}
	time.Sleep(readTime)
	if d.broken.Load() {
		return nil, errors.New("bad sector")
	}
	return p, nil
}

// spans returns the records from, from+step and so on, n in all.
func (d *disk) spans(from, step, n int) (all []Span) {
	for i := range n {
		all = append(all, Span{message.PhysicalOffset((from + i*step) * d.stride), int32(d.size)})
	}
	return all
}

// takeAll returns how many of the records are held.
func (d *disk) takeAll(spans []Span) (held int) {
	for _, s := range spans {
		if len(d.Take(s.At)) == d.size {
			held++
		}
	}
	return held
}

func TestReadsOverlapUpToTheLimit(t *testing.T) {
	withDisk(t, 1000, 1<<20, func(t *testing.T, d *disk) {
		spans, began := d.spans(0, 1, 256), time.Now()
		d.Start(Due, spans)
		if synctest.Wait(); d.reads.Load() != 64 {
			t.Errorf("%d reads are in flight", d.reads.Load())
		}
		if held := d.takeAll(spans); held != 256 || time.Since(began) != 4*readTime {
			t.Errorf("%d records after %v", held, time.Since(began))
		}
	})
}

func TestNeighboursShareARequest(t *testing.T) {
	withDisk(t, 1000, 1000, func(t *testing.T, d *disk) {
		first, second := d.spans(0, 8, 4), d.spans(3, 8, 3)
		d.Start(Asked, first)
		synctest.Wait()
		d.Start(Asked, second)
		if held := d.takeAll(first) + d.takeAll(second); held != 7 || d.reads.Load() != 1 {
			t.Errorf("%d records from %d reads", held, d.reads.Load())
		}
	})
}

func TestSizeMayBeUnknownOrWrong(t *testing.T) {
	for _, size := range []int32{0, -5, 100, 20_000} {
		withDisk(t, 10_000, 1<<20, func(t *testing.T, d *disk) {
			spans := []Span{{0, size}}
			if d.Start(Due, spans); d.takeAll(spans) != 1 {
				t.Errorf("named with size %d: not held", size)
			}
		})
	}
}

func TestMemoryIsBounded(t *testing.T) {
	withDisk(t, 100_000, 1<<20, func(t *testing.T, d *disk) {
		spans := d.spans(0, 1, 100)
		n := d.Start(Due, spans)
		if n != memory/4/100_000 {
			t.Fatalf("the lane takes %d records", n)
		}
		if other := d.Start(Early, spans[50:]); other != n {
			t.Errorf("another lane takes %d records", other)
		}
		if held := d.takeAll(spans[:n]) + d.takeAll(spans[:n]); held != 2*n {
			t.Errorf("%d of %d records in two passes", held, n)
		}
		if more := d.Start(Due, spans[n:]); more != n || d.takeAll(spans[:n]) != 0 {
			t.Errorf("used records make room for %d", more)
		}
		time.Sleep(3 * Lead)
		if d.takeAll(spans) != 0 || d.end.Load() != 0 || d.Start(Due, spans) != n {
			t.Error("records that nobody has come for are still held")
		}
	})
}

func TestBusyLaneDelaysNoReader(t *testing.T) {
	withDisk(t, 1000, 1<<20, func(t *testing.T, d *disk) {
		spans, began := d.spans(0, 1, 1000), time.Now()
		d.Start(Asked, spans)
		if d.takeAll(spans[999:]) != 1 || time.Since(began) != readTime {
			t.Errorf("the last record took %v", time.Since(began))
		}
	})
}

func TestForgetDropsReadsInFlight(t *testing.T) {
	withDisk(t, 1000, 1000, func(t *testing.T, d *disk) {
		spans := d.spans(0, 1, 2)
		d.Start(Due, spans)
		waiter := make(chan []byte)
		go func() { waiter <- d.Take(0) }()
		time.Sleep(readTime / 2)
		d.version.Store(1)
		d.Forget()
		d.Start(Due, spans)
		if old := <-waiter; old != nil {
			t.Error("a waiter got a forgotten record")
		}
		if rec := d.Take(1000); len(rec) != 1000 || rec[999] != 1 {
			t.Error("the record is missing or stale")
		}
	})
}

func TestCachedAndUnreadableRecordsAreLeftToTheCaller(t *testing.T) {
	withDisk(t, 1000, 1<<20, func(t *testing.T, d *disk) {
		spans := d.spans(0, 1, 10)
		d.cached.Store(true)
		if allocs := testing.AllocsPerRun(10, func() { d.Start(Due, spans) }); allocs > 0 || d.takeAll(spans) > 0 || d.reads.Load() > 0 {
			t.Errorf("cached records cost %v allocations and %d reads", allocs, d.reads.Load())
		}
		d.cached.Store(false)
		d.broken.Store(true)
		if d.Start(Due, spans); d.takeAll(spans) > 0 {
			t.Error("a failed read has given a record")
		}
	})
}

func TestConsumersOfAQuickDiskGetOnlySpareProcessors(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0))
	for _, c := range []struct {
		lane        Lane
		procs, want int
	}{{Asked, 2, 0}, {Asked, 5, 3}, {Due, 2, 20}} {
		runtime.GOMAXPROCS(c.procs)
		withDisk(t, 200, 1<<20, func(t *testing.T, d *disk) {
			d.quick.Store(true)
			d.Start(c.lane, d.spans(0, 1, 20))
			if synctest.Wait(); int(d.reads.Load()) != c.want {
				t.Errorf("%+v: %d reads are in flight", c, d.reads.Load())
			}
		})
	}
}
