//go:build interop && linux

package cluster

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	own "github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/message"
)

const (
	goClientEnv = "GANTRY_TEST_GO_CLIENT"

	// routeInterval is a little more than the time after which remoting clients ask for a route.
	routeInterval = 35 * time.Second

	drillSection    = standbyPage + "#Switch sites for a drill or for maintenance"
	disasterSection = standbyPage + "#Fail over when the primary site is lost"
	wayBackSection  = standbyPage + "#Fail back, and recover the lost messages"
)

// TestStandby follows the page with its names, users and TLS, and prints what Apache's clients notice.
func TestStandby(t *testing.T) {
	if !*runStandby {
		t.Skip("needs -standby")
	}
	if os.Getenv(inNamespace) == "" {
		java4ClassPath(t) // there is no network inside
		fleetClassPaths(t)
		runInNamespaces(t, []string{goClientEnv + "=" + newGoClient(t, "", "").argv[0]}, append(os.Args[1:], "-test.run", "^TestStandby$")...)
		return
	}
	s := newTwoSites(t)
	s.startEast()
	s.addStandby()
	_, err := s.bench(5000, 10) // a site that returns must not fetch these again
	s.check(err)
	s.awaitStandby("east")
	_, beforeLoad := s.masterIn("east", defaultBroker)
	load := s.startAllClients()
	switchTo := func(site, script string) {
		load.begin(sitePhase{name: "switch to " + site})
		s.operate(script)
		s.masterIn(site, defaultBroker)
		time.Sleep(routeInterval)
		load.flow(100)
	}
	drill := s.printed(drillSection, 2)
	switchTo("west", drill[0])
	switchTo("east", drill[1])

	checkPending := s.leavePending()
	s.awaitStandby("east")
	_, common := s.masterIn("east", defaultBroker)
	load.begin(sitePhase{name: "link cut", mayDiverge: true})
	time.Sleep(time.Second) // what is on the link when it is cut belongs to this phase
	repairLink := s.wan.cutLink("east", "west")
	s.run("gantry send Orders --body stranded")
	time.Sleep(routeInterval)
	if _, err := s.try("gantry site promote west --force"); err == nil {
		t.Fatal("west was promoted although the controllers hear east")
	}

	load.begin(sitePhase{name: "east lost, west promoted", mayDiverge: true, mayFail: true, mayDuplicate: true})
	restoreEast := s.loseEast()
	lost := time.Now()
	time.Sleep(15 * time.Second) // the operator is quick
	s.show("! gantry site promote west")
	s.operate(s.printed(disasterSection, 1)...)
	t.Logf("west is promoted %.1f s after the loss", time.Since(lost).Seconds())
	checkPending(lost)
	load.flow(100)
	time.Sleep(routeInterval) // a consumer may resume its other queues later

	load.begin(sitePhase{name: "east returns", mayDuplicate: true})
	repairLink()
	s.returnEast(restoreEast, common.End)
	back := s.printed(wayBackSection, 2)
	if err := s.attempt(back[0]); err != nil {
		t.Log(err)
		s.wantOnlyOpenTransactionsRejected(err.Error())
	}
	s.awaitOrders("before", "hello", "open", "stranded", "timer", "user")
	time.Sleep(routeInterval)
	s.show("gantry site status")
	switchTo("east", back[1])

	master, _ := s.masterIn("east", defaultBroker)
	fmt.Printf("Streams are of Java's remoting client %s, but for java4 (%s), go (rocketmq-client-go), http and those of Java's gRPC client.\n", clientVersions[1], clientVersions[0])
	load.conclude(func() []storedMessage { return s.exported("%s --from-physical %d", exportAt(master), beforeLoad.End) })
	s.compareStores()
}

// java4ClassPath takes the signer for version 4 from the jars of Java's broker.
func java4ClassPath(t *testing.T) string {
	return clientClassPath(t, clientVersions[0]) + ":" + serverClassPath(t, java494)
}

// startAllClients returns when every stream flows. Only relay, http and the gRPC client use the load balancer.
func (s *twoSites) startAllClients() *siteLoad {
	s.launch("haproxy", "-f", "haproxy.cfg")
	l := s.newLoad()
	streams := append(slices.Clone(steadyStreams), stream{name: "java4"}, stream{name: "go"}, stream{name: "relay"}, stream{name: "http"})
	s.run("gantry admin updateTopic -c DefaultCluster -t %s -r 1 -w 1", "%RETRY%retried")
	for _, st := range streams {
		s.run("gantry topic create %s --queues 4; gantry group create %[1]s --ordered=%t", st.name, st.grpc && st.ordered)
	}
	namesrv := s.printedAddress(standbyPage, rowDirect)
	prefixed := "http://" + strings.ReplaceAll(namesrv, ";", ";http://") // or the Go client rejects a DNS name
	p, stdin, err := start("go client", filepath.Join(s.t.ArtifactDir(), "go.log"), []string{os.Getenv(goClientEnv), prefixed, "steady", "go"}, l.env, l.record)
	s.check(err)
	s.t.Cleanup(p.kill)
	l.inputs = append(l.inputs, stdin)
	java5, grpc := fleetClassPaths(s.t)
	l.startClass("java5", java5, "interop.Steady", l.env, namesrv, defaultBroker)
	l.startRemoting("java4", java4ClassPath(s.t), namesrv)
	l.startRemoting("relay", java5, s.printedAddress(standbyPage, rowRelay))
	l.startClass("grpc", grpc, "interop.Steady", l.env, s.printedAddress(standbyPage, "gRPC"))
	l.startHTTP(s.printedAddress(standbyPage, "HTTP") + "/topics/http")
	l.watch(streams...)
	return l
}

