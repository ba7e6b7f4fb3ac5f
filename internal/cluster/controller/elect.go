package controller

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/remoting"
)

// absentMemberTimeout is how long crashed members of the in-sync set wait for an absent
// member, in the cases where the wait is limited; see mustWaitForAbsent.
const absentMemberTimeout = 30 * time.Second

// unheardMasterTimeout is how long after the other brokers of its group a live master may
// find a controller; see masterAlive.
const unheardMasterTimeout = 5 * time.Second

// gatherTime is how long the brokers that have waited for a leader need to report to it.
const gatherTime = time.Second

// errMasterAlive is the result of a request for an election when the master stays.
var errMasterAlive = errors.New("the master is alive")

// An election chooses the master of one group, which it changes in place.
type election struct {
	*group
	beats   *heartbeats
	unclean bool // brokers outside the in-sync set may win
	// newLeader is set for gatherTime after a group of controllers has elected this one.
	newLeader bool
	// expected is the number of brokers that the group begins with, or 0 if that is unknown.
	expected int
}

// clearMaster leaves the group without a master, in a new epoch. The in-sync set stays,
// so that only one of its members can be elected later.
func (g *group) clearMaster() {
	if g.Master != 0 {
		g.Master = 0
		g.Epoch++
	}
}

// promote makes a broker the master. The new epoch is also above every epoch in the
// brokers' heartbeats, which can be ahead of the stored one if the controller has lost
// its state.
//
// RocketMQ shrinks the in-sync set to the winner, so nobody else can be elected if the
// winner dies at once. Here the set stays if the winner is a member, has not crashed, and
// says in its heartbeat that it waits for an inherited set (InheritsSet). Such a master
// confirms nothing without the other members until it has proposed a new set, so they
// remain safe to elect.
func (e election) promote(id int64) {
	e.Master, e.Epoch = id, max(e.Epoch, e.newestEpoch())+1
	e.Home, e.Target = cmp.Or(e.Replicas[id].Site, e.Home), ""
	b, _ := e.beats.lookup(e.brokerKey(id))
	isIntactMember := !b.MayLack && slices.Contains(e.Set, id)
	if !isIntactMember || !e.setWaitsForAll() || e.LosslessSince == 0 {
		e.LosslessSince = e.Epoch
	}
	othersStayElectable := b.InheritsSet && isIntactMember
	if !othersStayElectable {
		e.Set = []int64{id}
	}
	e.SetEpoch++
}

// setWaitsForAll reports whether each member of the in-sync set that has been heard, alive or not, has
// allAckInSyncStateSet. Only then does every member have all confirmed messages.
func (e election) setWaitsForAll() bool {
	return !slices.ContainsFunc(e.Set, func(id int64) bool {
		b, _ := e.beats.lookup(e.brokerKey(id))
		return !b.arrived.IsZero() && !b.AllAck
	})
}

// newestEpoch returns the largest epoch in the heartbeats of the group's live brokers.
func (e election) newestEpoch() (epoch int32) {
	for _, b := range e.liveHeartbeats(e.ids()) {
		epoch = max(epoch, b.Epoch)
	}
	return epoch
}

// liveHeartbeats returns the last heartbeat of each broker in ids that is alive.
func (e election) liveHeartbeats(ids []int64) []heartbeat {
	var all []heartbeat
	for _, id := range ids {
		if b, ok := e.beats.lookup(e.brokerKey(id)); ok {
			all = append(all, b)
		}
	}
	return all
}

// masterAlive reports whether the group has a master that is not known to be dead.
//
// The silence of a master that this controller has never heard proves nothing by itself:
// the controller may have moved to an address that the brokers do not know. It counts only
// when another broker of the group has been reporting here for a while.
func (e election) masterAlive() bool {
	master := e.brokerKey(e.Master)
	switch {
	case e.Master == 0:
		return false
	case !e.beats.dead(master):
		return true
	}
	return !e.beats.heard(master) &&
		!slices.ContainsFunc(e.liveHeartbeats(e.ids()), func(b heartbeat) bool { return time.Since(b.since) >= unheardMasterTimeout })
}

// request handles ELECT_MASTER. If designated is set, the caller wants the broker id to
// become the master, even in place of a live one. Otherwise id is the broker that asks,
// or negative, and the best member of the in-sync set wins; a new group has no set yet.
func (e election) request(id int64, designated bool) error {
	replacesMaster := designated && id != e.Master
	switch {
	case !e.exists():
		return e.unknown(remoting.CodeBrokerNeedToBeRegistered)
	case e.masterAlive() && !replacesMaster:
		return errMasterAlive
	case designated:
		return e.designate(id)
	case e.Epoch == 0 && e.newestEpoch() > 0:
		return remoting.Errorf(remoting.CodeElectMasterFailed,
			"%s had a master under another controller, and this one does not know which broker has all messages: name it with electMaster", e.Name)
	case e.Epoch == 0 && e.expected > 0:
		return e.promoteFirstOfAll()
	case e.Epoch == 0 && e.has(id):
		return e.promoteFirst(id)
	case id < 0:
		return e.promoteBest(remoting.CodeMasterNotAvailable)
	}
	return e.promoteBest(remoting.CodeElectMasterFailed)
}

