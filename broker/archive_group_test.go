package broker

import (
	"bytes"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/archived"
	"github.com/gantrymq/gantry/internal/messaging/pop"
	"github.com/gantrymq/gantry/internal/messaging/undo"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// startArchiving starts a member whose log keeps messages for a second, once expireTo is called.
func (g *replicaGroup) startArchiving(disk *memfs.FS, dir, role string) *groupMember {
	o := g.options(disk, role+" archiveLocation=/archive flushCommitLogLeastPages=0")
	o.Dir, o.Store.Reserved, o.Store.CleanInterval = dir, time.Second, -1
	return g.startWith(o)
}

// expireTo waits until the log begins at a position or later.
func (m *groupMember) expireTo(to int64) {
	m.t.Helper()
	m.until("the expiry of the log", func() bool {
		time.Sleep(time.Second)
		_, err := m.b.store.Clean(m.t.Context(), store.CleanOptions{AnyHour: true})
		return err == nil && int64(m.b.store.Stats().MinOffset) >= to
	})
}

func TestArchiveOfRetriesLacksOnlyTheUnconsumedOnesThatWereLeftOut(t *testing.T) {
	const retries = "%RETRY%CG_T"
	for consumed := range int64(3) {
		runWithGroup(t, fmt.Sprint(consumed), func(t *testing.T, g *replicaGroup) {
			disk := memfs.New()
			a := g.startWithArchive(disk, "/a", "")
			a.createWith("T", "+reserve.time=100")
			a.CreateTopic(retries, 1)
			a.UpdateGroup("CG", func(*remoting.GroupConfig) {})
			a.Send(retries, 0, "first")
			a.Send(retries, 0, "second")
			a.Commit("CG", retries, 0, consumed)
			a.fill(2)
			b := g.startWithArchive(disk, "/b", asSlave+" syncFromLastFile=true")
			b.until("the log", func() bool { return b.logEnd() == a.logEnd() })
			time.Sleep(5 * time.Second)
			stopBroker(t, a.b)
			stopBroker(t, b.b)

			b = g.startWithArchive(disk, "/b", "")
			b.Commit("CG", "T", 0, 0) // the group reads an archived topic from now on
			b.Send(retries, 0, "third")
			b.fill(2)
			for range 100 { // some come between the topic's new reserve.time and its archive
				_, _ = b.b.ops.Pop(t.Context(), pop.Request{Group: "CG", Topic: "T", QueueID: -1, MaxMessages: 1, Invisible: time.Hour})
				time.Sleep(100 * time.Millisecond)
			}
			time.Sleep(time.Minute)
			topics := b.b.ops.Archive().Status().Topics
			i := slices.IndexFunc(topics, func(s archived.TopicStatus) bool { return s.Topic == retries })
			if i < 0 || topics[i].Missing != 2-consumed || topics[i].Archived+topics[i].Pending != 3-consumed {
				t.Errorf("the archive has %+v, want %d retries missing", topics, 2-consumed)
			}
		})
	}
}

func TestArchivePassesDamageOnlyWhenNoReplicaHasTheRecord(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	for name, want := range map[string][]string{"intact at the slave": {"first", "second", "third"}, "damaged there too": {"first", "third"}} {
		runWithGroup(t, name, func(t *testing.T, g *replicaGroup) {
			disk := memfs.New()
			a, b := g.startArchiving(disk, "/store", ""), g.startArchiving(disk, "/b", asSlave)
			a.createWith("T", "+reserve.time=100")
			a.sendAll("first", "second", "third")
			b.awaitBodies("first", "second", "third")
			time.Sleep(time.Minute)
			at := int64(bytes.Index(a.logBytes(), []byte("second")))
			damageLog(t, a.b, at, '?')
			if len(want) == 2 {
				damageLog(t, b.b, at, '?')
			} else {
				stopBroker(t, b.b)
			}
			a.fill(2)
			if len(want) == 3 {
				time.Sleep(5 * time.Minute)
				a.awaitLogged("a replica may have this message intact")
				g.startArchiving(disk, "/b", asSlave)
			}
			time.Sleep(time.Minute)
			a.expireTo(replicaFileSize)
			a.awaitBodies(want...)
		})
	}
}

func TestSlaveArchivesWhatItsMasterLacks(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		disk := memfs.New()
		a := g.startWithArchive(disk, "/a", "")
		a.createWith("T", "+reserve.time=100")
		a.Send("T", 0, "old")
		a.fill(2)
		a.Send("T", 0, "new")
		a.awaitLogged("archive begun")
		stopBroker(t, a.b)

		// The share is away for the master, so it cannot archive what the new slave leaves out.
		o := g.options(disk, "archiveLocation=/a/lock/archive")
		o.Dir = "/a"
		a = g.startWith(o)
		b := g.startWithArchive(disk, "/b", asSlave+" syncFromLastFile=true")
		b.until("the log", func() bool { return b.logEnd() == a.logEnd() })
		time.Sleep(3 * time.Second)
		stopBroker(t, a.b)
		stopBroker(t, b.b)

		b = g.startWithArchive(disk, "/b", "")
		b.awaitLogged("the offsets 0 to 0 of T/0 are missing")
		g.startWithArchive(disk, "/a", asSlave)
		b.until("the repair", func() bool { return len(b.b.ops.Archive().Status().Holes) == 0 })
		b.awaitBodies("old", "new")
		if s := b.b.ops.Archive().Status(); s.Dropped > 0 || s.Dispute != "" {
			t.Errorf("the status is %+v", s)
		}
	})
}

