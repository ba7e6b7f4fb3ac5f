package sim

import (
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/remoting"
)

func (n *nemesis) switchByElection(h *host) { n.plannedSwitch(func() { n.elect(h) }) }

// switchBySignal restarts the master as a rolling upgrade does.
func (n *nemesis) switchBySignal(master *host) {
	n.plannedSwitch(func() {
		n.count(master)
		master.stop()
		n.pause(time.Second)
		master.start()
	})
}

// switchBesideHungSlave stops the master just after one of its slaves has hung. That slave must
// leave the in-sync set during the switchover, so that the master's last sends still succeed.
// That needs the leading controller, so it does not hold if that one hangs with the slave.
func (n *nemesis) switchBesideHungSlave(slave *host) {
	// A slave gets a second at least, and with a shorter slaveTimeout nothing is left after that.
	n.setAtRunTime(n.master, "slaveTimeout=2500")
	time.Sleep(requestTimeout) // for the responses to earlier sends
	n.count(slave)
	isLeader := n.glance() == slave
	defer slave.machine.Freeze()()
	before := n.unreplicated.Load()
	n.pause(500 * time.Millisecond)
	n.master.stop()
	if failed := n.unreplicated.Load() - before; failed > 0 && isLeader {
		n.ledger.Use(model.HungLeader)
	} else if failed > 0 {
		n.must(stopping, fmt.Errorf("while %s has handed over, %d sends have waited for %s until they failed", n.master.name, failed, slave.name))
	}
	n.master.start()
}

// plannedSwitch checks that a queue lock survives a switchover. With real processes it only counts
// that, because on a slow machine the switchover may run out of time.
func (n *nemesis) plannedSwitch(change func()) {
	before, epoch, began := n.master, n.epoch, time.Now()
	probe := reader{Topic: faultsTopic, Group: fmt.Sprint("holding", n.lastID.Add(1))}
	held, _ := n.operator.lock(before.Addr, probe, "holder")
	change()
	after := n.awaitHealth()
	base.ReachedIf(after != before, "master-is-switched")
	if taken, err := n.operator.lock(after.Addr, probe, "rival"); held && after != before && err == nil {
		// A lock ends after a minute, also by a clock that differs. A second election is no part of the switch.
		_, isVirtual := n.world.(VirtualWorld)
		if taken && isVirtual && n.epoch == epoch+1 && time.Since(began)+(after.skew-before.skew).Abs() < time.Minute {
			n.must(model.Holding, fmt.Errorf("%s has handed over to %s, which grants a second member the lock of a queue", before.name, after.name))
		}
		n.mu.Lock()
		defer n.mu.Unlock()
		n.outcome.Switches++
		if !taken {
			n.outcome.LocksKept++
		}
	}
}

// elect is an operator's electMaster. The controllers reject it while the broker is catching
// up after a crash, or if it has just left the in-sync set.
func (n *nemesis) elect(h *host) {
	leader, info, _ := n.view(glanceTimeout)
	ids := idsOf(h, info.InSync)
	if len(ids) == 0 {
		return
	}
	if err := n.poll(time.Second, func() error { return n.electID(leader, ids[0]) }); err != nil {
		n.note(h.name, "may not be elected:", err)
		return
	}
	n.count(h, "by the operator")
}

// electBesideMaster leaves a group without a master alone. It waits for a member that has all
// messages, and an operator who overrules that accepts a loss.
func (n *nemesis) electBesideMaster(h *host) {
	if _, info, err := n.view(glanceTimeout); err == nil && info.MasterAddress != "" {
		n.elect(h)
	}
}

func (g *group) electID(leader *host, id int64) error {
	req := remoting.ElectMasterRequest{ReplicaGroup: g.replicaGroup(), BrokerID: id, DesignateElect: true}
	return g.operator.ask(leader.controllerAddr(), remoting.ReqElectMaster, &req, "", nil)
}

// promote is a takeover by hand. The master of a pair dies, its slave restarts as the master, and
// the old master comes back as a slave.
func (n *nemesis) promote(slave *host) { n.takeOver(slave, math.MaxInt64, (*host).start) }

// promoteAfterDiskLoss is promote for a master that comes back with an empty disk.
func (n *nemesis) promoteAfterDiskLoss(slave *host) {
	n.takeOver(slave, math.MaxInt64, func(former *host) {
		former.emptyDisk()
		former.start()
	})
	n.recover()
}

