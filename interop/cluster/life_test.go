//go:build interop && linux

package cluster

import (
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

var runLife = flag.Bool("life", false, "run one cluster's whole life (Linux; needs root, unshare, nsenter, ip, nft, openssl and haproxy)")

// The streams of a life. The first three are deployments of one application, each with the name servers of its time.
var (
	streamOfJavaDays = stream{name: "remoting-java"}
	streamOfOneSite  = stream{name: "remoting-east"}
	streamDirect     = stream{name: "remoting"}
	streamsBalanced  = []stream{{name: "relay"}, {name: "grpc-simple"}, {name: "grpc-push"}, {name: "http"}}
)

const (
	secondGroup = "broker-b"
	// besideJava are the flags that the machines have until Java is gone.
	besideJava = "--namesrv java.example.com:9876 --namesrv-tls-ca /etc/gantry/ca.pem "
)

// A life is one cluster from its arrival beside a Java broker to its return from a disaster.
type life struct {
	*twoSites
	load                    *siteLoad
	javaNamesrv, javaBroker *server
	javaStore               string
	keptByJava              []storedMessage
	restoreEast             func()
	direct                  stream    // the present deployment of the application that uses no load balancer
	directInput             io.Writer // its standard input
}

// TestLife takes one cluster through every step of the manual, with users and TLS, while Apache's Java clients of
// both protocols and an HTTP client work. It prints what each step has cost each client.
func TestLife(t *testing.T) {
	if !*runLife {
		t.Skip("needs -life")
	}
	if os.Getenv(inNamespace) == "" {
		serverClassPath(t, java540) // there is no network inside
		fleetClassPaths(t)
		runInNamespaces(t, nil, append(os.Args[1:], "-test.run", "^TestLife$")...)
		return
	}
	l := &life{twoSites: newTwoSites(t)}
	l.startWithJava()
	for _, step := range []struct {
		sitePhase
		run func()
	}{
		// Consumers get duplicates when their queues change, and from the import.
		{sitePhase{name: "start beside Java, spread", mayDuplicate: true}, l.joinJava},
		{sitePhase{name: "drain Java", mayDuplicate: true}, l.drainJava},
		{sitePhase{name: "leave Java's name servers", mayDuplicate: true}, l.leaveJava},
		{sitePhase{name: "reboot the master", mayDuplicate: true}, l.rebootMaster},
		{sitePhase{name: "replace a machine", mayDuplicate: true}, l.replace},
		{sitePhase{name: "add a second group", mayDuplicate: true}, l.addSecondGroup},
		{sitePhase{name: "add a standby and a witness", mayDuplicate: true}, l.addStandby},
		{sitePhase{name: "give the clients both sites", mayDuplicate: true}, l.addNameServersOfWest},
		{sitePhase{name: "switch to west and back", mayDuplicate: true}, l.drill},
		{sitePhase{name: "disaster", mayDuplicate: true, mayDiverge: true, mayFail: true}, l.disaster},
		{sitePhase{name: "the way back", mayDuplicate: true}, l.goBack},
	} {
		l.load.begin(step.sitePhase)
		step.run()
		l.load.flow(30)
	}
	l.load.streams = slices.Insert(l.load.streams, 0, streamOfJavaDays, streamOfOneSite)
	l.load.conclude(l.kept)
	l.compareStores()
}

// startWithJava starts Java's servers with a certificate of the CA, and an application that uses them.
// They have no access control, and so ignore the user that the application already has.
func (l *life) startWithJava() {
	l.follow("deploy/production.md#Create a CA and the passwords", 1)
	l.run(`openssl req -x509 -CA ca.pem -CAkey ca.key -newkey rsa:2048 -nodes -days 365 -subj /CN=java -addext basicConstraints=critical,CA:FALSE \
			-addext subjectAltName=DNS:java.example.com,IP:%s -keyout java.key -out java.pem
		openssl rand -hex 16 >shop.password
		GANTRY_SECRET_KEY_FILE=root.password gantry context add java --access-key root --tls-ca ca.pem --namesrv java.example.com:9876`, eastDeskIP)
	l.javaStore = filepath.Join(l.t.TempDir(), "store")
	set := brokerConfig{namesrv: []string{eastDeskIP + ":9876"}, dir: l.javaStore}.java(eastDeskIP + ":10911")
	maps.DeleteFunc(set, func(name, _ string) bool { return settings[name] != "" && !strings.HasPrefix(name, "mappedFile") }) // Gantry has the defaults too
	maps.Copy(set, map[string]string{
		"bindAddress": eastDeskIP, "brokerIP1": eastDeskIP, "brokerIP2": eastDeskIP, "registerNameServerPeriod": "10000",
		"osPageCacheBusyTimeOutMills": "60000", // a busy machine is no reason to reject sends
		"mappedFileSizeTimerLog":      "1048576", "maxHashSlotNum": "5000", "maxIndexNum": "50000",
	})
	l.javaNamesrv = l.startJava("namesrv", "NamesrvStartup", map[string]string{"listenPort": "9876", "bindAddress": eastDeskIP})
	l.javaBroker = l.startJava("broker", "BrokerStartup", set)
	for _, s := range append([]stream{streamOfJavaDays, streamOfOneSite, streamDirect}, streamsBalanced...) {
		await(l.t, time.Minute, "Java's broker to take the topic "+s.name, func() (bool, error) {
			_, err := l.try("gantry topic create %s --queues 4 --context java; gantry group create %[1]s --context java", s.name)
			return err == nil, err
		})
	}
	l.load = l.newLoad()
	l.deploy(streamOfJavaDays, "java.example.com:9876")
}

// deploy starts the application that uses no load balancer, and stops its last deployment. All its name servers
// must exist: Java's client spends a whole poll on each that does not, and then misses a switchover.
func (l *life) deploy(s stream, namesrv string) {
	l.startRemoting(s, namesrv)
	input := l.load.inputs[len(l.load.inputs)-1]
	l.load.watch(s)
	if old := l.direct.name; old != "" {
		l.load.active[old] = span{l.load.active[old].from, time.Now()}
		fmt.Fprintln(l.directInput, "stop")
		l.load.streams = slices.DeleteFunc(l.load.streams, func(s stream) bool { return s.name == old })
	}
	l.direct, l.directInput = s, input
}

func (l *life) startJava(role, class string, set map[string]string) *server {
	dir := l.t.TempDir()
	conf := writeProperties(l.t, filepath.Join(dir, role+".conf"), set)
	s := &server{
		kind: java540, name: "Java's " + role, log: filepath.Join(l.t.ArtifactDir(), "java-"+role+".log"), isReady: bootSuccess,
		argv: java(l.t, java540, dir, "org.apache.rocketmq."+role+"."+class, "-c", conf),
		env:  []string{fmt.Sprintf("JAVA_TOOL_OPTIONS=-Dtls.test.mode.enable=false -Dtls.server.certPath=%s/java.pem -Dtls.server.keyPath=%[1]s/java.key", l.desk)},
	}
	s.made(l.t).start(l.t)
	return s
}

func (l *life) startRemoting(s stream, namesrv string) {
	classPath, _ := fleetClassPaths(l.t)
	l.load.startRemoting(s.name, classPath, namesrv)
}

// joinJava follows the production checklist with the flags of a migration. The applications that need Gantry's
// ports start then, and use both brokers through them.
func (l *life) joinJava() {
	l.groups = map[string][]string{movedTo: l.groups[defaultBroker]}
	l.adapt = strings.NewReplacer(defaultBroker, movedTo, "openssl rand -hex 16 >shop.password\n", "")
	l.operate("sed -i 's|--advertise @|" + besideJava + "&|' gantry.env")
	l.found()
	l.operate("gantry cluster spread " + movedTo + " --context java")

	// The load balancer knows all machines from the start, so that no step has to restart it.
	l.run(`sed -i '/server mq3/{p;s/mq3/mq4/g}' haproxy.cfg`)
	l.launch("haproxy", "-f", "haproxy.cfg")
	_, grpc := fleetClassPaths(l.t)
	l.startRemoting(streamsBalanced[0], l.printedAddress(standbyPage, rowRelay))
	l.load.startClass("grpc", grpc, "interop.Steady", append(slices.Clip(l.load.env), "INTEROP_UNORDERED=1"), l.printedAddress(standbyPage, "gRPC"))
	l.load.startHTTP(l.printedAddress(standbyPage, "HTTP") + "/topics/http")
	l.load.watch(streamsBalanced...)
}

func (l *life) drainJava() {
	l.operate("gantry cluster drain " + defaultBroker + " --wait 5m --context java")
	l.check(l.javaBroker.p.stop())
	l.keptByJava = l.exported("gantry store export %q", l.javaStore)
}

// leaveJava first deploys the application that has Java's name server again, with machines as its name servers.
func (l *life) leaveJava() {
	l.deploy(streamOfOneSite, withPort([]string{mq(1), mq(2)}, ":9876"))
	l.operate("sed -i 's|"+besideJava+"||' gantry.env", l.adapt.Replace("sh install.sh broker-a mq{1,2,3}.example.com\nsh restart.sh mq{1,2,3}.example.com"))
	l.check(l.javaNamesrv.p.stop())
}

func (l *life) addNameServersOfWest() {
	l.deploy(streamDirect, l.printedAddress(standbyPage, rowDirect))
}

func (l *life) rebootMaster() {
	master, _ := l.masterIn("east", movedTo)
	l.operate(strings.ReplaceAll(l.printed("deploy/cluster.md#Restart or reboot a machine", 1)[0], mq(1), master))
	l.awaitWhole()
}

func (l *life) replace() {
	l.operate(l.printed("deploy/cluster.md#Replace a machine", 1)...)
	l.serving[2], l.groups[movedTo][2] = mq(4), mq(4)
	l.operate("GANTRY_SECRET_KEY_FILE=root.password gantry context add prod --force --use --access-key root --tls-ca ca.pem --namesrv '" + withPort(l.serving, ":9876") + "'")
	l.awaitWhole()
}

// addSecondGroup also tells the later steps about the group, which gets only two machines in west.
func (l *life) addSecondGroup() {
	l.operate(l.printed("deploy/cluster.md#Add a replica group", 2)...)
	l.groups[secondGroup] = []string{mq(5), mq(6), mq(7), westHost(4), westHost(5)}
	master, _ := l.masterIn("east", secondGroup)
	for _, s := range l.load.streams {
		await(l.t, flowLimit, "messages of "+s.name+" at the second group", func() (bool, error) {
			time.Sleep(time.Second) // each look starts a process
			return len(l.exportedSoFar(master, s.name)) > 0, nil
		})
	}
	l.adapt = strings.NewReplacer(
		"broker-a mq{1,2,3}.example.com", movedTo+" mq{1,2,4}.example.com\nsh install.sh broker-b mq{5,6,7}.example.com",
		"broker-a west{1,2,3}.example.com", movedTo+" west{1,2,3}.example.com\nPLACE='--site west' sh install.sh broker-b west{4,5}.example.com",
		"mq{1,2,3}", "mq{1,2,4,5,6,7}", defaultBroker, movedTo)
}

func (l *life) drill() {
	for _, script := range l.printed(drillSection, 2) {
		l.operate(script)
		time.Sleep(routeInterval)
	}
}

// disaster cuts the link first, so that each stream has messages that the standby has not copied.
func (l *life) disaster() {
	time.Sleep(time.Second) // what is on the link when it is cut belongs to this step
	repairLink := l.wan.cutLink("east", "west")
	time.Sleep(3 * time.Second)
	l.restoreEast = l.loseEast()
	lost := time.Now()
	repairLink()
	time.Sleep(15 * time.Second) // the operator is quick
	l.operate(l.printed(disasterSection, 1)...)
	l.t.Logf("west is promoted %.1f s after the loss", time.Since(lost).Seconds())
	l.load.flow(30)
}

func (l *life) goBack() {
	l.restoreEast()
	l.awaitStandby("west")
	l.operate(l.printed(wayBackSection, 2)...)
	time.Sleep(routeInterval)
}

// kept returns the messages that Java's broker had at its end, and those that the masters have now.
func (l *life) kept() []storedMessage {
	all := slices.Clone(l.keptByJava)
	for group := range l.groups {
		master, _ := l.masterIn("east", group)
		all = append(all, l.exported("%s", exportAt(master))...)
	}
	return all
}