func TestPromotedSlaveOwnsTheArchiveWithoutAnOperator(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		disk := memfs.New()
		a, b := g.startArchiving(disk, "/a", ""), g.startArchiving(disk, "/b", asSlave)
		a.createWith("T", "+reserve.time=100")
		a.Send("T", 0, "one")
		a.awaitLogged("archive begun")
		b.awaitBodies("one")
		time.Sleep(3 * time.Second)
		stopBroker(t, b.b)
		for range 2 { // the slave misses these claims
			stopBroker(t, a.b)
			a = g.startArchiving(disk, "/a", "")
			time.Sleep(time.Minute)
		}
		stopBroker(t, a.b)

		b = g.startArchiving(disk, "/b", "")
		time.Sleep(time.Minute)
		if s := b.b.ops.Archive().Status(); s.Dispute != "" {
			t.Fatalf("the promoted slave says: %s", s.Dispute)
		}

		// The old master comes back as a master by mistake, and then as a slave.
		o := g.options(disk, "archiveLocation=/archive")
		o.Dir, o.Config.NameServers = "/a", nil
		a = g.startWith(o)
		b.until("the dispute", func() bool { return strings.Contains(b.b.ops.Archive().Status().Dispute, "directory /a") })
		stopBroker(t, a.b)
		g.startArchiving(disk, "/a", asSlave)
		b.awaitLogged("owns its archive again")
		b.Send("T", 0, "two")
		b.fill(2)
		b.expireTo(replicaFileSize)
		b.awaitBodies("one", "two")
	})
}

func TestSuccessorRestoresATopicAndItsSlaveKnowsTheEnds(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		disk := memfs.New()
		a, b := g.startArchiving(disk, "/a", asSyncMaster), g.startArchiving(disk, "/b", asSlave)
		switchOver := func(toMaster, toSlave string) {
			stopBroker(t, a.b)
			stopBroker(t, b.b)
			a, b = g.startArchiving(disk, toMaster, asSyncMaster), g.startArchiving(disk, toSlave, asSlave)
			a.awaitMastership()
			a.awaitSlaves(1)
		}
		a.awaitMastership()
		a.awaitSlaves(1)
		a.createWith("T", "+reserve.time=100")
		a.awaitLogged("archive begun")
		a.Send("T", 0, "one")
		a.Send("T", 0, "two")
		a.must(a.b.ops.Changes().DeleteTopic(t.Context(), "T"))

		switchOver("/b", "/a")
		if restored, err := a.b.ops.Changes().RestoreTopic(t.Context(), undo.Request{Topic: "T"}); err != nil || len(restored.Gaps) > 0 {
			t.Fatalf("restored %+v: %v", restored, err)
		}
		if _, end := b.b.ops.Lookup().QueueRange("T", 0); end != 2 {
			t.Errorf("the slave's queue ends at %d", end)
		}

		switchOver("/a", "/b")
		a.Send("T", 0, "three")
		a.awaitBodies("one", "two", "three")
		b.awaitBodies("one", "two", "three")
		if n, err := a.b.ops.Changes().Purge(t.Context(), archived.Purge{Topic: "T", Before: math.MaxInt64, DryRun: true}); n != 3 || err != nil {
			t.Errorf("a purge would end %d messages: %v", n, err)
		}
	})
}
