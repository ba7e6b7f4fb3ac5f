package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/testkit/tier"
)

const replicationPort = 10912

// growWithoutCopying turns a standalone server with messages into the first of three machines. The
// other two cannot copy its log until heal is called.
func (s *rack) growWithoutCopying() (load *rackLoad, heal func()) {
	a := s.three[0]
	a.launch("serve", "--listen", a.ip+":10911", "--namesrv-listen", a.ip+":9876", "--no-auth")
	a.awaitReady()
	load = s.startLoad()
	heal = a.host.Block(replicationPort)
	s.three[1].join()
	s.three[2].join()
	a.stop()
	a.join()
	a.awaitReady()
	load.flow()
	return load, heal
}

// wantNoAcks checks that no send is acknowledged for a while.
func (l *rackLoad) wantNoAcks() {
	l.rack.t.Helper()
	count := func() int {
		time.Sleep(15 * time.Second)
		l.mu.Lock()
		defer l.mu.Unlock()
		return len(l.acked)
	}
	if before, after := count(), count(); after != before {
		l.rack.t.Errorf("%d sends were acknowledged", after-before)
	}
}

func TestFormerStandaloneServerAcknowledgesAloneOnlyAtFirst(t *testing.T) {
	tier.Slow(t, "it takes seconds of CPU time")
	inRack(t, func(t *testing.T, s *rack) {
		load, heal := s.growWithoutCopying()
		a := s.three[0]
		a.awaitLog("only one copy")
		for _, command := range []string{"cluster status", "doctor"} {
			if got := s.operator.askIn("", strings.Fields(command)...); !strings.Contains(strings.Join(strings.Fields(got.stdout), " "), "only one copy") || strings.Contains(got.stdout, "server-down") {
				t.Errorf("%s: %+v", command, got)
			}
		}

		a.die(a.process.Kill)
		load.wantNoAcks() // neither empty replica is elected
		a.join()
		load.flow()
		a.stop()
		a.join()
		load.flow()

		heal()
		s.awaitWhole()
		a.awaitLog("a replica has caught up")
		if status := s.operator.must(exitOK, "cluster", "status"); strings.Contains(status, "one copy") {
			t.Error(status)
		}

		// The master is alone in the in-sync set again, and is elected with that set after a restart.
		heal = a.host.Block(replicationPort)
		for _, m := range s.three[1:] {
			m.stop()
			m.join()
			m.awaitLog("role changed")
		}
		load.wantNoAcks()
		a.stop()
		a.join()
		a.awaitLog(`"isMaster":true`)
		load.wantNoAcks()
		heal()
		load.wantAll()
	})
}

func TestNewClusterNeverAcknowledgesAlone(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inRack(t, func(t *testing.T, s *rack) {
		s.three[0].host.Block(replicationPort)
		for _, m := range s.three {
			m.join()
		}
		s.three[0].wantWaiting("waiting for another replica")
		s.operator.must(exitFailed, "send", "Orders", "--body", "alone")
	})
}
