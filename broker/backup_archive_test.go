package broker

import (
	"bytes"
	"errors"
	"log/slog"
	"math"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/archived"
	"github.com/gantrymq/gantry/internal/messaging/undo"
	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/internal/testkit/servertest"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/tools/backup"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// startWithShortLog starts a broker whose messages soon leave the log. Each setting is NAME=VALUE.
func startWithShortLog(t *testing.T, disk vfs.FS, dir string, settings ...string) *rig {
	return startRig(t, withShortLog(t, disk, dir, settings...))
}

func withShortLog(t *testing.T, disk vfs.FS, dir string, settings ...string) func(*Options) {
	return func(o *Options) {
		o.Dir, o.Logger = dir, nil
		o.FS, o.Store.CommitLogFileSize, o.Store.Reserved, o.Store.CleanInterval = disk, 4096, time.Second, -1
		servertest.Set(t, o, append(settings, "compactionScheduleInternal=1000")...)
	}
}

// outliveTheLog returns when all messages so far have left the log, and a backup has seen that.
func (r *rig) outliveTheLog(t *testing.T) {
	t.Helper()
	_, end := r.b.store.Range()
	for range 8 {
		r.Send("Ballast", 0, strings.Repeat(" ", 1000))
	}
	for began := time.Now(); r.b.store.Stats().MinOffset < end; time.Sleep(time.Second) {
		if _, err := r.b.store.Clean(t.Context(), store.CleanOptions{AnyHour: true}); err != nil || time.Since(began) > 10*time.Minute {
			t.Fatalf("the log of %s does not expire: %v", r.b.opts.Dir, err)
		}
	}
	time.Sleep(10 * time.Second)
}

func (r *rig) wantWhole(t *testing.T, topic, want string) {
	t.Helper()
	if got := strings.Join(r.Bodies(topic, 0, 0), " "); got != want {
		t.Errorf("%s has %q in topic %s, want %q", r.b.opts.Dir, got, topic, want)
	}
}

func (r *rig) createWith(topic, attributes string) {
	r.CreateTopic(topic, 1, func(h *remoting.CreateTopicRequest) { h.Attributes = attributes })
}

func TestRestoreUndoesWhatHappenedToTheArchive(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	t.Parallel()
	for how, location := range map[string]string{"all the time": "/backup", "command": ""} {
		t.Run(how, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { testRestoreUndoesWhatHappenedToTheArchive(t, location) })
		})
	}
}

func testRestoreUndoesWhatHappenedToTheArchive(t *testing.T, location string) {
	disk := memfs.New()
	r, copies := startWithShortLog(t, disk, "/store", "backupLocation="+location), backup.New(objects.Dir(disk, "/backup"), 0)
	moment := func() int64 {
		r.outliveTheLog(t)
		now := time.Now().UnixMilli()
		if location == "" {
			if _, err := copies.Take(t.Context(), "/store", store.Options{FS: disk}); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(5 * time.Second)
		return now
	}
	r.createWith("Prices", "+cleanup.policy=COMPACTION")
	r.createWith("Purged", "+reserve.time=1000")
	r.createWith("Deleted", "+reserve.time=1000")
	for _, topic := range []string{"Prices", "Purged", "Deleted"} {
		r.Send(topic, 0, "a1", "KEYS", "a")
		r.Send(topic, 0, "b1", "KEYS", "b")
	}
	before := moment()

	r.Send("Prices", 0, "wrong", "KEYS", "a")
	_, err := r.b.ops.Changes().Purge(t.Context(), archived.Purge{Topic: "Purged", Before: math.MaxInt64})
	if err := errors.Join(err, r.b.ops.Changes().DeleteTopic(t.Context(), "Deleted")); err != nil {
		t.Fatal(err)
	}
	r.createWith("Deleted", "+reserve.time=1000")
	r.Send("Deleted", 0, "new")
	after := moment()
	r.wantWhole(t, "Prices", "b1 wrong")

	restoreTo(t, disk, "/before", before)
	restoreTo(t, disk, "/after", after)
	back, later := startWithShortLog(t, disk, "/before"), startWithShortLog(t, disk, "/after")
	time.Sleep(5 * time.Second)
	for topic, want := range map[string]string{"Prices": "b1 wrong", "Purged": "", "Deleted": ""} {
		back.wantWhole(t, topic, "a1 b1")
		later.wantWhole(t, topic, want)
		back.Send(topic, 0, "b2", "KEYS", "b")
	}
	if got := strings.Join(later.Bodies("Deleted", 0, 2), " "); got != "new" {
		t.Errorf("the topic that was created again has %q after the old offsets", got)
	}
	// The restored archive is the broker's own.
	back.outliveTheLog(t)
	back.wantWhole(t, "Prices", "a1 b2")
	back.wantWhole(t, "Purged", "a1 b1 b2")
	for _, broker := range []*rig{back, later} {
		if st := broker.b.ops.Archive().Status(); st.Errors+st.Dropped > 0 {
			t.Errorf("%s: %+v", broker.b.opts.Dir, st)
		}
	}
	// Retention has waited, so no copy in between lacks a message.
	for c, err := range copies.Points(t.Context()) {
		if err != nil {
			t.Fatal(err)
		}
		restoreTo(t, disk, name("/copy", int(c.Number)), c.Time)
	}
}

func TestRestoredBrokerSharesTheArchiveAndLeavesItAlone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		disk := memfs.New()
		r := startWithShortLog(t, disk, "/store", "backupLocation=/backup", "archiveLocation=/archive")
		r.createWith("T", "+reserve.time=1000")
		r.createWith("Prices", "+cleanup.policy=COMPACTION")
		send := func(to *rig, key, text string) {
			to.Send("T", 0, text)
			to.Send("Prices", 0, text, "KEYS", key)
			to.outliveTheLog(t)
		}
		send(r, "a", "before")
		copies := backup.New(objects.Dir(disk, "/backup"), 0)
		copies.Archive = objects.Dir(disk, "/archive")
		slowClock := store.Options{FS: disk, Now: func() int64 { return 1000 }}
		restored, err := copies.Restore(t.Context(), backup.RestoreOptions{Out: "/restored", ShareArchive: true, Store: slowClock})
		if err != nil || strings.Join(restored.Shared, " ") != "T" || restored.Archived != 1 {
			t.Fatalf("%+v, %v", restored, err)
		}
		back := startWithShortLog(t, disk, "/restored", "backupLocation=/second", "archiveLocation=/archive")
		send(back, "b", "restored")
		send(r, "a", "original")
		back.wantWhole(t, "T", "before restored")
		back.wantWhole(t, "Prices", "before restored")

		// Its own backup has the messages of both generations.
		if _, err := backup.New(objects.Dir(disk, "/second"), 0).Restore(t.Context(), backup.RestoreOptions{Out: "/third", Store: slowClock}); err != nil {
			t.Fatal(err)
		}
		startWithShortLog(t, disk, "/third").wantWhole(t, "T", "before restored")
		if err := back.b.ops.Changes().DeleteTopic(t.Context(), "T", "Prices"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		r.wantWhole(t, "T", "before original")
		r.wantWhole(t, "Prices", "original")
	})
}

