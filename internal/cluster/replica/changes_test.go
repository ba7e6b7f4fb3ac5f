package replica

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/settings"
)

// connectAcking connects a slave that acknowledges versions, and has saved one unless that is 0.
func (r *rig) connectAcking(id, saved int64) *slave {
	r.acknowledgeTables(VersionRequest{ID: id, Announce: true})
	s := r.connect(id, r.end)
	r.acknowledgeTables(VersionRequest{ID: id, Saved: saved})
	return s
}

// change publishes the next version, runs meanwhile while it waits, and checks the result.
func (r *rig) change(want error, meanwhile func()) {
	r.t.Helper()
	r.update(func() { r.tables.version++ })
	done := make(chan error)
	go func() { done <- r.awaitTables(r.t.Context(), r.tables.version, true) }()
	synctest.Wait()
	meanwhile()
	if err := <-done; !errors.Is(err, want) {
		r.t.Fatalf("version %d: %v, want %v", r.tables.version, err, want)
	}
}

func (r *rig) savedBy(ids ...int64) func() {
	return func() {
		for _, id := range ids {
			r.acknowledgeTables(VersionRequest{ID: id, Saved: r.tables.version})
		}
	}
}

// replicas 6
func TestChangeWaitsForEveryElectableBroker(t *testing.T) {
	withRig(t, controlled, 1, func(r *rig) {
		r.beginTables(1)
		a := r.connectAcking(2, 1)
		r.connectAcking(3, 1)
		r.connect(4, 0) // it polls
		r.proposes(1, 2, 3, 4)
		r.cfg.Replicas = 4 // no slave can be spared
		r.change(ErrSlaveTimeout, r.savedBy(2))
		r.agree(2, []int64{1, 2, 3, 4})
		r.change(nil, r.savedBy(2, 3))
		r.remove(a)
		r.change(ErrSlaveTimeout, r.savedBy(3))
		r.change(nil, func() { r.savedBy(3)(); r.agree(3, []int64{1, 3, 4}) })
		r.change(ErrSlaveTimeout, r.close)
	})
}

func TestConnectionThatWasGivenUpDoesNotUseUpTheAnnouncement(t *testing.T) {
	withRig(t, classic, 2, func(r *rig) {
		r.beginTables(1)
		r.acknowledgeTables(VersionRequest{ID: 1, Announce: true})
		stale, live := &slave{addr: "10.0.0.2:1000", stop: func() {}}, &slave{addr: "10.0.0.2:1001", stop: func() {}}
		r.add(stale)
		r.add(live)
		r.remove(stale)
		r.change(ErrSlaveTimeout, func() {})
		r.change(nil, r.savedBy(1))

		r.cfg.Replicas = 3
		r.add(&slave{addr: "10.0.0.2:1002", stop: func() {}}) // a Java broker on the same host
		r.change(nil, r.savedBy(1))
	})
}

// A member that is taken for one that polls could be elected without a confirmed change.
func TestChangeWaitsForAMemberHoweverItsConnectionsArrive(t *testing.T) {
	announce := func(r *rig) { r.acknowledgeTables(VersionRequest{ID: 2, Announce: true}) }
	accept := func() *slave { return &slave{handshake: handshake{id: 2}, accepted: time.Now(), stop: func() {}} }
	for name, arrive := range map[string]func(r *rig){
		"two after both announcements": func(r *rig) {
			first := accept()
			announce(r)
			time.Sleep(time.Second)
			second := accept()
			announce(r)
			r.add(first)
			r.add(second)
		},
		"long after its announcement": func(r *rig) {
			s := accept()
			announce(r)
			time.Sleep(time.Minute)
			r.add(s)
		},
		"one that copies only the log": func(r *rig) {
			s := accept()
			s.learner = true
			r.add(s)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withRig(t, controlled, 2, func(r *rig) {
				r.beginTables(1)
				r.agree(2, []int64{1, 2})
				arrive(r)
				r.change(ErrSlaveTimeout, func() {})

				r.add(accept()) // a Java broker has taken over the member's directory
				r.change(nil, func() {})
			})
		})
	}
}

