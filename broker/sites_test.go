package broker

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/sites"
	"github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/cluster/controller"
	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/internal/rpc/nameservers"
	"github.com/gantrymq/gantry/internal/testkit/servertest"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/internal/vnet/memnet"
	"github.com/gantrymq/gantry/namesrv"
	"github.com/gantrymq/gantry/remoting"
)

// twoSites has a host with a controller for each of east, west and third, and name servers at the first
// two. The administrator works in the witness site.
type twoSites struct {
	*replicaGroup
	hosts       map[string]*memnet.Host
	controllers map[string]*controller.Server
	nameServers map[string]*namesrv.Server
	admin       *admin.Admin
}

const (
	siteControllers = "10.1.0.1:9878;10.2.0.1:9878;10.3.0.1:9878"
	siteNameServers = "10.1.0.1:9876;10.2.0.1:9876"
	siteRoundTrip   = 100 * time.Millisecond
)

func withSites(t *testing.T, test func(*testing.T, *twoSites)) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		s := &twoSites{replicaGroup: g, hosts: map[string]*memnet.Host{}, controllers: map[string]*controller.Server{}, nameServers: map[string]*namesrv.Server{}}
		for i, site := range []string{"east", "west", "third"} {
			s.hosts[site] = g.net.Host(fmt.Sprintf("10.%d.0.1", i+1))
		}
		s.delay(siteRoundTrip)
		for site, host := range s.hosts {
			c, err := controller.Start(t.Context(), controller.Options{
				Dir: "/c", FS: memfs.New(), Network: host, Site: site, SelfID: site, Peers: "east-10.1.0.1:9878;west-10.2.0.1:9878;third-10.3.0.1:9878",
			})
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { c.Close() })
			if s.controllers[site] = c; site != "third" {
				s.nameServers[site] = servertest.NameServer(t, host, host.Addr().String()+":9876")
			}
		}
		c, err := client.New(client.Options{NameServers: []string{siteNameServers}, Network: s.hosts["third"]})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		s.admin = admin.New(c)
		test(t, s)
	})
}

// delay adds to the round trip between any two places.
func (s *twoSites) delay(roundTrip time.Duration) {
	for _, from := range s.hosts {
		for _, to := range s.hosts {
			if from != to {
				s.net.Delay(from, to, roundTrip/2)
			}
		}
	}
}

func (s *twoSites) optionsAt(site string, disk *memfs.FS, settings string) Options {
	ip := s.hosts[site].Addr()
	o := s.options(disk, fmt.Sprintf("%s siteName=%s brokerIP1=%s bindAddress=%[3]s controllerAddr=%s namesrvAddr=%s slaveTimeout=3000 %s",
		asControlled, site, ip, siteControllers, siteNameServers, settings))
	o.Network = s.hosts[site]
	return o
}

// startPairs returns two members of each site, which all have the message "one" in T. east[0] is the master.
func (s *twoSites) startPairs(settings string) (east, west []*groupMember) {
	start := func(site string) *groupMember { return s.startWith(s.optionsAt(site, nil, settings)) }
	master := start("east")
	master.awaitMastership()
	master.CreateTopic("T", 1)
	east, west = []*groupMember{master, start("east")}, []*groupMember{start("west"), start("west")}
	master.awaitSlaves(3)
	time.Sleep(5 * time.Second)
	master.sendTwoCopies("one")
	for _, m := range west {
		m.awaitLogOf(master)
	}
	return east, west
}

func (s *twoSites) status() (sites.Status, sites.Group) {
	s.t.Helper()
	all, err := sites.Read(s.t.Context(), sites.EnvOf(s.admin), admin.SplitAddrs(siteControllers))
	if err != nil {
		s.t.Fatal(err)
	}
	return all, all.Groups[0]
}

func (s *twoSites) switchTo(ctx context.Context, site string) error {
	all, g := s.status()
	_, err := sites.Switch(ctx, sites.EnvOf(s.admin), all, g, site)
	return err
}

func (s *twoSites) promote(site string) error {
	all, g := s.status()
	_, err := sites.Promote(s.t.Context(), sites.EnvOf(s.admin), all, g, site)
	return err
}

func (s *twoSites) cut(a, b string) (heal func()) { return s.net.Partition(s.hosts[a], s.hosts[b]) }

func masterOf(members []*groupMember) *groupMember {
	isMaster := func(m *groupMember) bool { return m.b.replica.Role().Master }
	members[0].until("a master", func() bool { return slices.ContainsFunc(members, isMaster) })
	return members[slices.IndexFunc(members, isMaster)]
}

// sendLocally fails if the send waits for another site.
func (m *groupMember) sendLocally(text string) {
	m.t.Helper()
	began := time.Now()
	if code := m.sendCode(text); code != remoting.CodeSuccess || time.Since(began) > siteRoundTrip/10 {
		m.t.Fatalf("the send of %q has code %d after %v", text, code, time.Since(began))
	}
}