// takeOver makes the slave of a pair its master. From the position forkAt on, the slave's log may have
// other records than the master's.
func (n *nemesis) takeOver(slave *host, forkAt int64, startFormer func(*host)) {
	if n.isFragile {
		n.recover()
	}
	master := n.master
	n.count(slave, "in place of", master.name)
	base.ReachedIf(slave.logStart() > master.logStart() && slices.Contains(n.ledger.Joins(), slave.logStart()), "joined-member-is-promoted")
	n.holdDown(master)
	n.holdDown(slave)
	takeOver := func() {
		n.endOutages()
		n.setMaster(slave)
		slave.start()
		n.pause(time.Second)
		startFormer(master)
	}
	if n.plan.has(Async) {
		since, keptTo := n.copiedAt, min(slave.logEnd(), forkAt)-largestRecord
		// A slave that has discarded its log has neither a timer or an open transaction from there nor, yet, the master's copy of it.
		if start, end := slave.logStart(), slave.logEnd(); end <= master.logStart() {
			n.ledger.ExcuseAwaited(model.AsyncFailOver, func(m *model.Message) bool {
				isHalf := m.Topic == transacted.Topic || m.Topic == polledTransacted.Topic || m.Topic == relayedTransacted.Topic
				return (m.Delay > 0 || isHalf) && (end == 0 || m.At < start)
			})
			if end == 0 { // its log begins anew, so other messages get the positions of the purged ones
				n.group.mu.Lock()
				n.purged = nil
				n.group.mu.Unlock()
			}
		}
		goBack([]*group{n.group}, model.AsyncFailOver, since, keptTo, func() {
			takeOver()
			n.awaitStart(slave)
		})
		return
	}
	takeOver()
	// Until the old master has followed, only the new one has what it confirms with it.
	n.isFragile = true
}

// promoteWhileDiscarding keeps a slave away until the master's retention has passed its log, and
// promotes it when it has deleted some files of that log, or all.
func (n *nemesis) promoteWhileDiscarding(slave *host) {
	n.recover()
	n.holdDown(slave)
	n.must(space, n.expireAll(patience, []*host{n.master}))
	left := pick(n.random, 0, n.random.IntN(len(slave.logFiles())))
	slave.start()
	for began := time.Now(); len(slave.logFiles()) > left; time.Sleep(100 * time.Microsecond) {
		if time.Since(began) > requestTimeout {
			n.must(space, fmt.Errorf("%s does not delete its expired log", slave.name))
		}
	}
	base.Reached("promoted-while-discarding")
	n.promote(slave)
}

// promoteBack promotes the slave, and then the old master before that has copied anything.
func (n *nemesis) promoteBack(slave *host) {
	former, forkAt := n.master, slave.logEnd()
	n.promote(slave)
	former.kill()
	n.pause(time.Second)
	thaw := slave.machine.Freeze()
	former.start()
	n.eventually(running, func() error { return n.operator.ask(former.Addr, remoting.ReqGetBrokerHAStatus, nil, "", nil) })
	thaw()
	n.isFragile = false
	base.ReachedIf(former.hasOwnTables(), "promoted-back-without-tables-of-successor")
	n.takeOver(former, forkAt, (*host).start)
	n.recover()
}

// hasOwnTables reports whether a broker's disk says that it has copied no tables since it was the master.
func (h *host) hasOwnTables() bool {
	fsys, dir := h.machine.Disk()
	data, err := vfs.ReadFile(fsys, statefile.TablesVersion.In(fsys, dir).Path, 1<<20)
	var version struct{ Run string }
	return err == nil && json.Unmarshal(data, &version) == nil && version.Run != ""
}

// holdDown kills a server, and leaves its next start to the caller.
func (n *nemesis) holdDown(h *host) {
	h.kill()
	h.impaired[process] = false
	n.outages = slices.DeleteFunc(n.outages, func(o lasting) bool { return o.host == h && o.takes == process })
}

// timeFailOver kills the master, and notes how long it takes until a send is acknowledged again.
func (n *nemesis) timeFailOver(master *host) {
	killed := time.Now()
	n.count(master)
	master.kill()
	// The intervals of poll would grow, and add to the time.
	for n.send(n.operator, n.operator.master(), n.newFaultsMessage(0, "probe"), "", 0) != nil {
		if time.Since(killed) > patience {
			n.must(healing, fmt.Errorf("no send succeeds after the death of %s", master.name))
		}
		time.Sleep(n.Pace)
	}
	n.mu.Lock()
	n.outcome.FailOvers = append(n.outcome.FailOvers, time.Since(killed).Round(time.Millisecond))
	n.mu.Unlock()
	master.start()
}
