package commitlog

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/message"
)

// TestSlowDiskSlowsAppendsEvenly: flushing a file takes 400 ms. Once that is known,
// no append waits for an eighth of it, and the disk stays busy.
func TestSlowDiskSlowsAppendsEvenly(t *testing.T) {
	const size, perByte = minPacedFile, 100 * time.Nanosecond
	synctest.Test(t, func(t *testing.T) {
		l, fsys, _ := startFlushLog(t, size, nil)
		fsys.Inject(faultfs.Rule{Ops: faultfs.OpMapFlush, Hook: func(c faultfs.Call) { time.Sleep(time.Duration(c.N) * perByte) }})
		p := newPut(t, 0, sized(16_000, 0))
		longestUpTo := func(end message.PhysicalOffset) (longest time.Duration) {
			for l.End() < end {
				start := time.Now()
				if _, _, err := l.Append(len(p.recs), p); err != nil {
					t.Fatal(err)
				}
				longest = max(longest, time.Since(start))
				synctest.Wait()
			}
			return longest
		}
		start := time.Now()
		if d := longestUpTo(size*3/2 - paceUnit); d != 0 {
			t.Errorf("an append of the first burst took %v", d)
		}
		longestUpTo(2 * size)
		if d := longestUpTo(6 * size); d > size*perByte/8 {
			t.Errorf("an append took %v", d)
		}
		if err := l.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
		if took, disk := time.Since(start), 6*size*perByte; took > disk*105/100 {
			t.Errorf("took %v, the disk alone needs %v", took, disk)
		}
	})
}

func TestBurstIsFlushedBeforeTheInterval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // no time passes
		l, _, _ := startFlushLog(t, flushEvery+minPacedFile, nil)
		for p := newPut(t, 0, sized(1<<20, 0)); l.End() < flushEvery; synctest.Wait() {
			if _, _, err := l.Append(len(p.recs), p); err != nil || l.End() < flushEvery && l.Flushed() > 0 {
				t.Fatalf("flushed %d of %d: %v", l.Flushed(), l.End(), err)
			}
		}
		if l.Flushed() != l.End() {
			t.Errorf("flushed %d of %d", l.Flushed(), l.End())
		}
	})
}