// Over the slower link the switchover outlasts the time for which a send is held, so one is rejected.
func TestSwitchOfSitesLosesAndRepeatsNothing(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	for _, further := range []time.Duration{0, siteRoundTrip} {
		t.Run(fmt.Sprint(siteRoundTrip+further), func(t *testing.T) {
			withSites(t, func(t *testing.T, s *twoSites) {
				east, west := s.startPairs("minInSyncReplicas=2")
				s.delay(further)
				master, sent := east[0], 1
				for i, members := range [][]*groupMember{west, east} {
					site, done := []string{"west", "east"}[i], make(chan error, 1)
					go func() { done <- s.switchTo(t.Context(), site) }()
					for ; len(done) == 0; time.Sleep(50 * time.Millisecond) {
						if code := master.sendCode("more"); code == remoting.CodeSuccess {
							sent++
						} else if further == 0 || code != remoting.CodeServiceNotAvailable {
							t.Errorf("a send during the switch to %s has code %d", site, code)
						}
					}
					master.must(<-done)
					master = masterOf(members)
					time.Sleep(15 * time.Second)
					master.sendLocally("after")
					sent++
					master.must(s.switchTo(t.Context(), site))
					if leader := s.controllers["third"].Leader(); leader != site || !master.b.replica.Forks().IsEmpty() {
						t.Errorf("after the switch to %s, %s leads, and the forks are %+v", site, leader, master.b.replica.Forks())
					}
				}
				for _, m := range slices.Concat(east, west) {
					m.awaitLogOf(master)
				}
				if _, end, _ := master.b.store.QueueRange("T", 0); int(end) != sent {
					t.Errorf("the queue has %d messages of %d", end, sent)
				}
			})
		})
	}
}

func TestHomeWorksAndFailsOverWhileTheLinkIsCut(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	withSites(t, func(t *testing.T, s *twoSites) {
		east, west := s.startPairs("")
		east[0].sendLocally("two")
		time.Sleep(time.Second)
		heal := s.cut("east", "west")
		for range 30 {
			east[0].sendLocally("cut")
			time.Sleep(time.Second)
		}
		_, g := s.status()
		if lag, ok := g.Lag("west"); !ok || lag.IsConnected || !lag.IsKnown || lag.Millis < 30_000 || lag.Millis > 32_000 {
			t.Errorf("the lag is %+v", lag)
		}
		if err := s.switchTo(t.Context(), "west"); err == nil || !strings.Contains(err.Error(), "keep up") {
			t.Errorf("a switch: %v", err)
		}
		if err := s.promote("west"); err == nil || !strings.Contains(err.Error(), "hear") {
			t.Errorf("a promotion: %v", err)
		}
		east[0].stop()
		east[1].awaitMastership()
		time.Sleep(5 * time.Second)
		east[1].sendLocally("three")
		heal()
		time.Sleep(20 * time.Second)
		west[0].awaitLogOf(east[1])
	})
}

// wantRouted checks the master in the route of T at the west's name server.
func (s *twoSites) wantRouted(when, want string) {
	s.t.Helper()
	var route remoting.TopicRouteData
	if _, err := call.Invoker(s.admin.Invoke).Call(s.t.Context(), "10.2.0.1:9876", nameservers.RouteRequest("T"), &route); err != nil {
		s.t.Fatalf("%s: %v", when, err)
	}
	if route.BrokerDatas[0].BrokerAddrs[0] != want || route.QueueDatas[0].Perm&remoting.PermWrite == 0 {
		s.t.Fatalf("%s, the route is %+v; want the master %q", when, route, want)
	}
}

func TestStandbysNameServerListsTheMasterWhileTheLinkIsCut(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	withSites(t, func(t *testing.T, s *twoSites) {
		east, _ := s.startPairs("")
		s.cut("east", "west")
		time.Sleep(30 * time.Second)
		east[0].stop()
		east[1].awaitMastership()
		master := east[1].b.Addr()
		time.Sleep(5 * time.Second)
		for range 15 { // the entry of the old master expires meanwhile
			time.Sleep(10 * time.Second)
			s.wantRouted("after a failover", master)
		}
		servertest.Stop(t, s.nameServers["west"])
		servertest.NameServer(t, s.hosts["west"], "10.2.0.1:9876")
		time.Sleep(10 * time.Second)
		s.wantRouted("after a restart of the name server", master)

		heal := s.cut("west", "third")
		time.Sleep(9 * time.Second)
		heal()
		s.wantRouted("after a poll without a response", master)

		s.cut("east", "third")
		time.Sleep(time.Minute)
		s.wantRouted("after the loss of the home", "")
	})
}