func TestClassicAnnouncementHoldsForASlowConnection(t *testing.T) {
	withRig(t, classic, 2, func(r *rig) {
		r.beginTables(1)
		s := &slave{addr: "10.0.0.2:1000", accepted: time.Now(), stop: func() {}}
		r.acknowledgeTables(VersionRequest{ID: 1, Announce: true})
		time.Sleep(time.Minute)
		r.add(s)
		r.change(ErrSlaveTimeout, func() {})
		r.change(nil, r.savedBy(1))
	})
}

func TestClassicSlaveKeepsAnAnnouncementThatAnotherHasTaken(t *testing.T) {
	withRig(t, classic, 2, func(r *rig) {
		r.beginTables(1)
		r.acknowledgeTables(VersionRequest{ID: 1, Announce: true, Host: "10.0.0.2"})
		other := &slave{addr: "10.0.0.3:1000", accepted: time.Now(), stop: func() {}}
		r.add(other)
		r.add(&slave{addr: "10.0.0.2:1000", accepted: time.Now(), stop: func() {}})
		r.remove(other)
		r.change(ErrSlaveTimeout, func() {})
		r.change(nil, r.savedBy(1))
	})
}

func TestSlaveJoinsOnlyWithTheChangesThatAreDone(t *testing.T) {
	withRig(t, controlled, 1, func(r *rig) {
		r.beginTables(1)
		s := r.connectAcking(2, 0)
		r.change(nil, func() {})
		r.put(nil, r.ackedBy(s)) // sends do not wait for tables
		r.acknowledgeTables(VersionRequest{ID: 2, Saved: 1})
		r.acknowledgeTables(VersionRequest{ID: 2, Saved: 3}) // there is no such version
		r.proposes()
		r.savedBy(2)()
		r.proposes(1, 2)
	})
}

func TestMemberStaysInTheSetWhileItCopiesANewMastersTables(t *testing.T) {
	withRig(t, controlled, 1, func(r *rig) {
		r.beginTables(1)
		r.agree(2, []int64{1, 2})
		r.connectAcking(2, 0)
		r.proposes()
		r.change(ErrSlaveTimeout, func() {})
	})
}

func TestSlaveThatHoldsAChangeUpLeavesTheSetIfSendsCanDoWithoutIt(t *testing.T) {
	for copies, leaves := range map[int]bool{2: true, 3: false} {
		withRig(t, controlled, copies, func(r *rig) {
			r.beginTables(1)
			r.connectAcking(2, 1)
			r.connectAcking(3, 1)
			r.agree(2, []int64{1, 2, 3})
			overdue := func() {
				r.savedBy(2)()
				time.Sleep(settings.SlaveTimeout.Of(r.cfg.Settings) * 2 / 3)
				r.review()
				synctest.Wait()
			}
			if !leaves {
				r.change(ErrSlaveTimeout, func() { overdue(); r.proposes() })
				return
			}
			r.change(nil, func() { overdue(); r.proposes(1, 2); r.agree(3, []int64{1, 2}) })
			r.proposes()
			r.savedBy(3)()
			r.proposes(1, 2, 3)
		})
	}
}

func TestClassicChangeWaitsForAsManySlavesAsASend(t *testing.T) {
	withRig(t, classic, 2, func(r *rig) {
		r.beginTables(1)
		r.change(ErrNoSlave, func() {})
		r.connect(0, 0) // it polls
		r.change(nil, func() {})
		r.connectAcking(1, 0)
		r.connectAcking(2, 0)
		r.change(ErrSlaveTimeout, func() {})
		r.change(nil, r.savedBy(2))
		r.cfg.Replicas = 1
		r.change(nil, func() {})
	})
}
