package ops

import (
	"bytes"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/traffic"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

func (r *rig) groupWith(name, changes string) {
	r.t.Helper()
	r.updateGroup(name, func(g *remoting.GroupConfig) { g.Attributes = must(metadata.ParseAttributes(changes)) })
}

// retentionAsks gives the store the operations' Limits, as a broker does.
func retentionAsks(r **rig) func(*options) {
	return func(o *options) {
		smallLog(o)
		o.Limits = func() store.Limits { return (*r).Lifetime().PrepareDeletion() }
		o.SpareFrom = func() message.PhysicalOffset { return (*r).SpareFrom() }
	}
}

func (r *rig) clean() {
	r.t.Helper()
	r.dispatched()
	must(r.env.Store.Clean(r.t.Context(), store.CleanOptions{AnyHour: true}))
}

// forceCleaning fills the disk of a broker that has cleanFileForciblyEnable=true.
func (r *rig) forceCleaning() {
	tuning := r.env.Store.Tuning()
	tuning.CleanForcibly = true
	r.want(r.env.Store.Tune(tuning), nil)
	r.opts.FS.(*memfs.FS).SetUsage(&vfs.Usage{Total: 100, Used: 86, Free: 14})
}

// fillFiles sends n messages to T, each of which needs a small log file of its own.
func (r *rig) fillFiles(n int) {
	for range n {
		r.send(strings.Repeat("x", 40<<10))
	}
}

func TestExpiryWaitsForAGroupUntilCleaningIsForced(t *testing.T) {
	var log bytes.Buffer
	var opened *rig
	withClock(t, func(r *rig, pass func(time.Duration)) {
		opened = r
		r.groupWith("Keeps", "+keep.unread=true")
		r.groupWith("Slow", "+keep.unread=false,+keep.unread.topics=T")
		r.fillFiles(5)
		r.env.Offsets.Commit("Keeps", "T", 0, 2)
		r.env.Offsets.Commit("Slow", "T", 0, 1)
		pass(100 * time.Hour)
		r.clean()
		r.wantFirst("T", 2)
		r.restart()
		r.clean()
		r.wantFirst("T", 2)

		r.forceCleaning()
		r.clean()
		r.wantFirst("T", 4)
		if got, want := r.UnreadExpired(), []traffic.UnreadCount{{Group: "Keeps", Topic: "T", Messages: 2}}; !slices.Equal(got, want) || r.UnreadExpiredOfIdle() != 2 { // Slow is idle by now
			r.t.Errorf("counted %v, want %v, and %d of idle groups", got, want, r.UnreadExpiredOfIdle())
		}
	}, retentionAsks(&opened), func(o *options) { o.Logger = slog.New(slog.NewTextHandler(&log, nil)) })
	for _, want := range []string{"has not read\" group=Slow topic=T messages=1 ", "has not read\" group=Keeps topic=T messages=2 ", "so the log grows\" group=Keeps topic=T"} {
		if !strings.Contains(log.String(), want) {
			t.Errorf("the log lacks %q:\n%s", want, &log)
		}
	}
}

func TestGroupThatReadsWhileItsMessagesEndHasThemCounted(t *testing.T) {
	for how, c := range map[string]struct{ before, during func(*rig) }{
		"it pulls": {
			func(r *rig) { r.commit("G", "T", 0, 1) },
			func(r *rig) { r.commit("G", "T", 0, int64(r.pull(pullAt("T", 0, 1)).Next)) },
		},
		"it pops": {
			func(r *rig) { r.commit("G", "T", 0, 1) },
			func(r *rig) { r.popNow(1, time.Hour) },
		},
		"they are in flight": {
			func(r *rig) { r.commit("G", "T", 0, 1); r.popNow(3, time.Second) },
			func(r *rig) { r.commit("G", "T", 0, 4); r.dropPops(func(_, _ string) bool { return true }) },
		},
	} {
		for by, end := range map[string]func(*rig){"expiry": (*rig).clean, "purge": func(r *rig) { r.purge("T", 4) }} {
			t.Run(how+", "+by, func(t *testing.T) {
				withClock(t, func(r *rig, pass func(time.Duration)) {
					r.groupWith("G", "+keep.unread=false")
					r.createTopic("U", 1)
					r.fillFiles(4)
					r.sendTo("U", 0, strings.Repeat("x", 40<<10))
					pass(100 * time.Hour)
					c.before(r)
					r.beforeReport = func() { c.during(r) }
					end(r)
					r.wantFirst("T", 4)
					if got, want := r.UnreadExpired(), []traffic.UnreadCount{{Group: "G", Topic: "T", Messages: 3}}; !slices.Equal(got, want) {
						t.Errorf("counted %v, want %v", got, want)
					}
				}, smallLog)
			})
		}
	}
}

// A failover can lose a new group and keep its offsets. mqadmin leaves those of a deleted group too.
func TestEachLossOfAMissingGroupIsReported(t *testing.T) {
	var log bytes.Buffer
	withClock(t, func(r *rig, _ func(time.Duration)) {
		r.fillFiles(5)
		for group, offset := range map[string]int64{"Lost": 1, "Done": 5, "All@broadcast": 1} {
			r.env.Offsets.Commit(group, "T", 0, offset)
		}
		r.env.Offsets.Commit("Done", "T", 1, 1)
		r.Expiring(nil)([]store.Expiry{{Topic: "T", From: 0, To: 3}, {Topic: "T", QueueID: 1, To: 1}})
		r.Expiring(nil)([]store.Expiry{{Topic: "T", From: 3, To: 4}})
		if got := r.UnreadOfMissingGroups(); len(got) != 1 || got[0].Group != "Lost" || got[0].Count != 4 {
			r.t.Errorf("reported %v", got)
		}
		if got := r.UnreadExpired(); len(got) > 0 {
			r.t.Errorf("the metric has %v", got)
		}
	}, func(o *options) { o.Logger = slog.New(slog.NewTextHandler(&log, nil)) })
	for _, want := range []string{"offsets too\" group=Lost topic=T messages=3 ", "offsets too\" group=Lost topic=T messages=1 "} {
		if !strings.Contains(log.String(), want) {
			t.Errorf("the log lacks %q:\n%s", want, &log)
		}
	}
}

func TestSlaveTellsOfTheUnreadMessagesThatItRemoves(t *testing.T) {
	var log bytes.Buffer
	withClock(t, func(r *rig, _ func(time.Duration)) {
		r.groupWith("Keeps", "+keep.unread=true")
		r.fillFiles(5)
		r.env.Offsets.Commit("Keeps", "T", 0, 2)
		r.opts.replicas = fixedRole{role: replica.Role{Slave: true}}
		r.restart()
		r.Expiring(nil)([]store.Expiry{{Topic: "T", From: 0, To: 4}})
		if got := r.UnreadExpired(); len(got) > 0 {
			r.t.Errorf("counted %v", got)
		}
	}, func(o *options) { o.Logger = slog.New(slog.NewTextHandler(&log, nil)) })
	if want := "if it becomes the master\" group=Keeps topic=T messages=2 "; !strings.Contains(log.String(), want) {
		t.Errorf("the log lacks %q:\n%s", want, &log)
	}
}

func TestReserveTimeWaitsForWhatAGroupKeeps(t *testing.T) {
	withClock(t, func(r *rig, pass func(time.Duration)) {
		for _, topic := range []string{"T", "Left"} {
			r.createTopic(topic, 1, changing("+reserve.time=1"))
			for _, body := range []string{"a", "b", "c"} {
				r.sendTo(topic, 0, body)
			}
		}
		r.groupWith("Keeps", "+keep.unread.topics=T:NotYet")
		r.env.Offsets.Commit("Keeps", "Left", 0, 1)
		pass(2 * time.Hour)
		r.wantFirst("T", 0) // the group has not started
		r.wantFirst("Left", 3)

		r.want(r.Ack(r.t.Context(), "Keeps", "T", r.popOne("Keeps", "a")), nil)
		inFlight := r.popOne("Keeps", "b")
		pass(0)
		r.wantFirst("T", 1)
		r.want(r.Ack(r.t.Context(), "Keeps", "T", inFlight), nil)
		pass(0)
		r.wantFirst("T", 2)

		r.purge("T", 1)
		if got, want := r.UnreadExpired(), []traffic.UnreadCount{{Group: "Keeps", Topic: "Left", Messages: 2}, {Group: "Keeps", Topic: "T", Messages: 1}}; !slices.Equal(got, want) {
			r.t.Errorf("counted %v, want %v", got, want)
		}
	})
}

func TestKeepUnreadIsChecked(t *testing.T) {
	r := newRig(t)
	for changes, text := range map[string]string{"+keep.unread=yes": "neither true nor false", "+keep.unread.topics=A;B": `separate topics by ":"`} {
		g := remoting.NewGroupConfig("G")
		g.Attributes = must(metadata.ParseAttributes(changes))
		wantRefusal(t, r.UpdateGroups(g), ErrInvalid, text)
	}
}

func TestGroupThatHasNotStartedGetsWhatWasKeptForIt(t *testing.T) {
	var opened *rig
	withClock(t, func(r *rig, _ func(time.Duration)) {
		opened = r
		r.fillFiles(4)
		r.groupWith("Later", "+keep.unread=true,+keep.unread.topics=T")
		r.forceCleaning()
		r.clean()
		if got, want := r.UnreadExpired(), []traffic.UnreadCount{{Group: "Later", Topic: "T", Messages: 3}}; !slices.Equal(got, want) {
			r.t.Errorf("counted %v, want %v", got, want)
		}
		if off, err := r.ConsumerOffset("Later", "T", 0, false); off != 3 || err != nil {
			r.t.Errorf("it begins at %d: %v", off, err)
		}
	}, retentionAsks(&opened))
}

func TestSlaveCountsWhatItRemovesUnreadApart(t *testing.T) {
	withArchive(t, "", func(r *archiveRig) {
		r.addIdleGroup()
		r.sendNumbers(0, 10)
		synctest.Wait() // the archive's pass reads the role
		r.env.Replicas = fixedRole{role: replica.Role{Slave: true}}
		r.Expiring(nil)([]store.Expiry{{Topic: "T", To: 7}})
		if n, lost := r.UnreadRemovedAsSlave(), r.UnreadExpired(); n != 7 || len(lost) > 0 {
			t.Errorf("the slave has counted %d, and as lost %v", n, lost)
		}
	})
}