func TestAbandonedSwitchEnds(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	withSites(t, func(t *testing.T, s *twoSites) {
		east, west := s.startPairs("minInSyncReplicas=2")
		all, g := s.status()
		west[1].stop() // so the switch waits, with the other in the in-sync set
		if _, err := sites.Switch(t.Context(), sites.EnvOf(s.admin), all, g, "west"); err == nil || !strings.Contains(err.Error(), "the switch needs 2") {
			t.Fatalf("got %v", err)
		}
		time.Sleep(3 * time.Second)
		east[0].sendLocally("two")
	})
}

func TestSwitchIsRepeatedIfItsSuccessorFallsBehind(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	withSites(t, func(t *testing.T, s *twoSites) {
		east, west := s.startPairs("minInSyncReplicas=2")
		switched := make(chan error)
		go func() { switched <- s.switchTo(t.Context(), "west") }()
		for east[0].b.replica.Status().InSyncSlaveNums < 3 {
			time.Sleep(10 * time.Millisecond)
		}
		heal := s.cut("east", "west")
		time.Sleep(8 * time.Second)
		heal()
		if err := <-switched; err != nil {
			t.Fatal(err)
		}
		masterOf(west).sendLocally("two")
	})
}

func TestLostSiteIsReplacedAndReturns(t *testing.T) {
	tier.Slow(t, "it takes seconds of CPU time")
	withSites(t, func(t *testing.T, s *twoSites) {
		east, west := s.startPairs("minInSyncReplicas=2")
		healLink, healThird := s.cut("east", "west"), s.cut("east", "third")
		east[0].sendLocally("only in the east")
		time.Sleep(time.Minute)
		_, g := s.status()
		if best := g.Candidates("west")[0].Report; g.Master().ID != 0 || best.LastStored == 0 || best.LastContact < best.LastStored {
			t.Errorf("the master is %d, and the standby reports %+v", g.Master().ID, best)
		}
		west[0].must(s.promote("west"))
		master := masterOf(west)
		master.sendTwoCopies("two")
		time.Sleep(20 * time.Second)
		if !master.b.replica.Forks().Overlaps(0, time.Second) {
			t.Error("consumers are no longer checked, although the east still serves its own")
		}

		healLink()
		healThird()
		time.Sleep(30 * time.Second)
		for _, m := range east {
			if m.awaitLogOf(master); m.b.replica.Status().SetAside == 0 {
				t.Error("the message that only the east had was not set aside")
			}
		}
		if err := s.switchTo(t.Context(), "east"); err == nil || !strings.Contains(err.Error(), "a minute after") {
			t.Errorf("a switch before the east's consumers have shown themselves: %v", err)
		}
		time.Sleep(65 * time.Second)
		if forks := master.b.replica.Forks(); forks.Overlaps(0, time.Second) || !forks.Overlaps(0, time.Minute) {
			t.Error("the fork was not closed at the return")
		}
		master.sendLocally("three")
		master.must(s.switchTo(t.Context(), "east"))
		masterOf(east).awaitBodies("one", "two", "three")
		if masterOf(east).b.replica.Forks().Overlaps(0, time.Minute) {
			t.Error("the switch back sets consumers back")
		}
	})
}

func TestLoneBrokerBecomesTheHomeAlthoughItsStandbyStartsFirst(t *testing.T) {
	withSites(t, func(t *testing.T, s *twoSites) {
		lone := s.start(nil, "")
		lone.Send("T", 0, "one")
		disk := lone.stop()
		west := s.startWith(s.optionsAt("west", nil, ""))
		west.awaitMastership()
		east := s.startWith(s.optionsAt("east", disk, ""))
		time.Sleep(20 * time.Second)
		east.sendLocally("two")
		west.awaitBodies("one", "two")
	})
}

func TestSlowConsumersAreNotSentToTheStandby(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	withSites(t, func(t *testing.T, s *twoSites) {
		_, west := s.startPairs("slaveReadEnable=true accessMessageInMemoryMaxRatio=0")
		west[0].must(s.switchTo(t.Context(), "west"))
		resp := masterOf(west).OK(remoting.ReqPullMessage, remotingtest.PullHeader("T", 0, 0), nil)
		if got := resp.Ext.Value("suggestWhichBrokerId"); got != "0" {
			t.Errorf("the master suggests broker %s", got)
		}
	})
}

func TestOnlyToolsMakeTheMasterMeasureTheLag(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	withSites(t, func(t *testing.T, s *twoSites) {
		east, _ := s.startPairs("")
		polled, err := s.admin.Runtime(t.Context(), east[0].b.Addr())
		east[0].must(err)
		shown, err := s.admin.Status(t.Context(), []admin.Broker{{Addr: east[0].b.Addr()}})
		east[0].must(err)
		if len(polled.Standing().Lags) != 0 || len(shown[0].Runtime.Standing().Lags) != 2 {
			t.Errorf("a slave gets %+v, and a tool %+v", polled.Standing(), shown[0].Runtime.Standing())
		}
	})
}
