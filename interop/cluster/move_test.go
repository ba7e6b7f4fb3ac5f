//go:build interop && linux

package cluster

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/rpc/drainwire"
	"github.com/gantrymq/gantry/interop/artifacts"
	"github.com/gantrymq/gantry/remoting"
)

var runMove = flag.Bool("move", false, "move Java clusters to Gantry and back (Linux; needs root, unshare and ip)")

const (
	movedTo = "gantry-a"
	// longDelay is that of the streams delayed and timer. It outlasts the producers' old routes, so
	// that messages wait at the Java master when it is killed.
	longDelay = 40 * time.Second
	// oldGoClientEnv names the program of the Go client, built with rocketmq-client-go 2.1.2.
	oldGoClientEnv = "GANTRY_TEST_GO_CLIENT"
)

// A move is a Java cluster under load that moves to Gantry and back.
type move struct {
	*steadyLoad
	namesrv string
	java    []*server // the replicas of defaultBroker
	gantry  []*server
	run     func(line string, code int, pattern string)
	soon    func(line, pattern string)
}

// TestMove follows the manual's move without a stop. Java's servers listen on all addresses, so it runs in namespaces.
func TestMove(t *testing.T) {
	if !*runMove {
		t.Skip("needs -move")
	}
	if os.Getenv(inNamespace) == "" {
		runInNamespaces(t, []string{oldGoClientEnv + "=" + fetchForMove(t)}, os.Args[1:]...)
		return
	}
	for name, setUp := range map[string]func(*move){
		"lone-4.9.4": (*move).startLone, "pair-5.4.0": (*move).startPair, "dledger": (*move).startDLedger, "proxy": (*move).startBehindProxy,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := &move{steadyLoad: &steadyLoad{operator: &operator{machines: &machines{t: t}}, events: make(map[string]ledger)}}
			setUp(m)
			m.began = time.Now()
			m.spread()
			m.drainJava()
			m.switchOff(m.java)
			m.goBack()
			m.switchOff(m.gantry)
			m.stopAndAwait(promise{})
			for _, s := range m.streams {
				for _, e := range m.ledger(s) {
					if e.kind == "send-error" && e.at.After(m.began) {
						t.Errorf("%s: %v", s.name, e)
					}
				}
			}
		})
	}
}

// fetchForMove does all that needs a network, and returns the Go client.
func fetchForMove(t *testing.T) (goClient string) {
	for _, k := range javaKinds {
		serverClassPath(t, k)
	}
	for _, version := range clientVersions {
		clientClassPath(t, version)
	}
	javaProxyJars(t)
	grpcJavaClassPath(t)
	goClient = filepath.Join(t.TempDir(), "goclient")
	if err := artifacts.Run(t.Context(), clientProject(t, "others", "go"), "go", "build", "-mod=readonly", "-o", goClient, "./steady"); err != nil {
		t.Fatal(err)
	}
	return goClient
}

func (m *move) startLone() {
	m.startNameServer(java494)
	m.startJava(java494, nil)
	m.startClients(clientVersions[0])
}

func (m *move) startPair() {
	g, _ := startControllers(m.t, java540, 1)
	m.useNameServer(g.namesrv)
	set := map[string]string{"enableControllerMode": "true", "controllerAddr": g.controllers[0], "allAckInSyncStateSet": "true",
		"controllerHeartBeatTimeoutMills": "60000", "haMaxTimeSlaveNotCatchup": "60000", "haSendHeartbeatInterval": "1000", "recallMessageEnable": "true"}
	m.startJava(java540, set, set)
	g.awaitSet(2, "")
	m.startClients(clientVersions[1], "timer", "popped")
}

func (m *move) startDLedger() {
	m.startNameServer(java494)
	var peers []string
	for i := range 3 {
		peers = append(peers, fmt.Sprintf("n%d-127.0.0.1:%d", i, freePort(m.t)))
	}
	var sets []map[string]string
	for i := range peers {
		sets = append(sets, map[string]string{"enableDLegerCommitLog": "true", "dLegerGroup": defaultBroker, "dLegerPeers": strings.Join(peers, ";"), "dLegerSelfId": fmt.Sprint("n", i)})
	}
	m.startJava(java494, sets...)
	m.startClients(clientVersions[0])
}

// startBehindProxy has gRPC clients, which keep Apache's separate proxy as their endpoint.
func (m *move) startBehindProxy() {
	m.startNameServer(java540)
	m.startJava(java540, nil)
	proxy, endpoint := newJavaProxy(m.t, "cluster", m.java[0])
	proxy.start(m.t)
	m.create("--type normal", "grpc-simple", "grpc-push")
	m.startClass("grpc", grpcJavaClassPath(m.t), "interop.Steady", []string{"INTEROP_UNORDERED=true"}, endpoint)
	m.flow(3)
}

