package controller

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/gantrymq/gantry/remoting"
)

// crashPatience is how long several crashed members of the in-sync set wait for an absent
// one. They lack a confirmed message only if all of them have lost it.
const crashPatience = 30 * time.Second

// errMasterLives ends an election that would change nothing.
var errMasterLives = errors.New("the master is alive")

// An election chooses the master of one group.
type election struct {
	*group
	beats   *heartbeats
	unclean bool // brokers outside the in-sync set may win
}

// depose leaves the group without a master. The set stays, so that only its members
// can follow.
func (g *group) depose() {
	if g.Master != 0 {
		g.Master = 0
		g.Epoch++
	}
}

// promote makes a broker the master, in an epoch that no living broker has seen.
//
// The set stays if the winner has all confirmed messages and can inherit it. The winner
// then confirms nothing without the others until its first proposal, so they can still
// be elected if it dies before that.
func (e election) promote(id int64) {
	e.Master, e.Epoch = id, max(e.Epoch, e.newestEpoch())+1
	if b, _ := e.beats.living(e.sender(id)); !b.InheritsSet || b.MayLack || !slices.Contains(e.Set, id) {
		e.Set = []int64{id}
	}
	e.SetEpoch++
}

// newestEpoch is the largest epoch in the heartbeats of the group.
func (e election) newestEpoch() (epoch int32) {
	for _, b := range e.living(e.ids()) {
		epoch = max(epoch, b.Epoch)
	}
	return epoch
}

func (e election) living(ids []int64) []beat {
	var all []beat
	for _, id := range ids {
		if b, ok := e.beats.living(e.sender(id)); ok {
			all = append(all, b)
		}
	}
	return all
}

func (e election) masterLives() bool { return e.Master != 0 && !e.beats.dead(e.sender(e.Master)) }

// request holds the election that a broker or an administrator asks for.
func (e election) request(id int64, designated bool) error {
	switch {
	case !e.exists():
		return e.unknown(remoting.CodeBrokerNeedToBeRegistered)
	case e.masterLives() && (!designated || id == e.Master):
		return errMasterLives
	case designated:
		return e.designate(id)
	case e.Epoch == 0 && e.newestEpoch() > 0:
		return remoting.Errorf(remoting.CodeElectMasterFailed,
			"%s had a master under another controller, and this one does not know which broker has all messages: name it with electMaster", e.Name)
	case e.Epoch == 0 && e.has(id):
		e.promote(id)
		return nil
	case id < 0:
		return e.promoteBest(remoting.CodeMasterNotAvailable)
	}
	return e.promoteBest(remoting.CodeElectMasterFailed)
}

func (e election) designate(id int64) error {
	b, alive := e.beats.living(e.sender(id))
	if !alive {
		return remoting.Errorf(remoting.CodeElectMasterFailed, "%s has no living broker with id %d", e.Name, id)
	}
	if b.MayLack && e.masterLives() {
		return remoting.Errorf(remoting.CodeElectMasterFailed, "broker %d has crashed and has not caught up with the master yet", id)
	}
	if b.CannotWrite && e.masterLives() {
		return remoting.Errorf(remoting.CodeElectMasterFailed, "broker %d cannot write to its disk", id)
	}
	if len(e.Set) > 0 && !slices.Contains(e.Set, id) && !e.unclean {
		return remoting.Errorf(remoting.CodeElectMasterFailed, "broker %d is not in the in-sync set %v and may lack confirmed messages", id, e.Set)
	}
	e.promote(id)
	return nil
}

// replaceDeadMaster is the election that the controller holds by itself.
func (e election) replaceDeadMaster() {
	if e.Epoch == 0 || e.masterLives() && !e.masterShouldYield() {
		return
	}
	if e.promoteBest(remoting.CodeMasterNotAvailable) != nil {
		e.depose()
	}
}

// masterShouldYield reports whether the master cannot write and an intact member can.
func (e election) masterShouldYield() bool {
	master, _ := e.beats.living(e.sender(e.Master))
	return master.CannotWrite && slices.ContainsFunc(e.living(e.Set), func(b beat) bool { return !b.MayLack && !b.CannotWrite })
}

// promoteBest promotes the living member of the set with the longest log, or returns
// an error with the given code. A member that has not crashed goes first: it holds
// every confirmed message, however old its last heartbeat is.
func (e election) promoteBest(code int32) error {
	candidates := e.living(e.Set)
	intact := slices.DeleteFunc(slices.Clone(candidates), func(b beat) bool { return b.MayLack })
	writable := slices.DeleteFunc(slices.Clone(intact), func(b beat) bool { return b.CannotWrite })
	switch {
	case len(writable) > 0:
		candidates = writable
	case len(intact) > 0:
		candidates = intact
	case len(candidates) > 0 && e.awaitsAbsent(candidates):
		return remoting.Errorf(code, "the living members of the in-sync set %v have crashed and may lack confirmed messages; start the others, or accept that with electMaster", e.Set)
	case len(candidates) == 0 && e.unclean && !slices.ContainsFunc(e.Set, func(id int64) bool { return !e.beats.dead(e.sender(id)) }):
		candidates = e.living(e.ids())
	}
	if len(candidates) == 0 {
		return remoting.Errorf(code, "no member of the in-sync set %v of %s is alive", e.Set, e.Name)
	}
	e.promote(slices.MaxFunc(candidates, func(a, b beat) int {
		return cmp.Or(cmp.Compare(a.Epoch, b.Epoch), cmp.Compare(a.MaxOffset, b.MaxOffset), cmp.Compare(b.ElectionPriority, a.ElectionPriority))
	}).BrokerID)
	return nil
}

// awaitsAbsent reports whether crashed members must wait for the rest of the set. A single
// one waits without a limit, because one power cut must not cost a confirmed message.
func (e election) awaitsAbsent(crashed []beat) bool {
	// A member has lost its disk if its successor lives. An older broker that has moved to
	// its address proves nothing.
	living := e.living(e.ids())
	absent := slices.ContainsFunc(e.Set, func(id int64) bool {
		return !slices.ContainsFunc(living, func(b beat) bool {
			return b.BrokerID == id || b.BrokerID == e.Replicas[id].Successor
		})
	})
	if len(crashed) == 1 && !e.unclean {
		return absent
	}
	return absent && !slices.ContainsFunc(crashed, func(b beat) bool { return time.Since(b.since) >= crashPatience })
}
