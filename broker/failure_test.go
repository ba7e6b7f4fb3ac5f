package broker

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// TestFailedSyncIsSaid: after a failed sync every answer to a producer, health
// and metrics say that the store takes nothing any more; what was acknowledged
// is served.
func TestFailedSyncIsSaid(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		faults := faultfs.New(memfs.New())
		r := startRig(t, func(o *Options) { o.FS, o.Store.Flush = faults, store.FlushSync })
		r.CreateTopic("T", 1)
		r.Send("T", 0, "before")
		r.dispatched()
		if v, there := scrape(t, r.b)["gantry_store_read_only"]; !there || v != 0 {
			t.Errorf("before: gantry_store_read_only is %v (there: %v)", v, there)
		}
		faults.Inject(faultfs.Rule{Ops: faultfs.OpSync | faultfs.OpMapFlush, Name: "/store/commitlog/00000000000000000000", Count: 1, Err: faultfs.ErrIO})
		for i := range 3 {
			resp := r.Call(remoting.ReqSendMessageV2, SendHeader("T", 0), []byte("after"))
			if resp.Code == 0 || i > 0 && !strings.Contains(resp.Remark, faultfs.ErrIO.Error()) {
				t.Errorf("send %d after the failed sync: %d %q", i, resp.Code, resp.Remark)
			}
		}
		if err := r.b.Healthy(); !errors.Is(err, store.ErrReadOnly) || !errors.Is(err, faultfs.ErrIO) {
			t.Errorf("health: %v", err)
		}
		if v := scrape(t, r.b)["gantry_store_read_only"]; v != 1 {
			t.Errorf("gantry_store_read_only is %v", v)
		}
		if got := r.Bodies("T", 0, 0); len(got) == 0 || got[0] != "before" {
			t.Errorf("served: %q", got)
		}
	})
}

// TestScrubIsSaid: what the background check finds is in the metrics.
func TestScrubIsSaid(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem := memfs.New()
		r := startRig(t, func(o *Options) { o.FS, o.Store.CommitLogFileSize = mem, 16<<10 })
		r.CreateTopic("T", 1)
		for range 40 {
			r.Send("T", 0, strings.Repeat("x", 1000))
		}
		r.dispatched()
		for _, findings := range []float64{0, 1} {
			if _, err := r.b.store.Scrub(t.Context()); err != nil {
				t.Fatal(err)
			}
			got := scrape(t, r.b)
			for name, want := range map[string]float64{"gantry_store_scrub_passes_total": findings + 1, "gantry_store_scrub_findings": findings} {
				if v, there := got[name]; !there || v != want {
					t.Errorf("%s is %v (there: %v), want %v", name, v, there, want)
				}
			}
			if got["gantry_store_scrub_bytes"] < 16<<10 {
				t.Errorf("%v bytes in pass %v", got["gantry_store_scrub_bytes"], findings+1)
			}
			f, err := mem.Open("/store/commitlog/00000000000000000000", vfs.ReadWrite)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := f.WriteAt([]byte{'?'}, 200); err != nil { // of the first body
				t.Fatal(err)
			}
			if err := f.Close(); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// TestSendOnBadDisk: a full disk, a disk that fails and one that is slow.
func TestSendOnBadDisk(t *testing.T) {
	// stored sends a message and syncs it, however long that takes.
	stored := func(r *rig, text string) {
		r.Call(remoting.ReqSendMessageV2, SendHeader("T", 0), []byte(text))
		if err := r.b.store.Sync(r.t.Context()); err != nil {
			r.t.Fatal(err)
		}
		r.dispatched()
	}
	start := func(t *testing.T, syncTimeout time.Duration) (*rig, *faultfs.FS, *memfs.FS) {
		mem := memfs.NewCrashable(1)
		fault := faultfs.New(mem)
		r := startRig(t, func(o *Options) {
			o.FS = fault
			o.Store.Flush, o.Store.CleanInterval = store.FlushSync, time.Millisecond
			o.Store.SyncFlushTimeout = syncTimeout
		})
		r.CreateTopic("T", 1)
		stored(r, "before")
		return r, fault, mem
	}
	t.Run("full", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			r, _, mem := start(t, Limit)
			fullDisk(t, r, mem, true)
			remark := r.Refused(remoting.CodeSystemError, remoting.ReqSendMessageV2, SendHeader("T", 0), []byte("m"))
			if !strings.Contains(remark, "create mapped file failed") {
				t.Errorf("remark %q", remark)
			}
			if err := r.b.Healthy(); !errors.Is(err, store.ErrDiskFull) {
				t.Errorf("health: %v", err)
			}
			r.Bodies("T", 0, 0) // reading continues
			fullDisk(t, r, mem, false)
			r.Send("T", 0, "after")
		})
	})
	t.Run("sync fails", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			r, fault, _ := start(t, Limit)
			fault.Inject(faultfs.Rule{Ops: faultfs.OpSync | faultfs.OpMapFlush, Match: func(c faultfs.Call) bool { return strings.Contains(c.Name, "commitlog") }, Err: faultfs.ErrIO})
			for range 2 { // at once, and from then on
				remark := r.Refused(remoting.CodeServiceNotAvailable, remoting.ReqSendMessageV2, SendHeader("T", 0), []byte("m"))
				if !strings.Contains(remark, "service not available now") {
					t.Errorf("remark %q", remark)
				}
			}
			if err := r.b.Healthy(); !errors.Is(err, store.ErrReadOnly) {
				t.Errorf("health: %v", err)
			}
			if got := r.Bodies("T", 0, 0); len(got) == 0 || got[0] != "before" {
				t.Errorf("reading: %q", got)
			}
			fault.Clear()
		})
	})
	t.Run("sync takes long", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			r, fault, _ := start(t, 50*time.Millisecond)
			block := make(chan struct{})
			rule := fault.Inject(faultfs.Rule{Ops: faultfs.OpSync | faultfs.OpMapFlush, Match: func(c faultfs.Call) bool { return strings.Contains(c.Name, "commitlog/") }, Hook: func(faultfs.Call) { <-block }})
			began := time.Now()
			resp := r.Call(remoting.ReqSendMessageV2, SendHeader("T", 0), []byte("slow"))
			if resp.Code != remoting.CodeServiceNotAvailable || !strings.HasPrefix(resp.Remark, "FLUSH_DISK_TIMEOUT: ") || time.Since(began) != 50*time.Millisecond {
				t.Errorf("answer %v after %v", resp, time.Since(began))
			}
			if got := Decode(t, resp, new(remoting.SendMessageResponse)); got.QueueOffset != 1 || got.MsgID == "" {
				t.Errorf("the answer does not say where the message is: %+v", got)
			}
			rule.Remove()
			close(block)
			stored(r, "after")
			if got := r.Bodies("T", 0, 0); !slices.Equal(got, []string{"before", "slow", "after"}) {
				t.Errorf("got %q", got)
			}
		})
	})
}

// fullDisk makes the disk full, or not any more, and waits until the store knows.
func fullDisk(t testing.TB, r *rig, mem *memfs.FS, full bool) {
	t.Helper()
	var usage *vfs.Usage
	if full {
		usage = &vfs.Usage{Total: 100, Used: 95, Free: 5}
	}
	mem.SetUsage(usage)
	WaitFor(t, func() bool { return r.b.store.Stats().DiskFull == full })
}