// wantOnlyOpenTransactionsRejected checks the output of an import that has failed. The disaster may have
// come between the two halves of a transaction.
func (s *twoSites) wantOnlyOpenTransactionsRejected(output string) {
	if rejected := fmt.Sprintf(", %d rejected", strings.Count(output, "neither committed nor rolled back")); !strings.Contains(output, rejected) || rejected == ", 0 rejected" {
		s.t.Error("the import has failed, and not only for open transactions")
	}
}

// leavePending stores a message, a timer and an open transaction. The function that it returns
// checks that they and their user work in west.
func (s *twoSites) leavePending() (check func(lost time.Time)) {
	const delay = routeInterval + 45*time.Second
	id := regexp.MustCompile(` id (\w+)`).FindStringSubmatch(s.run("gantry send Orders --body before"))[1]
	due := time.Now().Add(delay)
	s.run("gantry send Orders --body timer --delay %v", delay)
	var isPromoted atomic.Bool
	p, err := own.NewProducer(s.connect("shop"), own.ProducerOptions{Group: "shop", Check: func(context.Context, *message.Ext) own.TransactionState {
		if isPromoted.Load() {
			return own.TransactionCommit
		}
		return own.TransactionUnknown
	}})
	s.check(err)
	_, _, err = p.SendInTransaction(s.t.Context(), &message.Message{Topic: "Orders", Body: []byte("open")},
		func(context.Context, own.SendResult) own.TransactionState { return own.TransactionUnknown })
	s.check(err)

	return func(lost time.Time) {
		isPromoted.Store(true)
		if due.Before(lost) {
			s.t.Error("the timer was due before the disaster")
		}
		if body, err := s.try("gantry message get --topic Orders --body-only %s 2>get.log || { cat get.log; false; }", id); strings.TrimSpace(body) != "before" {
			s.t.Errorf("the id %s finds %q: %v", id, body, err)
		}
		s.show("gantry send Orders --body user --access-key shop --secret-key $(cat shop.password)")
		s.awaitOrders("before", "hello", "open", "timer", "user")
	}
}

// awaitOrders waits until the master in west has exactly these messages in Orders.
func (s *twoSites) awaitOrders(sorted ...string) {
	s.t.Helper()
	master, _ := s.masterIn("west", defaultBroker)
	await(s.t, flowLimit, fmt.Sprint("the orders ", sorted), func() (bool, error) {
		time.Sleep(time.Second) // each look starts a process
		var bodies []string
		for _, m := range s.exportedSoFar(master, "Orders") {
			bodies = append(bodies, m.Body)
		}
		slices.Sort(bodies)
		return slices.Equal(bodies, sorted), fmt.Errorf("there are %v", bodies)
	})
}

// returnEast starts east again, and counts the bytes that reach it. Both sites have the log up to common.
func (s *twoSites) returnEast(restore func(), common int64) {
	east, began := s.machinesIn("east", defaultBroker), time.Now()
	for _, host := range east {
		s.hosts[host].received.Store(0)
	}
	restore()
	s.awaitStandby("west")
	_, r := s.masterIn("west", defaultBroker)
	for _, host := range east {
		got, missing := s.hosts[host].received.Load(), r.End-common
		s.t.Logf("%s has caught up within %.1f s: it was missing %d kB of %d, and has received %d", host, time.Since(began).Seconds(), missing/1000, r.End/1000, got/1000)
		if got > missing+common/10 {
			s.t.Errorf("%s has fetched more than the difference", host)
		}
	}
}

// compareStores checks that all replicas have the same records at the same offsets.
func (s *twoSites) compareStores() {
	until := time.Now().Add(-time.Second).UnixMilli()
	s.awaitStandby("east")
	for group, hosts := range s.groups {
		var sums []string
		for _, host := range hosts {
			sums = append(sums, s.run("set -o pipefail; %s --to %d 2>export.log | cksum", exportAt(host), until))
		}
		if slices.Min(sums) != slices.Max(sums) {
			s.t.Errorf("the exports of the replicas of %s differ: %q", group, sums)
		}
	}
}
