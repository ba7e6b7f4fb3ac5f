package cli

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/testkit/tier"
)

// diverged returns the names in the machine's diverged/.
func (m *rackMachine) diverged() (names []string) {
	entries, _ := m.disk.List("/data/diverged")
	for _, e := range entries {
		names = append(names, e.Name)
	}
	return names
}

func TestWhatWasNeverAcknowledgedExpiresWithoutAWarning(t *testing.T) {
	tier.Slow(t, "it takes seconds of CPU time")
	inRack(t, func(t *testing.T, s *rack) {
		s.flags = append(s.flags, "--site", "east")
		s.joinAll()
		load, old := s.startLoad(), s.master()
		var heal []func()
		for _, m := range s.three {
			if m != old {
				heal = append(heal, s.net.Partition(old.host, m.host))
			}
		}
		time.Sleep(time.Second)
		old.die(old.process.Kill)
		load.flow()
		for _, f := range heal {
			f()
		}
		old.join()
		old.awaitReady()
		load.wantAll()
		time.Sleep(61 * time.Second)
		if kept := old.diverged(); len(kept) != 1 || !strings.Contains(kept[0], "-unacknowledged-") || strings.Contains(old.stderr.String(), `"level":"ERROR"`) {
			t.Fatalf("diverged/ has %v\n%s", kept, old.stderr)
		}
		if report := s.operator.ask("doctor").stdout; strings.Contains(report, "diverged") {
			t.Errorf("the doctor says:\n%s", report)
		}

		// These are as an earlier release names every end, and as this one names an end of four days ago.
		stamp := time.Now().UTC().Add(-96 * time.Hour).Format("20060102T150405Z")
		for _, name := range []string{stamp + "-4096", stamp + "-unacknowledged-4096"} {
			if err := old.disk.MkdirAll("/data/diverged/" + name + "/commitlog"); err != nil {
				t.Fatal(err)
			}
		}
		want := slices.Delete(old.diverged(), 1, 2)
		time.Sleep(61 * time.Second)
		if kept := old.diverged(); !slices.Equal(kept, want) {
			t.Errorf("diverged/ has %v, want %v", kept, want)
		}
	})
}

func TestWhatAPromotionHasAbandonedDoesNotExpire(t *testing.T) {
	tier.Slow(t, "it takes seconds of CPU time")
	inRack(t, func(t *testing.T, s *rack) {
		s.flags = append(s.flags, "--site", "east")
		s.joinAll()
		west := s.grow("10.0.1.1,10.0.1.2", "--site", "west")
		s.grow("10.0.2.1", "--site", "third", "--witness")
		s.operator.at.NameServer += ";10.0.1.1:9876"
		s.operator.must(exitOK, "site", "balance")
		load := s.startLoad()
		time.Sleep(10 * time.Second)
		var heal []func()
		for _, m := range s.three {
			heal = append(heal, s.net.Partition(m.host, west[0].host), s.net.Partition(m.host, west[1].host))
		}
		load.flow()
		load.stop()
		for _, m := range s.three {
			m.die(m.process.Kill)
			_ = m.disk.Remove("/data/confirmOffsetCheckpoint") // it is saved only now and then
		}
		time.Sleep(15 * time.Second)
		s.operator.must(exitOK, "site", "promote", "west", "--force")
		time.Sleep(5 * time.Second)
		for _, f := range heal {
			f()
		}
		for _, m := range s.three {
			m.join()
		}
		for _, m := range s.three {
			m.awaitReady()
			if kept := m.diverged(); len(kept) != 1 || strings.Contains(kept[0], "unacknowledged") {
				t.Errorf("diverged/ of %s has %v", m.ip, kept)
			}
		}
		s.wantAdvice("has quarantined messages")
	})
}
