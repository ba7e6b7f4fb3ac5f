package broker

import (
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/store"
)

func (l *keptLog) install(o *Options) { o.Logger = slog.New(slog.NewTextHandler(l, nil)) }

func (l *keptLog) want(t *testing.T, times int, text string) {
	t.Helper()
	logged := l.logText()
	if got := strings.Count(logged, text); got != times {
		t.Errorf("%q is logged %d times, want %d:\n%s", text, got, times, logged)
	}
}

func asyncFlush(o *Options) { o.Store.Flush = store.FlushAsync }

func TestAcknowledgedSendSurvivesAPowerLossByDefault(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t, func(o *Options) { o.FS = memfs.NewCrashable(1) })
		r.CreateTopic("T", 1)
		r.Peer.Send("T", 0, "acknowledged")
		r.crash(memfs.LoseUnsynced)
		if got := r.Bodies("T", 0, 0); !slices.Equal(got, []string{"acknowledged"}) {
			t.Errorf("after a power loss: %q", got)
		}
	})
}

func TestAsyncFlushIsExplained(t *testing.T) {
	const line = `a power loss can lose messages that were acknowledged shortly before it" window=10s`
	synctest.Test(t, func(t *testing.T) {
		var log keptLog
		r := startRig(t, log.install)
		log.want(t, 0, line)
		r.updateSettings("flushDiskType=ASYNC_FLUSH")
		r.updateSettings("fileReservedTime=100")
		log.want(t, 1, line)
		r.restart(func(o *Options) { o.Store.Flush, o.Store.Reserved = 0, 0 })
		log.want(t, 2, line)

		var ofTest keptLog
		startRig(t, ofTest.install, asyncFlush, func(o *Options) { o.Disposable = true })
		ofTest.want(t, 0, line)
	})
}

// ASYNC_FLUSH was the default up to release 0.4.0. A user who has set it at run time has made a choice,
// which the new default does not overrule.
func TestFlushModeThatAnEarlierReleaseHasKept(t *testing.T) {
	for _, c := range []struct{ configured, kept, want string }{
		{"", `"value": "ASYNC_FLUSH", "replaces": {"value": "ASYNC_FLUSH", "from": "options"}`, "ASYNC_FLUSH"},
		{"", `"value": "SYNC_FLUSH", "replaces": {"value": "ASYNC_FLUSH", "from": "options"}`, "SYNC_FLUSH"},
		{"SYNC_FLUSH", `"value": "ASYNC_FLUSH", "replaces": {"value": "SYNC_FLUSH", "from": "override"}`, "ASYNC_FLUSH"},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := startRig(t)
			if err := statefile.Settings.In(r.b.opts.FS, r.b.opts.Dir).Save([]byte(`{"flushDiskType": {` + c.kept + `}}`)); err != nil {
				t.Fatal(err)
			}
			r.restart(func(o *Options) {
				if c.configured != "" && o.Set("flushDiskType", c.configured) != nil {
					t.Fatal("the setting is rejected")
				}
			})
			r.wantSettings("flushDiskType=" + c.want)
		})
	}
}

func TestStartExplainsASlowDisk(t *testing.T) {
	const line = `a batch and parallel sends share one" sync=4ms sequentialSendsPerSecond=250`
	for name, c := range map[string]struct {
		sync   time.Duration
		change func(*Options)
		times  int
	}{
		"slow":              {4 * time.Millisecond, func(*Options) {}, 1},
		"fast":              {300 * time.Microsecond, func(*Options) {}, 0},
		"nobody waits":      {4 * time.Millisecond, asyncFlush, 0},
		"the log elsewhere": {4 * time.Millisecond, func(o *Options) { o.Store.CommitLogDirs = []string{"/other/commitlog"} }, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var log keptLog
				disk := faultfs.New(memfs.New())
				disk.Inject(faultfs.Rule{Ops: faultfs.OpSync, Name: "checkpoint", Hook: func(faultfs.Call) { time.Sleep(c.sync) }})
				r := startRig(t, log.install, c.change, func(o *Options) { o.FS = disk })
				log.want(t, c.times, "syncs slowly")
				r.restart()
				log.want(t, 2*c.times, line)
				disk.Clear()
			})
		})
	}
}
