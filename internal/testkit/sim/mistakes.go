package sim

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/lifetime"
	"github.com/gantrymq/gantry/internal/storage/checkpoint"
	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/internal/tools/repair"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// reconfigure restarts a member with another value of a setting than the others have.
func (n *nemesis) reconfigure(h *host) {
	setting := drawSetting(n.random, pick(n.random, variations...))
	n.bounce(h, func() {
		h.stop()
		h.set(setting)
	}, "with", setting)
}

// repair stops a broker that needs no repair, and starts it from a repaired copy of its store.
func (n *nemesis) repair(h *host) {
	if h.impaired[disk] || n.isFragile {
		return
	}
	n.bounce(h, func() {
		h.stop()
		fsys, dir := h.machine.Disk()
		if len(h.logFiles()) == 0 {
			return
		}
		_, err := repair.Repair(context.Background(), repair.Options{Dir: dir, Out: dir + "-repaired", Store: store.Options{FS: fsys, LightQueues: true}, Event: func(repair.Event) {}})
		n.must(tools, err)
		n.must(tools, vfs.RemoveAll(fsys, dir))
		n.must(tools, fsys.Rename(dir+"-repaired", dir))
		n.must(tools, fsys.SyncDir(filepath.Dir(dir)))
	})
}

// loseUsers restarts a member without its files of users and policies. The others have them.
func (n *nemesis) loseUsers(h *host) {
	n.restartWithoutUsers(h)
	n.awaitHealth()
}

// changeUserAtUnconnectedSlave asks a slave to create a user after it has lost its own, and before it has
// reached its master. The slave's first copy of the master's users would undo that change.
func (n *nemesis) changeUserAtUnconnectedSlave(slave *host) {
	n.impair(slave, link, func() func() { return slave.machine.Sever([]string{n.master.ip}, BothWays) })
	n.restartWithoutUsers(slave)
	_ = n.poll(30*time.Second, func() error { // the change then fails, which is allowed
		if !n.serves(slave) {
			return errors.New("the slave is still starting")
		}
		return nil
	})
	s := n.newSubject(userKind)
	n.change(s, func(e entry) (string, entry, error) { return n.changeUser(n.operator, slave.Addr, s.name, e) })
	n.recover()
}

func (n *nemesis) restartWithoutUsers(h *host) {
	n.bounce(h, func() {
		h.stop()
		v := h.volume()
		for _, path := range filesBelow(v.fs, filepath.Join(v.dir, "config")) {
			if name := filepath.Base(path); strings.HasPrefix(name, "users.json") || strings.HasPrefix(name, "acls.json") {
				n.must(tools, v.fs.Remove(path))
			}
		}
	})
}

// A snapshot is an atomic copy of a broker's volume.
type snapshot struct {
	putInto func(VirtualMachine)
	at      time.Time
}

// takeSnapshots takes one of each member of a healthy group now and then, and keeps the last few.
func (g *group) takeSnapshots() {
	const interval, kept = 15 * time.Second, 3
	for _, h := range g.brokers {
		n := len(h.snapshots)
		if m, ok := h.machine.(VirtualMachine); ok && (n == 0 || time.Since(h.snapshots[n-1].at) > interval) {
			h.snapshots = append(h.snapshots[max(0, n+1-kept):], snapshot{m.Snapshot(), time.Now()})
		}
	}
}

// takeSnapshot replaces the snapshots of a broker by a new one, also during an outage. It may then
// end in records that no other member has.
func (n *nemesis) takeSnapshot(h *host) {
	n.note(h.name, n.step.Fault)
	h.snapshots = []snapshot{{h.virtual().Snapshot(), time.Now()}}
}

// putSnapshotBack puts the volume of a broker back. A member gets the rest from the others.
func (n *nemesis) putSnapshotBack(h *host) {
	h.snapshots = h.snapshots[:1+n.random.IntN(len(h.snapshots))] // the later ones are of a history that ends
	s := h.snapshots[len(h.snapshots)-1]
	if n.chance(2) { // so that archive and backup are ahead of it
		n.rollLog(h)
	}
	n.pause(2 * time.Second)
	n.note("the snapshot is of", s.at.Format(model.Clock))
	if !n.plan.isLone() {
		isOnlyCopy := n.mayLoseWithMaster(h)
		n.replaceDisk(h, func() { n.putBack(s, h) })
		if n.olderDiskAt = time.Now(); isOnlyCopy {
			n.nameOwner()
		}
		return
	}
	n.count(h)
	n.restartLoneFrom(s, h)
	n.nameOwner()
}

