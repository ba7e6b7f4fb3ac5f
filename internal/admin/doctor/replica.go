package doctor

import (
	"slices"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/health"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/internal/rpc/rosterwire"
	"github.com/gantrymq/gantry/remoting"
)

// ReplicaBehind is a slave that lacks what its master had a Window ago, or is not there at all.
const ReplicaBehind Cause = "replica-behind"

func (s *server) logEnd(look int) float64 { return s.runtime[look].Number("commitLogMaxOffset") }

// replicaBehind compares a slave's log at the second look with its master's at the first. However
// busy the master is, a slave that follows it has got that far. Standbys are left to standbyBehind.
func replicaBehind(e *exam) {
	for _, master := range only(e.described(), func(s *server) bool { return s.ID == 0 && !s.hasOneCopy() }) {
		slaves := only(e.servers, func(s *server) bool {
			return s.Name == master.Name && s.ID != 0 && !master.standing().Layout.IsStandby(s.ID)
		})
		f := Finding{
			Severity: Note, Broker: master.Name,
			Summary:  textf("A replica of %s is behind its master.", master.Name),
			Harm:     textf("What the replica is missing is lost if the master's disk fails. Sends that wait for replicas are slow or rejected."),
			Remedy:   textf("Start the slave if it is down. Otherwise its log says why it does not follow; check its disk and its connection to the master's replication port."),
			Commands: []string{e.showReplication(master)},
		}
		for _, s := range only(slaves, func(s *server) bool { return s.runtime[1] != nil && s.logEnd(1) < master.logEnd(0) }) {
			if e.isHurried() && !e.isImpaired(s.Addr) { // it may only be turning to a new master
				e.cannotTell(s.Name, textf("A machine is silent, so the doctor has not waited to see whether the replica %s catches up.", s.Addr), ReplicaBehind)
				continue
			}
			f.at = append(f.at, s.Addr)
			lacks := size(master.logEnd(1) - s.logEnd(1))
			if copied := s.logEnd(1) - s.logEnd(0); copied > 0 {
				if f.Severity == Note && copied <= master.logEnd(1)-master.logEnd(0) { // otherwise it is catching up
					f.Severity = Warning
				}
				f.Evidence = append(f.Evidence, textf("Slave %s lags by %s. In %s it has copied %s, and the master has stored %s.",
					s.Addr, lacks, span(s.at[1].Sub(s.at[0])), size(copied), size(master.logEnd(1)-master.logEnd(0))))
			} else {
				if e.since(s.started()) >= e.Patience {
					f.Severity = Critical
				}
				f.Evidence = append(f.Evidence, textf("Slave %s lags by %s, and has copied nothing in %s.", s.Addr, lacks, span(s.at[1].Sub(s.at[0]))))
				if fixed := s.config["haMasterAddress"]; fixed != "" && !s.enabled("enableControllerMode") {
					f.Evidence = append(f.Evidence, textf("It has haMasterAddress=%s, which overrides the replication address that the master registers.", fixed))
				}
			}
		}
		if !e.judgeMembers(master, len(slaves), f) && len(f.Evidence) > 0 {
			e.add(f)
		}
	}
}

// judgeMembers reports a master that lacks a replica, and whether it has. f is the finding about the
// slaves that are behind, whose place it takes.
func (e *exam) judgeMembers(master *server, slaves int, f Finding) bool {
	gone, standbys := e.goneReplicas(master), master.standing().Lags
	// A replica that was stopped in order a moment ago is probably being restarted.
	overdue := slices.ContainsFunc(gone, func(m admin.AbsentMember) bool {
		return !(m.Gone == rosterwire.Stopped && m.For < 2*e.Patience) && !e.isAboutToRegister(m)
	})
	needed := max(master.number("inSyncReplicas", 1), master.number("minInSyncReplicas", 1))
	works := float64(slaves+1) >= needed && !(slaves == 0 && master.waitsForSlave())
	accepted := works && len(gone) > 0
	stopped := master.runtime[0][ownfield.ReplicationStopped] == "true" && master.runtime[1][ownfield.ReplicationStopped] == "true"
	if works && slices.ContainsFunc(standbys, isAway) { // that is the slave which it misses
		stopped = false
	}
	// Java's broker does not tell that it has lost a slave, but a SYNC_MASTER is meant to have one.
	stopped = stopped || slaves == 0 && !master.isGantry() && health.IsSyncMaster(master.config)
	switch {
	case overdue, len(f.Evidence) == 0 && health.MissesSlave(master.config, slaves+len(standbys), stopped) && !accepted:
		f.Severity = Critical
	case len(gone) == 0 || f.Severity != Note:
		return false
	}
	f.Summary = textf("Broker %s is missing a replica.", master.Name)
	f.at = slices.Concat(f.at, addressesOf(gone))
	f.isIndirect = len(f.at) == 0
	f.Evidence = slices.Concat(describeDepartures(gone), f.Evidence,
		[]Text{textf("The master %s has fewer slaves than it had or is configured for. Registered slaves: %d.", master.Addr, slaves)})
	if len(gone) > 0 {
		f.Remedy = textf("Start the replica again. If it is gone for good, retire it with the second command, which deletes nothing.")
	}
	if slaves == 0 && master.waitsForSlave() {
		f.Harm = textf("Sends fail until a slave is connected.")
		f.Remedy = textf("Start a slave. If this broker is to work without one, set inSyncReplicas=1; a failure of its disk then loses messages.")
		e.offerSetting(&f, master, "inSyncReplicas", 1)
	}
	for _, m := range gone {
		retire := e.line("cluster retire", m.Addr)
		f.Commands = append(f.Commands, retire)
		if f.Severity == Note { // a note is printed without its fix
			f.Evidence = append(f.Evidence, textf("Start it, or retire it if it is gone for good: %s", retire))
		}
	}
	e.add(f)
	return true
}

// goneReplicas returns the members of a master's home that have left. One that its controllers
// were told to forget has been retired by that.
func (e *exam) goneReplicas(master *server) []admin.AbsentMember {
	layout := master.standing().Layout
	gone := only(e.absenceOf(master.Name).Gone, func(m admin.AbsentMember) bool { return !layout.IsStandby(m.ID) })
	if len(gone) == 0 || e.absenceOf(master.Name).Whole {
		return nil
	}
	set, err := e.admin.ReplicaSetOf(e.ctx, master.Addr, master.config)
	if err != nil || set.Controllers == nil { // then the name servers' word stands
		return gone
	}
	return only(gone, func(m admin.AbsentMember) bool {
		return slices.ContainsFunc(slices.Concat(set.InSync, set.NotInSync), func(r remoting.ReplicaIdentity) bool {
			return r.BrokerAddress == m.Addr && !layout.IsStandby(r.BrokerID) // the name servers know an old master as 0
		})
	})
}

// started returns when the broker has started, in ms since 1970.
func (s *server) started() int64 { return int64(s.runtime[1].Number("bootTimestamp")) }

// showReplication returns the command that shows how far a broker's log has come. RocketMQ 4
// has no haStatus.
func (e *exam) showReplication(s *server) string {
	if s.isBefore(5, 0) {
		return e.command("brokerStatus", "-b", s.Addr)
	}
	return e.command("haStatus", "-b", s.Addr)
}

// waitsForSlave reports whether a master hides its messages until a slave has them. Only Gantry's does.
func (s *server) waitsForSlave() bool {
	return s.isGantry() && health.IsSyncMaster(s.config) && s.number("inSyncReplicas", 0) != 1
}
