package cli

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/testkit/tier"
)

// wantPlaces waits until the running machines say that they are in these places, as "HOST site group".
func (s *rack) wantPlaces(want ...string) {
	s.t.Helper()
	type row struct{ Kind, Machine, Site, BrokerName, Release string }
	s.await(fmt.Sprint("the places ", want), func() bool {
		time.Sleep(time.Second)
		var got []string
		for _, r := range jsonLines[row](s.t, s.operator.ask("cluster", "status", "--json").stdout) {
			if r.Kind == "machine" && r.Release != "" {
				got = append(got, strings.Join(strings.Fields(r.Machine+" "+r.Site+" "+r.BrokerName), " "))
			}
		}
		return !slices.ContainsFunc(want, func(place string) bool { return !slices.Contains(got, place) })
	})
}

func TestMachinesKeepTheirPlacesUnderOneFileOfFlags(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	ofEast := []string{"--site", "east", "--group", "broker-a", "--relay-listen", ":8080", "--relay-advertise", "lb:8080", "--http", ":5557", "--http-messages"}
	inRack(t, func(t *testing.T, s *rack) {
		for _, m := range s.three {
			m.join(ofEast...)
		}
		s.awaitWhole()
		s.three[0].restart() // before any other machine has joined
		s.wantPlaces("10.0.0.1 east broker-a")

		west := s.grow("10.0.1.1", "--site", "west")[0]
		witness := s.grow("10.0.2.1", append(ofEast, "--site", "third", "--witness")...)[0]
		wantPlaces := func() {
			t.Helper()
			s.wantPlaces("10.0.1.1 west broker-a", "10.0.2.1 third")
			time.Sleep(3 * time.Second)
			s.awaitInSync(threeHosts)
		}
		west.restart(ofEast...)
		witness.restart(ofEast...)
		west.awaitLog("stays in its site")
		wantPlaces()

		west.restart("--site", "third", "--witness")
		west.awaitLog("stays in its replica group")
		witness.restart()
		wantPlaces()

		// Without their disks, they learn their places from the others: one at its start, and one later.
		witness.wipe()
		witness.restart(ofEast...)
		west.wipe()
		var heal []func()
		for _, m := range append(s.three, witness) {
			heal = append(heal, s.net.Partition(west.host, m.host))
		}
		west.join(ofEast...)
		west.awaitLog("waiting for")
		for _, f := range heal {
			f()
		}
		west.awaitReady()
		wantPlaces()
	})
}

func TestMachineKeepsItsGroup(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inRack(t, func(t *testing.T, s *rack) {
		for _, m := range s.three {
			m.join("--group", "first")
		}
		s.awaitWhole()
		s.three[0].restart()
		s.wantPlaces("10.0.0.1 first")

		// The only machine of a mistyped group corrects that with an empty directory.
		d := s.add("10.0.0.4")
		d.join("--group", "secnod")
		d.awaitLog("waiting for another replica")
		d.wipe()
		d.join("--group", "second")
		s.grow("10.0.0.5", "--group", "second")
		d.awaitReady()

		d.restart("--group", "first")
		d.awaitLog("stays in its replica group")
		s.wantPlaces("10.0.0.4 second")
		d.wipe()
		d.restart("--group", "first")
		s.wantPlaces("10.0.0.4 second")
	})
}

func TestSiteAssignChangesTheSiteAtTheNextStart(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inRack(t, func(t *testing.T, s *rack) {
		s.joinAll()
		load := s.startLoad()
		s.wantFailure("its machines are 10.0.0.1, 10.0.0.2, 10.0.0.3", "site", "assign", "east", "10.0.0.1", "10.0.0.9")
		s.wantFailure("no name for a site", "site", "assign", "${east}", "10.0.0.1")
		s.operator.must(exitOK, "site", "assign", "eats", "10.0.0.1", "10.0.0.2", "10.0.0.3")
		time.Sleep(2 * time.Second)
		load.wantNoFailure()
		load.stop()
		restartAll := func() {
			for _, m := range s.three {
				m.stop()
			}
			s.joinAll()
		}
		restartAll()
		d := s.grow("10.0.0.4", "--site", "west")[0]
		s.wantPlaces("10.0.0.1 eats broker-a")

		s.operator.must(exitOK, "site", "assign", "east", "10.0.0.1", "10.0.0.2", "10.0.0.3")
		restartAll()
		s.operator.must(exitOK, "site", "assign", "east", d.ip)
		time.Sleep(3 * time.Second)
		s.awaitInSync(threeHosts)
		d.restart("--site", "west")
		s.wantPlaces("10.0.0.1 east broker-a", "10.0.0.4 east broker-a")
		s.awaitInSync(threeHosts + ",10.0.0.4")
		s.wantStored(load.acked...)
	})
}

func TestSeparateStandbyBrokerDoesNotJoinThePrimarySiteByItsSettings(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inRack(t, func(t *testing.T, s *rack) {
		s.flags = append(s.flags, "--site", "east")
		s.joinAll()
		m := s.add("10.0.1.1")
		start := func(site string) {
			m.launch("broker", "--cluster", threeHosts, "--group", "broker-a", "--no-auth", "--set", "siteName="+site)
		}
		start("west")
		m.awaitLog("following the master")
		for _, site := range []string{"", "east"} {
			m.stop()
			start(site)
			m.awaitLog("restart it with siteName=west")
			s.awaitInSync(threeHosts)
		}
		m.stop()
		time.Sleep(10 * time.Second)
		s.operator.must(exitOK, "cluster", "retire", "10.0.1.1:10911")
		start("east")
		s.awaitInSync(threeHosts + ",10.0.1.1")
	})
}