// putBackAndClean lets a standalone broker go back in time while its archive is away. A full disk then
// removes its new messages, before it can learn that the archive has others at their offsets.
func (n *nemesis) putBackAndClean(h *host) {
	h.snapshots = h.snapshots[:1]
	n.rollLog(h)
	time.Sleep(5 * time.Second) // the archive gets ahead of the snapshot
	n.impair(h, share, func() func() { return h.virtual().ImpairShare(ShareAway) })
	n.restartLoneFrom(h.snapshots[0], h)
	n.cleanByForce(h)
	n.nameOwner()
}

// restartLoneFrom kills a standalone broker, and starts it with the volume of a snapshot.
func (n *nemesis) restartLoneFrom(s snapshot, h *host) {
	h.kill()
	n.putBack(s, h)
	n.wasPutBack = true
	n.goBack(model.OlderDisk, s.at, h.start)
	n.awaitHealth()
}

// putBack gives a stopped broker the volume of a snapshot. The fault model demands that Gantry is
// told of that, so the operator creates the file abort unless the snapshot has it.
func (n *nemesis) putBack(s snapshot, h *host) {
	s.putInto(h.virtual())
	v := h.volume()
	if _, err := v.fs.Stat(filepath.Join(v.dir, checkpoint.AbortName)); err != nil {
		n.must(tools, checkpoint.CreateAbort(v.fs, v.dir, 0))
	}
}

// cleanByForce lets the disk of a broker with cleanFileForciblyEnable=true fill beyond its limit, while the
// consumers are away. Half of the time the archive is away too.
func (n *nemesis) cleanByForce(h *host) {
	n.count(h)
	n.awaitFirstReads()
	stopCrews(n.crews.consumers)
	if n.chance(2) && n.plan.has(Archive) {
		n.impair(h, share, func() func() { return h.virtual().ImpairShare(ShareAway) })
	}
	n.pause(time.Second)
	_, _ = n.sendBallast(2) // without it there is less to clean
	from := h.logStart()
	n.group.mu.Lock()
	n.reports.countsSlaves = n.reports.countsSlaves || h != n.master
	n.group.mu.Unlock()
	cleaning := model.Cleaning{ArchivedTo: n.archivedTo(h), DeadLetterQueue: deadLetterQueueOf}
	n.ledger.CleaningByForce()
	n.setAtRunTime(h, "cleanFileForciblyEnable=true")
	undo := n.fillDisk(h, 88)
	time.Sleep(3 * time.Second)
	undo()
	n.setAtRunTime(h, "cleanFileForciblyEnable=")
	n.stopClients()
	time.Sleep(time.Second) // a pass that has begun still removes its files
	cleaning.LogStart = h.logStart()
	n.removedLogs = append(n.removedLogs, removedLog{from, cleaning.LogStart})
	n.note(h.name, "has its log from", cleaning.LogStart, "on, and had archived it up to", cleaning.ArchivedTo)
	base.ReachedIf(n.ledger.HasSkips(), "pull-skips-during-cleaning")
	n.must("", n.ledger.CleanedByForce(cleaning))
	n.endOutages()
	n.startClients()
}

// archivedTo returns the position before which a member has nothing left to archive.
func (n *nemesis) archivedTo(h *host) int64 {
	start := h.logStart()
	for _, hold := range n.holdsOf(h) { // the oldest comes first
		if hold.Kind == lifetime.Archive {
			return max(start, int64(hold.From))
		}
	}
	return start
}

func (n *nemesis) setAtRunTime(h *host, setting string) {
	n.eventually(tools, func() error { return n.operator.ask(h.Addr, remoting.ReqUpdateBrokerConfig, nil, setting, nil) })
}