func restoreShared(t *testing.T, disk vfs.FS, backupDir, out string) {
	t.Helper()
	copies := backup.New(objects.Dir(disk, backupDir), 0)
	copies.Archive = objects.Dir(disk, "/archive")
	if _, err := copies.Restore(t.Context(), backup.RestoreOptions{Out: out, ShareArchive: true, Store: store.Options{FS: disk}}); err != nil {
		t.Fatal(err)
	}
}

func (r *rig) purgeBefore(t *testing.T, ms int64) {
	t.Helper()
	if _, err := r.b.ops.Changes().Purge(t.Context(), archived.Purge{Topic: "T", Before: ms}); err != nil {
		t.Fatal(err)
	}
}

func TestRestoredBrokerReportsWhatEndsInTheSharedArchive(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	t.Parallel()
	for how, undoTime := range map[string]string{"purged": "24", "erased": "0"} {
		t.Run(how, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { testRestoredBrokerReportsWhatEnds(t, "archiveUndoTime="+undoTime) })
		})
	}
}

func testRestoredBrokerReportsWhatEnds(t *testing.T, undoTime string) {
	disk := memfs.New()
	r := startWithShortLog(t, disk, "/store", "backupLocation=/backup", "archiveLocation=/archive", undoTime)
	r.createWith("T", "+reserve.time=1000")
	r.OK(remoting.ReqUpdateAndCreateSubscriptionGroup, nil, []byte(`{"groupName":"G"}`))
	r.b.offsets.Commit("G", "T", 0, 0)
	var after []int64
	for _, text := range []string{"0", "1", "2", "3", "4"} {
		r.Send("T", 0, text)
		r.outliveTheLog(t)
		after = append(after, time.Now().UnixMilli())
	}
	purgeThrough := func(offset int) {
		r.purgeBefore(t, after[offset])
		time.Sleep(time.Minute)
	}
	// wantReport runs the restored broker for a minute.
	wantReport := func(first int64, warning string, unread int64) {
		t.Helper()
		var log bytes.Buffer
		back := startRig(t, withShortLog(t, disk, "/restored", "archiveLocation=/archive"), func(o *Options) { o.Logger = slog.New(slog.NewTextHandler(&log, nil)) })
		time.Sleep(time.Minute)
		got, counts := back.Bodies("T", 0, first), back.b.ops.UnreadExpired()
		stopBroker(t, back.b)
		var counted int64
		for _, c := range counts {
			if c.Group == "G" { // the group that looks has an offset too
				counted += c.Messages
			}
		}
		warned := strings.Join(regexp.MustCompile(`original's archive.*`).FindAllString(log.String(), -1), "\n")
		if len(got) != int(5-first) || counted != unread || (warned == "") != (warning == "") || strings.Contains(warned, "\n") || !strings.HasSuffix(warned, warning) {
			t.Fatalf("read %v from %d, counted %d and warned of %q; want %d and %q", got, first, counted, warned, unread, warning)
		}
	}
	purgeThrough(0)
	restoreShared(t, disk, "/backup", "/restored")
	purgeThrough(2)
	wantReport(3, "topic=T queueID=0 queueOffset=1 messages=2", 2)
	wantReport(3, "", 0)
	purgeThrough(3)
	wantReport(4, "topic=T queueID=0 queueOffset=3 messages=1", 1)
}

