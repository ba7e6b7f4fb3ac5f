package cli

import (
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
)

func TestMarkedSnapshotOfTheMasterLosesNothing(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inRack(t, func(t *testing.T, s *rack) {
		s.joinAll()
		load, m := s.startLoad(), s.master()
		snapshot := m.disk.CrashClone(memfs.KeepAll)
		load.flow()
		load.stop()
		mark := func() outcome {
			return (&bench{t: t, fs: m.disk}).runIn(t.Context(), "", "store", "mark-restored", "/data")
		}
		if got := mark(); got.code != exitFailed || !strings.Contains(got.stderr, "stop it first") {
			t.Errorf("beside the running broker: %+v", got)
		}
		for _, m := range s.three {
			m.process.Kill()
		}
		for _, m := range s.three {
			m.die(func() {})
		}
		m.disk = snapshot
		if got := mark(); got.code != exitOK {
			t.Fatalf("%+v", got)
		}
		s.joinAll()
		if s.master() == m {
			t.Error("the snapshot has become the master")
		}
		s.wantStored(load.acked...)
	})
}

func TestMarkedSnapshotReturnsToARunningCluster(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inRack(t, func(t *testing.T, s *rack) {
		s.joinAll()
		load, m := s.startLoad(), s.three[2]
		m.stop()
		snapshot := m.disk.CrashClone(memfs.KeepAll)
		for range 2 { // the controllers store further changes, which this one acknowledges
			m.restart()
			s.awaitInSync(threeHosts)
		}
		m.stop()
		m.disk = snapshot
		if got := (&bench{t: t, fs: m.disk}).runIn(t.Context(), "", "store", "mark-restored", "/data"); got.code != exitOK {
			t.Fatalf("%+v", got)
		}
		m.join()
		m.awaitLog("all replicas are in sync")
		s.three[0].die(s.three[0].process.Kill)
		load.wantAll()
	})
}