// promoteFirst elects the first master of a group: the live broker with the longest log,
// or the one that asks if all logs are empty. Nobody knows how many brokers will come, so
// the election does not wait for them. A broker that brings a longer log later claims the
// role; see package replica.
func (e election) promoteFirst(asker int64) error {
	withLog := slices.DeleteFunc(e.liveHeartbeats(e.ids()), func(b heartbeat) bool { return b.MaxOffset <= 0 || b.Learner })
	switch {
	case len(withLog) > 0:
		e.promote(e.best(withLog))
	case e.newLeader:
		return remoting.Errorf(remoting.CodeElectMasterFailed, "the leader is new and waits a moment for a broker of %s that has a log", e.Name)
	default:
		e.promote(asker)
	}
	return nil
}

// promoteFirstOfAll elects the first master of a group whose size is known, once all its brokers
// have reported. The last may be slow because it recovers the log of a standalone broker. If the empty
// ones took messages meanwhile, the two logs could never be joined.
func (e election) promoteFirstOfAll() error {
	live := slices.DeleteFunc(e.liveHeartbeats(e.ids()), func(b heartbeat) bool { return b.Learner })
	if len(live) < e.expected {
		return remoting.Errorf(remoting.CodeElectMasterFailed,
			"the first one is elected when %d brokers with brokerName=%s have reported, and there are %d", e.expected, e.Name, len(live))
	}
	e.promote(e.best(live))
	return nil
}

// designate promotes the broker that the caller has named. A broker that has crashed or
// cannot write is accepted only if there is no live master, and a broker outside the
// in-sync set only if the set is empty or unclean elections are enabled.
func (e election) designate(id int64) error {
	b, alive := e.beats.lookup(e.brokerKey(id))
	if !alive {
		return remoting.Errorf(remoting.CodeElectMasterFailed, "%s has no live broker with id %d", e.Name, id)
	}
	if b.MayLack && e.masterAlive() {
		return remoting.Errorf(remoting.CodeElectMasterFailed, "broker %d has crashed and has not caught up with the master yet", id)
	}
	if b.CannotWrite && e.masterAlive() {
		return remoting.Errorf(remoting.CodeElectMasterFailed, "broker %d cannot write to its disk", id)
	}
	isOutsideSet := len(e.Set) > 0 && !slices.Contains(e.Set, id)
	if isOutsideSet && e.isStandby(id) {
		return remoting.Errorf(remoting.CodeElectMasterFailed, "broker %d is in the standby site %s: use gantry site switch, or promote", id, e.Replicas[id].Site)
	}
	if isOutsideSet && !e.unclean {
		return remoting.Errorf(remoting.CodeElectMasterFailed, "broker %d is not in the in-sync set %v and may be missing acknowledged messages", id, e.Set)
	}
	e.promote(id)
	return nil
}

// replaceDeadMaster is the election that the leader starts by itself, when the master is
// dead or should yield. If nobody can be elected, the group is left without a master.
func (e election) replaceDeadMaster() {
	hasFitMaster := e.masterAlive() && !e.masterShouldYield()
	if e.Epoch == 0 || hasFitMaster {
		return
	}
	if e.promoteBest(remoting.CodeMasterNotAvailable) != nil {
		e.clearMaster()
	}
}

// masterShouldYield reports whether the master cannot write to its disk while a live
// member of the in-sync set can, and has not crashed.
func (e election) masterShouldYield() bool {
	master, _ := e.beats.lookup(e.brokerKey(e.Master))
	return master.CannotWrite && slices.ContainsFunc(e.liveHeartbeats(e.Set), func(b heartbeat) bool { return !b.MayLack && !b.CannotWrite })
}

// promoteBest promotes the best live member of the in-sync set, or returns an error with
// the given code. The candidates are the first of these that exist:
//   - members that have not crashed and can write;
//   - members that have not crashed;
//   - members that have crashed, unless they must wait for an absent member;
//   - with unclean elections, and only when all members are known to be dead, any live
//     broker that is not in a standby site.
//
// A member that has not crashed holds every confirmed message, even if the offset in its
// last heartbeat is smaller than that of a crashed one.
func (e election) promoteBest(code int32) error {
	candidates := e.liveHeartbeats(e.Set)
	intact := slices.DeleteFunc(slices.Clone(candidates), func(b heartbeat) bool { return b.MayLack })
	writable := slices.DeleteFunc(slices.Clone(intact), func(b heartbeat) bool { return b.CannotWrite })
	switch {
	case e.othersMayBeStarting(intact):
		return remoting.Errorf(code, "the replicas of %s are starting, and the election waits a moment for those with a longer log", e.Name)
	case len(writable) > 0:
		candidates = e.preferHome(writable)
	case len(intact) > 0:
		candidates = e.preferHome(intact)
	case len(candidates) > 0 && e.mustWaitForAbsent(candidates):
		return remoting.Errorf(code, "the live replicas in the in-sync set %v have crashed and may be missing acknowledged messages; start the others, or accept that with electMaster", e.addrs(e.Set))
	case len(candidates) == 0 && e.unclean && e.wholeSetIsDead():
		candidates = e.atHome(e.liveHeartbeats(e.ids()))
	}
	if len(candidates) == 0 {
		return remoting.Errorf(code, "no replica in the in-sync set %v of %s is alive", e.addrs(e.Set), e.Name)
	}
	e.promote(e.best(candidates))
	return nil
}