// While the original is down, nothing tells its copy from a directory that has moved.
func TestPurgeOfTheOnlyOwnerHidesNothingFromARestoredBroker(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		disk := memfs.New()
		wantFromSecond := func(r *rig, want string) {
			t.Helper()
			r.wantWhole(t, "T", "") // a read at the purged offset gets nothing
			if got := strings.Join(r.Bodies("T", 0, 1), " "); got != want {
				t.Errorf("%s has %q, want %q", r.b.opts.Dir, got, want)
			}
		}
		r := startWithShortLog(t, disk, "/store", "backupLocation=/backup", "archiveLocation=/archive")
		r.createWith("T", "+reserve.time=1000")
		r.Send("T", 0, "purged")
		r.outliveTheLog(t)
		between := time.Now().UnixMilli()
		r.Send("T", 0, "kept")
		r.outliveTheLog(t)
		r.purgeBefore(t, between)
		time.Sleep(10 * time.Second)
		stopBroker(t, r.b)

		twin := startWithShortLog(t, disk, "/store", "archiveLocation=/archive")
		time.Sleep(time.Minute)
		twin.purgeBefore(t, math.MaxInt64)
		wantFromSecond(twin, "")
		stopBroker(t, twin.b)

		restoreShared(t, disk, "/backup", "/restored")
		back := startWithShortLog(t, disk, "/restored", "backupLocation=/second", "archiveLocation=/archive")
		back.Send("T", 0, "new")
		back.outliveTheLog(t)
		wantFromSecond(back, "kept new")
		stopBroker(t, back.b)

		restoreShared(t, disk, "/second", "/third")
		wantFromSecond(startWithShortLog(t, disk, "/third", "archiveLocation=/archive"), "kept new")
	})
}

func TestBackupHasWhatRestoreTopicHasBroughtBack(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		disk := memfs.New()
		r := startWithShortLog(t, disk, "/store", "backupLocation=/backup")
		topics := []string{"Purged", "Deleted", "Idle"}
		for _, topic := range topics {
			r.createWith(topic, "+reserve.time=1000")
			r.Send(topic, 0, "archived")
		}
		r.outliveTheLog(t)
		r.Send("Idle", 0, "logged")
		r.Send("Idle", 0, "new")
		err := r.b.ops.Changes().DeleteTopic(t.Context(), "Idle")
		r.outliveTheLog(t)
		r.Send("Purged", 0, "logged")
		r.Send("Deleted", 0, "logged")
		_, purgeErr := r.b.ops.Changes().Purge(t.Context(), archived.Purge{Topic: "Purged", Before: math.MaxInt64})
		err = errors.Join(err, purgeErr, r.b.ops.Changes().DeleteTopic(t.Context(), "Deleted"))
		time.Sleep(10 * time.Second)
		for _, topic := range topics {
			_, undoErr := r.b.ops.Changes().RestoreTopic(t.Context(), undo.Request{Topic: topic})
			if err := errors.Join(err, undoErr); err != nil {
				t.Fatal(err)
			}
		}
		r.Send("Purged", 0, "new")
		r.Send("Deleted", 0, "new")
		time.Sleep(30 * time.Second)
		restoreTo(t, disk, "/back", time.Now().UnixMilli()-10_000)
		back := startWithShortLog(t, disk, "/back")
		time.Sleep(5 * time.Second)
		for _, topic := range topics {
			r.wantWhole(t, topic, "archived logged new")
			back.wantWhole(t, topic, "archived logged new")
		}
	})
}

// An empty member of a restored group may be the master first, and then knows of no restore.
func TestSlaveOfARestoredMasterReadsTheSharedArchiveAsItsMaster(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		disk := memfs.New()
		r := startWithShortLog(t, disk, "/store", "backupLocation=/backup", "archiveLocation=/archive")
		r.createWith("T", "+reserve.time=1000")
		r.Send("T", 0, "purged")
		r.outliveTheLog(t)
		restoreShared(t, disk, "/backup", "/restored")
		start := func(dir string) *groupMember {
			o := g.options(disk, asControlled+" archiveLocation=/archive")
			o.Dir, o.Store.CommitLogFileSize = dir, 4096
			return g.startWith(o)
		}
		empty, restored := start("/empty"), start("/restored")
		empty.lead(2, 1)
		empty.createWith("Early", "+reserve.time=1000")
		restored.lead(1, 2)
		empty.follow(2, restored)
		restored.agree(1, 2)
		time.Sleep(time.Minute)
		empty.wantWhole(t, "T", "purged")
		r.purgeBefore(t, time.Now().UnixMilli())
		time.Sleep(time.Minute)
		empty.wantWhole(t, "T", "")
		empty.awaitLogged("original's archive")
	})
}
