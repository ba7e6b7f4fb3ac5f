package sim

import (
	"bytes"
	"fmt"
	"path/filepath"
	"time"

	"github.com/gantrymq/gantry/internal/storage/checkpoint"
	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/internal/vfs"
)

// Under controllers, slaves copy records while their master still syncs them. This file has the episode
// in which the master loses such records. A sync takes milliseconds, so chance alone would seldom hit one.

// epochs promises that two replicas which have a position in the same epoch have the same record there.
// Java's slaves rely on that, because they compare nothing else. Gantry's compare the records too, so no
// check of the messages would notice.
const epochs model.Promise = "epochs"

var parallelSyncs = need{"a shape with controllers, without async and async-flush", func(p *Plan) bool {
	return p.isControlled() && p.isRedundant() && p.syncs()
}}

// cutPowerBehindSlaves lets a master lose records that its slaves have synced. It is back before the
// controllers miss it, and cannot reach the slaves to fetch those records. One slave then returns, so
// that the master stores other messages while the remaining slaves still have the lost ones.
func (n *nemesis) cutPowerBehindSlaves(master *host) {
	defer n.recover()
	last := n.newFaultsMessage(0, n.newID("probe"))
	if n.send(n.operator, master.Addr, last, "", 0) != nil {
		return
	}
	slaves, first := n.slavesOf(master), pick(n.random, n.peersOf(master)...)
	hurry := master.virtual().SlowDisk(time.Hour)
	awaitProbes := n.beginProbes(master)
	time.Sleep(200 * time.Millisecond) // the slaves sync, and get the next confirm offset
	for _, h := range slaves {
		n.must(model.Confirmation, n.checkServesOnlySynced(h, master, last.Offset))
	}

	reconnectFirst := first.machine.Sever(ipsOf(n.hosts()), BothWays)
	for _, h := range slaves {
		if h != first {
			n.impair(h, link, func() func() { return h.machine.Sever(ipsOf(n.hosts()), BothWays) })
		}
	}
	n.count(master)
	n.pullPlug(master)
	hurry()
	master.start()
	awaitProbes()
	n.pause(requestTimeout)
	reconnectFirst()
	n.note(first.name, "has its links back")

	// The group may stay without a master, because the controllers can be among those that are cut off.
	_ = n.poll(10*time.Second, func() error {
		n.glance()
		return n.send(n.operator, n.master.Addr, n.newFaultsMessage(0, n.newID("probe")), "", 0)
	})
	for _, h := range slaves {
		n.must(epochs, compareEpochs(master, h, last.At))
	}
}

// checkServesOnlySynced reads the first queue of Faults at a slave, from an offset on. It returns an error
// for a message that the master could still lose, because another one would then get its offset.
func (g *group) checkServesOnlySynced(slave, master *host, offset int64) error {
	found, _, _ := g.operator.pull(slave.Addr, reader{Topic: faultsTopic, Group: inspector}, offset) // a slave may reject
	_, dir := master.machine.Disk()
	for _, m := range found {
		at := int64(m.PhysicalOffset)
		if size := int64(len(master.recordAt(at))); size > 0 && !master.virtual().IsSynced(LogFile(dir, at), at%LogFileSize, size) {
			return fmt.Errorf("%s serves %s, which its master %s has not synced", slave.name, idOf(m), master.name)
		}
	}
	return nil
}

// compareEpochs follows two logs from a record that both have. It returns an error if they first differ
// at a position that both count to the same epoch.
func compareEpochs(a, b *host, at int64) error {
	for {
		ours, theirs := a.recordAt(at), b.recordAt(at)
		switch {
		case len(ours) == 0 || len(theirs) == 0:
			return nil
		case bytes.Equal(ours, theirs):
			at += int64(len(ours))
		case a.epochAt(at) == b.epochAt(at):
			return fmt.Errorf("%s and %s have different records at %d, both in epoch %d", a.name, b.name, at, a.epochAt(at))
		default:
			return nil
		}
	}
}

// epochAt returns the epoch of a position by the replica's epoch file, or 0.
func (h *host) epochAt(at int64) (epoch int64) {
	fsys, dir := h.machine.Disk()
	data, _ := vfs.ReadFile(fsys, filepath.Join(dir, checkpoint.EpochsName), checkpoint.MaxEpochFileSize) // a new replica has none
	for l := range checkpoint.EpochLines(data) {
		if l.Kind == "epoch" && l.Start <= at {
			epoch = l.Value
		}
	}
	return epoch
}
