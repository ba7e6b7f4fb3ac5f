package broker

import (
	"errors"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/testkit/golden"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
)

// These tests show what consumers get of the migrations. Package migrate tests the files.

// The directories of release 0.3.0 have these settings.
const asWrittenBy030 = " mappedFileSizeConsumeQueue=2000 maxHashSlotNum=64 maxIndexNum=256 accessMessageInMemoryMaxRatio=0"

// writtenBy030 returns a disk with a directory that release 0.3.0 wrote; see record-pending.sh in package compat.
func writtenBy030(t *testing.T, dir string) *memfs.FS {
	t.Helper()
	disk := memfs.NewCrashable(1)
	err := errors.Join(golden.UnpackTo(disk, "/all", "releases/12eddb56-pending"), disk.Rename("/all/"+dir, "/store"), disk.SyncDir("/"), disk.SyncDir("/all"),
		// The note of the last stop would make the unpacked files look like a copy, which counts as a crash.
		statefile.RecoveredEnd.In(disk, "/store").Remove())
	if err != nil {
		t.Fatal(err)
	}
	return disk
}

func TestUpgradeKeepsTheFirstOffsetsOfAFullDisk(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		disk := writtenBy030(t, "reserve")
		for range 2 {
			m := g.start(disk, asWrittenBy030)
			_, exists := m.b.groups.Get("late")
			if offset, ok := m.b.offsets.Query("late", "T", 0); !exists || !ok || offset != 2 {
				t.Fatalf("the group exists: %v, and has the offset %d, %v; want 2", exists, offset, ok)
			}
			disk = m.stop()
		}
	})
}

// The consumer has been suspended since before a restart, and has read up to 4 in another history.
func TestUpgradeSetsAnAbsentConsumerBack(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		disk := g.start(writtenBy030(t, "absent"), asWrittenBy030).stop()
		m := g.start(disk, asWrittenBy030)
		if forks := m.b.replica.Forks().List; len(forks) != 1 {
			t.Errorf("the forks are %+v, want one", forks)
		}
		m.wantStart("new", 5)
		m.commitAsConsumer(4)
		wantTexts(t, consumeFrom(m.Peer, 4), "b", "c", "d", "e")
	})
}

func TestUpgradeStartsGroupsEarlyForADay(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	for _, dir := range []string{"awaiting", "lost"} {
		runWithGroup(t, dir, func(t *testing.T, g *replicaGroup) {
			m := g.start(writtenBy030(t, dir), asAsyncMaster+asWrittenBy030)
			m.wantStart("lost", 2)
			if dir == "lost" {
				m.awaitLogged("groups=[lost]")
			}
			disk := m.stopInTheLastHour()
			m = g.start(disk, asAsyncMaster+asWrittenBy030)
			m.wantStart("lost", 2)
			time.Sleep(time.Hour)
			m.wantStart("new", 4)
		})
	}
}

// The slave has nothing pending itself.
func TestSlaveCopiesTheForksOfAMigration(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		master := g.start(writtenBy030(t, "lost"), asAsyncMaster+asWrittenBy030)
		slave := g.start(memfs.NewCrashable(2), asSlave+asWrittenBy030)
		master.awaitSlaves(1)
		if at, isEarly := slave.b.replica.EarlyStart(); !isEarly || at != 394 {
			t.Errorf("the slave would start new groups at %d, %v; want 394", at, isEarly)
		}
	})
}