func (m *move) startNameServer(k kind) {
	names := newNamesrv(m.t, k)
	names.start(m.t)
	m.useNameServer(names.namesrvs[0])
}

func (m *move) useNameServer(addr string) {
	m.namesrv = addr
	m.run, m.soon = commandsAt(m.t, &pair{namesrv: addr})
}

// newReplica makes a broker that does not wait to be the master when it starts.
func (m *move) newReplica(k kind, name string, own map[string]string) *server {
	set := map[string]string{"messageDelayLevel": strings.Repeat("1s ", 17) + fmt.Sprint(longDelay.Seconds(), "s"), "registerNameServerPeriod": "10000",
		"osPageCacheBusyTimeOutMills": "60000", // a busy machine is no reason to reject sends
		// Small files shorten Java's recovery.
		"mappedFileSizeCommitLog": "8388608", "mappedFileSizeConsumeQueue": "60000", "mappedFileSizeTimerLog": "1048576", "maxHashSlotNum": "5000", "maxIndexNum": "50000"}
	maps.Copy(set, own)
	s := newBroker(m.t, k, brokerConfig{name: name, namesrv: []string{m.namesrv}, set: set})
	s.brokerName = ""
	return s
}

// startJava starts a replica for each set of settings.
func (m *move) startJava(k kind, sets ...map[string]string) {
	for _, set := range sets {
		m.java = append(m.java, m.newReplica(k, defaultBroker, set))
	}
	m.startAll(m.java, defaultBroker)
}

// startAll starts those replicas of a broker that do not run, and waits until all are registered and one is the master.
func (m *move) startAll(replicas []*server, name string) {
	for _, s := range replicas {
		if s.p == nil {
			s.start(m.t)
		}
	}
	await(m.t, startLimit, "the replicas of "+name, func() (bool, error) {
		addrs := m.addrsOf(name)
		return len(addrs) == len(replicas) && addrs[0] != "", fmt.Errorf("%v", addrs)
	})
}

func (m *move) addrsOf(name string) map[int64]string {
	var info remoting.ClusterInfo
	m.check(remoting.DecodeBody(must(m.t, m.namesrv, remoting.ReqGetBrokerClusterInfo, nil, nil).Body, &info))
	return info.BrokerAddrTable[name].BrokerAddrs
}

func (m *move) create(topicFlags string, names ...string) {
	for _, name := range names {
		m.streams = append(m.streams, stream{name: name})
		if name == "delayed" || name == "timer" {
			m.streams[len(m.streams)-1].delay = longDelay
		}
		m.soon("topic create "+name+" --queues 2 "+topicFlags, "")
		m.soon("group create "+name, "")
	}
}

// startClients starts Java's remoting client, and rocketmq-client-go 2.1.2, which loses a retry that a broker rejects.
func (m *move) startClients(version string, more ...string) {
	names := append([]string{"plain", "async", "retried", "transaction", "delayed"}, more...)
	m.version = version
	m.create("", append(slices.Clip(names), "go-retried")...)
	for _, group := range []string{"retried", "go-retried"} { // its consumer would otherwise find it only with its next route
		m.run("admin updateTopic -c DefaultCluster -r 1 -w 1 -t %RETRY%"+group, 0, "")
	}
	if slices.Contains(names, "popped") {
		m.run("admin setConsumeMode -c DefaultCluster -t popped -g popped -m POP", 0, "")
	}
	m.startClass("remoting", clientClassPath(m.t, version), "interop.Move", nil, append([]string{m.namesrv}, names...)...)
	goClient, stdin, err := start("go client", filepath.Join(m.t.ArtifactDir(), "go.log"), []string{os.Getenv(oldGoClientEnv), m.namesrv, "go-retried"}, nil, m.record)
	m.check(err)
	m.t.Cleanup(goClient.kill)
	m.inputs = append(m.inputs, stdin)
	m.awaitEach(func(events ledger) string {
		if len(events.numbers("acked")) < 5 {
			return "too few messages are acknowledged"
		}
		return ""
	})
}

