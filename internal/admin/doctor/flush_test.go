package doctor

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/broker"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
)

func TestAsyncFlushIsANote(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, "flushDiskType=ASYNC_FLUSH")
		r.expectNote(r.examine(nil), AsyncFlush, "a power loss can lose", "settings set flushDiskType=SYNC_FLUSH -b "+r.a.Addr())
		r.set(r.a, "flushDiskType=SYNC_FLUSH")
		if notes := r.examine(nil).Notes; len(notes) > 0 {
			t.Errorf("notes: %+v", notes)
		}
	})
}

func TestSlowDiskIsANoteWhileItLimitsSenders(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	t.Parallel()
	for name, c := range map[string]struct {
		sync, interval time.Duration
		limits         bool
	}{
		"a busy sender": {20 * time.Millisecond, time.Millisecond, true},
		"a rare sender": {20 * time.Millisecond, 200 * time.Millisecond, false},
		"a fast disk":   {900 * time.Microsecond, time.Millisecond, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r, disk := newRig(t).live(), faultfs.New(memfs.New())
				b := r.startBroker("broker-b", func(o *broker.Options) { o.FS = disk })
				r.topic(b, "B", 1, 1)
				disk.Inject(faultfs.Rule{Ops: faultfs.OpSync | faultfs.OpMapFlush, Name: "/store/commitlog/*", Hook: func(faultfs.Call) { time.Sleep(c.sync) }})
				defer disk.Clear()
				r.produce("B", c.interval)
				time.Sleep(100 * time.Millisecond)
				if report := must(Examine(r.Context(), r.Admin, Options{Skip: r.opts.Skip}))(r); c.limits {
					r.expectNote(report, SlowDisk, "broker broker-b at "+b.Addr()+", where a sync takes 20.0 ms", "Messages for each sync: 1.0", "parallel sends share one", "at most 50 sends")
				} else if len(report.Notes) > 0 {
					t.Errorf("notes: %+v", report.Notes)
				}
			})
		})
	}
}
