package broker

import (
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"

	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
)

// forceCleaning gives a broker cleanFileForciblyEnable=true.
func forceCleaning(t *testing.T, b *Broker) {
	t.Helper()
	if err := b.UpdateSettings(t.Context(), remoting.Fields{{Name: "cleanFileForciblyEnable", Value: "true"}}); err != nil {
		t.Fatal(err)
	}
}

// letUnreadExpire gives a group keep.unread=false.
func (r *rig) letUnreadExpire(name string) {
	r.t.Helper()
	found, _ := r.b.groups.Find(name, true)
	group := *found
	group.Attributes = map[string]string{"+keep.unread": "false"}
	if err := r.b.ops.Changes().UpdateGroups(group); err != nil {
		r.t.Fatal(err)
	}
}

// useDisk makes the member's disk so full, and runs a pass. A log file takes one percent.
func (m *groupMember) useDisk(percent int64) {
	const file = replicaFileSize
	m.b.opts.FS.(*memfs.FS).SetUsage(&vfs.Usage{Total: 100 * file, Used: percent * file, Free: (100 - percent) * file})
	_, err := m.b.store.Clean(m.t.Context(), store.CleanOptions{AnyHour: true})
	m.must(err)
}

func (m *groupMember) logStart() message.PhysicalOffset {
	first, _ := m.b.store.Range()
	return first
}

func TestSlaveKeepsAMessageInFlightOnAFullDisk(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		g.common = "fileReservedTime=0"
		a, b := g.controlledPair()
		a.Send("T", 0, "in flight")
		a.popOne(time.Minute)
		a.fill(3)
		b.awaitOffset(1)
		time.Sleep(5 * time.Second)
		b.useDisk(88)
		b.takeOver(2)
		b.useDisk(88)
		b.wantBodies("T", 0, "in flight")
	})
}

// A retention of 0 makes a group idle after two minutes.
func TestAbsenceOutlastsFailOversAndRestarts(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	for _, how := range []string{"failovers", "restarts"} {
		runWithGroup(t, how, func(t *testing.T, g *replicaGroup) {
			g.common = "fileReservedTime=0"
			var master, slave *groupMember
			if how == "failovers" {
				master, slave = g.controlledPair()
			} else {
				master = g.start(nil, "")
			}
			master.Send("T", 0, "unread")
			pull := func(group string) {
				h := PullHeader("T", 0, 0)
				h.ConsumerGroup = group
				master.Call(remoting.ReqPullMessage, h, nil)
			}
			pull("Forgotten")
			pull("Slow")
			for round := range 4 {
				if !master.b.ops.Lifetime().InUse("Forgotten", "T") && round < 3 {
					t.Fatalf("it is idle after %d s", 35*round)
				}
				time.Sleep(35 * time.Second)
				if round == 1 {
					pull("Slow") // its offset does not move
				}
				time.Sleep(time.Duration(round%2) * 11 * time.Second)
				if slave == nil {
					disk := master.stop()
					time.Sleep(time.Hour)
					master = g.start(disk, "")
					continue
				}
				id := slave.b.replica.Role().ID
				slave.lead(id, int32(round+2))
				master.follow(3-id, slave)
				slave.agree(1, 2)
				master, slave = slave, master
			}
			if k := master.b.ops.Lifetime(); k.InUse("Forgotten", "T") || !k.InUse("Slow", "T") {
				t.Errorf("the absences are %v", master.b.offsets.Absences())
			}
		})
	}
}

func TestMasterGivesWayForTheDiskOfItsSlave(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		g.common = "fileReservedTime=0"
		a, b := g.controlledPair()
		a.fill(5)
		h := PullHeader("F", 0, 0)
		h.ConsumerGroup = "Forgotten"
		a.Call(remoting.ReqPullMessage, h, nil)
		b.useDisk(77)
		time.Sleep(time.Minute)
		if a.logStart()+b.logStart() > 0 {
			t.Fatalf("the logs begin at %d and %d while the group is in use", a.logStart(), b.logStart())
		}
		b.useDisk(10)
		time.Sleep(2 * time.Minute)
		a.useDisk(10)
		b.useDisk(77)
		if a.logStart()+b.logStart() > 0 {
			t.Fatalf("the logs begin at %d and %d before the slave has asked", a.logStart(), b.logStart())
		}
		a.until("the master gives way", func() bool { a.useDisk(10); return a.logStart() > 0 })
		b.until("the slave follows", func() bool { b.useDisk(77); return b.logStart() > 0 })
		b.useDisk(75)
		if a.logStart() != 2*replicaFileSize || b.logStart() != 2*replicaFileSize {
			t.Errorf("the logs begin at %d and %d, want two files fewer", a.logStart(), b.logStart())
		}
		a.awaitLogged(`a group has not read" group=Forgotten topic=F`)
	})
}