// spread starts Gantry with as safe a replica group as Java's, and gives it one topic and then all.
func (m *move) spread() {
	m.run("can-move --timeout 1m", map[bool]int{true: 1}[len(m.java) == 3], "Steps of a move without a stop.*gantry cluster spread "+movedTo+".*gantry cluster drain "+defaultBroker)
	m.gantry = []*server{m.newReplica(gantry, movedTo, nil)}
	if len(m.java) > 1 {
		m.gantry = []*server{
			m.newReplica(gantry, movedTo, map[string]string{"brokerRole": "SYNC_MASTER"}),
			m.newReplica(gantry, movedTo, map[string]string{"brokerRole": "SLAVE", "brokerId": "1"}),
		}
	}
	m.startAll(m.gantry, movedTo)
	m.soon("cluster spread "+movedTo+" --topic "+m.streams[0].name, "ends the trial") // the slave may have yet to connect
	m.awaitSendsAt(movedTo, m.streams[:1])
	m.run("cluster spread "+movedTo, 0, m.streams[len(m.streams)-1].name+" topic create")
	m.awaitSendsAt(movedTo, slices.DeleteFunc(slices.Clone(m.streams), func(s stream) bool { return s.delay > 0 }))
}

// awaitSendsAt waits until the master of a broker has stored new messages of some streams.
func (m *move) awaitSendsAt(name string, streams []stream) {
	master, before := m.addrsOf(name)[0], make(map[string]int64)
	for _, s := range streams {
		before[s.name] = storedAt(m.t, master, s.name)
	}
	for _, s := range streams {
		await(m.t, flowLimit, "messages of "+s.name+" at "+name, func() (bool, error) { return storedAt(m.t, master, s.name) > before[s.name], nil })
	}
}

// drain runs the command, and calls meanwhile while it runs.
func (m *move) drain(name string, meanwhile func()) {
	log, began := filepath.Join(m.t.ArtifactDir(), "drain-"+name+".log"), time.Now()
	argv := []string{gantryBinary(m.t), "cluster", "drain", name, "--wait", "10m", "--timeout", "20s", "--namesrv", m.namesrv}
	p, _, err := start("the drain of "+name, log, argv, nil, func(line string) bool { return strings.Contains(line, "has been draining") })
	m.check(err)
	defer func() {
		p.kill()
		said, _ := os.ReadFile(log) // start has created it
		m.t.Logf("the drain of %s has ended after %v:\n%s", name, time.Since(began).Round(time.Second), said)
	}()
	_, err = p.waitReady(m.t.Context())
	m.check(err)
	meanwhile()
	<-p.done
	m.check(p.err)
}

// drainJava kills the master only when the producers have left it, since any broker's death fails the sends that are under way.
// The new topic and the new master both make a Java name server forget the drain.
func (m *move) drainJava() {
	m.drain(defaultBroker, func() {
		grace := time.After(drainwire.Grace)
		m.soon("cluster status --timeout 20s", defaultBroker+` master \S+ draining`)
		<-grace
		master := m.addrsOf(defaultBroker)[0]
		m.java[slices.IndexFunc(m.java, func(s *server) bool { return s.broker == master })].kill(m.t)
		await(m.t, time.Minute, "the name server to miss "+master, func() (bool, error) { return m.addrsOf(defaultBroker)[0] != master, nil })
		m.startAll(m.java, defaultBroker)
		m.soon("admin updateTopic -c DefaultCluster -r 1 -w 1 -t created-meanwhile", "")
	})
}

// switchOff kills a drained broker, and waits for all that was sent until then. What it still had would be missing.
func (m *move) switchOff(replicas []*server) {
	for _, s := range replicas {
		s.kill(m.t)
	}
	off := time.Now()
	m.awaitEach(func(events ledger) string {
		owed, got := events.owed(), events.numbers("got")
		maps.DeleteFunc(owed, func(n int, acked time.Time) bool { return acked.After(off) || !got[n].IsZero() })
		if len(owed) > 0 {
			return fmt.Sprint("these messages have not come: ", slices.Sorted(maps.Keys(owed)))
		}
		return ""
	})
}

// goBack starts Java with the files that the drain has left.
func (m *move) goBack() {
	m.run("topic create created-later --broker "+movedTo, 0, "")
	m.startAll(m.java, defaultBroker)
	for _, s := range m.java {
		if !strings.Contains(string(must(m.t, s.broker, remoting.ReqGetBrokerConfig, nil, nil).Body), "brokerPermission=4") {
			m.t.Errorf("%s has not kept its permission", s.name)
		}
	}
	m.soon("cluster status --timeout 20s", defaultBroker+` master \S+ read-only`)
	m.soon("cluster spread "+defaultBroker, "")
	m.soon("cluster undrain "+defaultBroker, "is not draining")
	m.awaitSendsAt(defaultBroker, m.streams[:1])
	m.drain(movedTo, func() {})
}