// othersMayBeStarting reports whether the intact members of the in-sync set have all just restarted while
// another is absent, as after a stop of the whole group. Any of them has every acknowledged message. But if
// the first to report won, one with a longer log would have to move its end to diverged/.
func (e election) othersMayBeStarting(intact []heartbeat) bool {
	hasRun := func(b heartbeat) bool { return !b.hasJustRestarted() }
	isOneAbsent := len(e.liveHeartbeats(e.Set)) < len(e.Set)
	return len(intact) > 0 && !slices.ContainsFunc(intact, hasRun) && isOneAbsent
}

// wholeSetIsDead reports whether every member of the in-sync set is known to be dead. A member that has
// only not been heard yet may have confirmed messages, which an unclean election would lose.
func (e election) wholeSetIsDead() bool {
	mayBeAlive := func(id int64) bool { return !e.beats.dead(e.brokerKey(id)) }
	return !slices.ContainsFunc(e.Set, mayBeAlive)
}

// best returns the id of the candidate with the newest epoch, then the latest end of the
// log, then the smallest brokerElectionPriority.
//
// Of two logs with the same end, the one that begins later lacks messages that consumers
// may still need, so it is left out. Java brokers do not say where their log begins.
//
// Under load, heartbeats name different ends even for equal logs. If the master waited for
// all members, one that has not crashed has every confirmed message, so its end is as good
// as any.
func (e election) best(all []heartbeat) int64 {
	master, _ := e.beats.lookup(e.brokerKey(e.Master))
	complete := func(b heartbeat) bool { return master.AllAck && !b.MayLack && slices.Contains(e.Set, b.BrokerID) }
	candidates := slices.DeleteFunc(slices.Clone(all), func(b heartbeat) bool {
		return slices.ContainsFunc(all, func(other heartbeat) bool {
			endIsAsGood := compareEnds(other, b) == 0 || complete(other)
			beginsEarlier := 0 <= other.MinOffset && other.MinOffset < b.MinOffset
			return endIsAsGood && beginsEarlier
		})
	})
	return slices.MaxFunc(candidates, func(a, b heartbeat) int {
		return cmp.Or(compareEnds(a, b), cmp.Compare(b.ElectionPriority, a.ElectionPriority))
	}).BrokerID
}

// compareEnds compares how far two logs reach. A log without an epoch has 0 or -1.
func compareEnds(a, b heartbeat) int {
	return cmp.Or(cmp.Compare(max(a.Epoch, 0), max(b.Epoch, 0)), cmp.Compare(a.MaxOffset, b.MaxOffset))
}

// mustWaitForAbsent reports whether the election must wait for an absent member of the
// in-sync set, given that all live members have crashed. The absent member may be the
// only one that still has the last confirmed messages.
//
// A single crashed member waits without a limit, because one power loss must not lose a
// confirmed message. Several crashed members lack a message only if all of them have lost
// it, so they wait for absentMemberTimeout only. So does a single one if unclean
// elections are enabled.
func (e election) mustWaitForAbsent(crashed []heartbeat) bool {
	// A broker that restarts with an empty disk gets a new id at its old address
	// (Successor). If that id is alive, the old member will not return, so do not wait
	// for it. An existing broker that has merely moved to the address is no such proof.
	live := e.liveHeartbeats(e.ids())
	// A member that has not reported since another came back may have caught up meanwhile, and
	// then has the confirmed messages that the other has lost. It counts as absent.
	back := slices.MaxFunc(crashed, func(a, b heartbeat) int { return a.since.Compare(b.since) }).since
	isOutdated := func(b heartbeat) bool { return b.MayLack && b.arrived.Before(back) }
	base.ReachedIf(base.Asserting() && slices.ContainsFunc(crashed, isOutdated), "election-meets-an-outdated-heartbeat")
	live, crashed = slices.DeleteFunc(live, isOutdated), slices.DeleteFunc(slices.Clone(crashed), isOutdated)
	absent := slices.ContainsFunc(e.Set, func(id int64) bool {
		return !slices.ContainsFunc(live, func(b heartbeat) bool {
			return b.BrokerID == id || b.BrokerID == e.Replicas[id].Successor
		})
	})
	if len(crashed) == 1 && !e.unclean {
		return absent
	}
	return absent && !slices.ContainsFunc(crashed, func(b heartbeat) bool { return time.Since(b.since) >= absentMemberTimeout })
}
