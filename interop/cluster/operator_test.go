//go:build interop && linux

package cluster

import (
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

var (
	runOperator = flag.Bool("operator", false, "run the manual's steps for replica groups under load (Linux; needs bash and the git history)")
	stallLimit  = flag.Duration("operator.stall", 0, "the longest stall of a client in a planned switch; 0 only reports it")
)

// groupHosts has the machines of each group. The first are the page's.
var groupHosts = map[string][]int{"broker-a": {1, 2, 3}, "broker-b": {5, 6, 7}}

func everyStream(stream) bool { return true }

func (o *operator) hosts(numbers ...int) (hosts []string) {
	for _, n := range numbers {
		hosts = append(hosts, o.host(n))
	}
	return hosts
}

// inGroup returns the line with which an operator chooses a group, and the order of its brokers.
func inGroup(group string, brokers []string) string {
	return fmt.Sprintf("group=%s brokers='%s'", group, strings.Join(brokers, " "))
}

// setUp starts groups by the page. It returns options for clients that know all name servers, and
// the endpoints of the first group.
func (o *operator) setUp(version string, groups ...string) steadyOptions {
	o.t.Helper()
	steps := printedSteps(o.t, "deploy/custom-clusters.md#Set up a group", 3)
	o.run(steps[0], steps[1])
	for _, group := range groups {
		o.run(inGroup(group, o.hosts(groupHosts[group]...)), steps[2])
	}
	return steadyOptions{version: version, namesrv: o.hosts(1, 2, 3), endpoints: o.hosts(1, 2, 3), groups: groups}
}

// masterOf returns the machine of a group's master.
func (o *operator) masterOf(group string) string {
	o.t.Helper()
	return o.run("group="+group, `await eval 'state | sed -n "s/^#MasterAddr.\(.*\):10911/\1/p" | grep .'`)
}

// masterFirst returns the machines of a group, beginning with its master's.
func (o *operator) masterFirst(group string) []string {
	o.t.Helper()
	hosts := o.hosts(groupHosts[group]...)
	i := slices.Index(hosts, o.masterOf(group))
	return slices.Concat(hosts[i:], hosts[:i])
}

func (o *operator) elect(group, host string) {
	o.t.Helper()
	o.run("group="+group, "host="+host, `await in_sync $host
		gantry admin electMaster -a "$controllers" -c DefaultCluster -bn $group -b $(state | grep "'$host:.*alive=true" | ids)`)
}

// wantMembers checks that the controllers know exactly these brokers of the first group, all in sync.
func (o *operator) wantMembers(hosts ...string) {
	o.t.Helper()
	state := o.run(inGroup(defaultBroker, hosts), "for host in $brokers; do await in_sync $host; done", "state")
	if strings.Count(state, "ReplicaIdentity") != len(hosts) {
		o.t.Errorf("want the members %v, got\n%s", hosts, state)
	}
}

// Each member that the steps stop is the master at that time.
func TestOperatorChangesMembers(t *testing.T) {
	o := newOperator(t)
	clients := o.setUp("5.4.0", defaultBroker)
	clients.endpoints = o.hosts(2, 3)
	o.elect(defaultBroker, o.host(1))
	load := o.startLoad(clients)

	o.run(printedSteps(t, "deploy/custom-clusters.md#Add a replica", 1)...)
	o.wantMembers(o.hosts(1, 2, 3, 4)...)
	o.run(printedSteps(t, "deploy/custom-clusters.md#Retire a replica", 1)...)
	o.wantMembers(o.hosts(2, 3, 4)...)

	o.elect(defaultBroker, o.host(2))
	o.run(printedSteps(t, "deploy/custom-clusters.md#Replace a disk", 2)...)
	o.wantMembers(o.hosts(2, 3, 4)...)

	o.run(inGroup(defaultBroker, o.hosts(2, 3, 4)), strings.Join(printedSteps(t, "deploy/custom-clusters.md#Replace a controller", 2), ""))
	// The two new controllers alone know the group, and can elect the added broker.
	o.run("ssh 10.0.0.1 systemctl stop gantry@controller")
	o.wantMembers(o.hosts(2, 3, 4)...)
	o.elect(defaultBroker, o.host(4))
	load.finish(promise{once: true, errorFree: everyStream, alwaysSent: everyStream})
}

// The broker that was alone then loses its disk while it is the master, so the first messages
// survive only if the others have copied them.
func TestOperatorTurnsALoneBrokerIntoAGroup(t *testing.T) {
	o := newOperator(t)
	o.run("install_on 10.0.0.1", "ssh 10.0.0.1 "+printedSteps(t, "start/install.md#Run as a systemd service", 1)[0])
	load := o.startLoad(steadyOptions{version: "5.4.0", namesrv: o.hosts(1), endpoints: o.hosts(1), groups: []string{defaultBroker}})

	setUp, steps := printedSteps(t, "deploy/custom-clusters.md#Set up a group", 3), printedSteps(t, "deploy/custom-clusters.md#Turn a single broker into three", 2)
	o.run(setUp[0], steps[0], setUp[1], steps[1])
	o.wantMembers(o.hosts(1, 2, 3)...)
	o.run(`await eval 'gantry admin getBrokerConfig -b 10.0.0.1:10911 | grep "^minInSyncReplicas *= *2"'`)
	load.flow(30)

	o.killBroker(o.host(1))
	o.run(`await eval 'is_master 10.0.0.2 || is_master 10.0.0.3'`, strings.Replace(printedSteps(t, "deploy/custom-clusters.md#Replace a disk", 2)[1], "host=10.0.0.2", "host=10.0.0.1", 1))
	o.wantMembers(o.hosts(1, 2, 3)...)
	load.finish(promise{})
}

// withUsers makes the steps give each server users in place of --no-auth, and makes the commands and clients log in.
func (o *operator) withUsers() {
	o.check(os.WriteFile(filepath.Join(o.desk, "users.env"), []byte(`GANTRY_AUTHENTICATION_ENABLED=true
GANTRY_AUTHORIZATION_ENABLED=true
GANTRY_INIT_AUTHENTICATION_USER='{"username":"root","password":"of-root"}'
GANTRY_INNER_CLIENT_AUTHENTICATION_CREDENTIALS='{"accessKey":"servers","secretKey":"of-servers"}'
`), 0o600))
	o.habits = `open_ports() { ssh $1 "cat >/etc/default/gantry-$2" <users.env; }
		export GANTRY_ACCESS_KEY=root GANTRY_SECRET_KEY=of-root`
	o.clientEnv = []string{"RMQ_ACCESS_KEY=root", "RMQ_SECRET_KEY=of-root"}
}

// lastRelease is the commit of the last release.
const lastRelease = "93e358a9"

// The role moves between the releases in both directions, also by a crash, before the upgrade ends.
// The cluster has users, so the slaves of each release log in at the replication port of the other.
func TestOperatorUpgrades(t *testing.T) {
	o := newOperator(t)
	steps := printedSteps(t, "operate/upgrading.md#Upgrade a custom cluster", 4)
	o.withUsers()
	o.take(releasedBinary(t, lastRelease))
	load := o.startLoad(o.setUp("5.4.0", defaultBroker))
	brokers := o.masterFirst(defaultBroker)
	upgraded := brokers[1]

	o.take(gantryBinary(t))
	o.run(inGroup(defaultBroker, []string{upgraded}), steps[0], steps[2])
	load.electEachMember() // which ends at the upgraded member
	o.killBroker(upgraded)
	load.flow(30)
	o.run("ssh " + upgraded + " systemctl start gantry@broker")
	o.wantMembers(brokers...)

	o.run(inGroup(defaultBroker, brokers), strings.Join(steps, ""))
	o.wantMembers(brokers...)
	o.wantInstalledProgramsRunning()
	load.flow(10)
	o.wantLoginDemanded(o.masterOf(defaultBroker))
	load.finish(promise{})
}

// wantLoginDemanded connects to the replication port of a master as an empty slave that has no login.
func (o *operator) wantLoginDemanded(master string) {
	o.t.Helper()
	conn, err := net.Dial("tcp", master+":10912")
	o.check(err)
	defer conn.Close()
	o.check(conn.SetDeadline(time.Now().Add(10 * time.Second)))
	const handshake = "\x00\x00\x00\x01" + "\x00\x00\x00\x01" + "\x00\x00\x00\x00\x00\x00\x00\x09" // of the learner 9
	_, err = io.WriteString(conn, handshake)
	o.check(err)
	if n, err := conn.Read(make([]byte, 1)); n > 0 || os.IsTimeout(err) {
		o.t.Errorf("the master responds to a slave without a login: %d bytes, %v", n, err)
	}
}

func (o *operator) wantInstalledProgramsRunning() {
	o.t.Helper()
	for s, p := range o.running {
		if exe, err := os.Readlink(fmt.Sprintf("/proc/%d/exe", p.cmd.Process.Pid)); err != nil || strings.HasSuffix(exe, "(deleted)") {
			o.t.Errorf("%v runs %q: %v", s, exe, err)
		}
	}
}

// A planned switch must neither stop Java producers until their next route, nor repeat messages.
func TestOperatorSwitches(t *testing.T) {
	t.Parallel()
	one, two := []string{"broker-a"}, []string{"broker-a", "broker-b"}
	for _, c := range []struct {
		name, version string
		groups        []string
		do            func(*steadyLoad)
		alwaysSent    func(stream) bool
	}{
		{"electMaster, one group", "5.4.0", one, (*steadyLoad).electEachMember, everyStream},
		{"electMaster, two groups", "4.9.8", two, (*steadyLoad).electEachMember, everyStream},
		{"restart as printed", "5.4.0", one, func(l *steadyLoad) { l.restartAll("stepDown") }, everyStream},
		{"SIGTERM, one group", "4.9.8", one, (*steadyLoad).restartAllAtOnce, nil},
		{"SIGTERM, two groups", "5.4.0", two, (*steadyLoad).restartAllAtOnce, func(s stream) bool { return !s.ordered }},
	} {
		t.Run(c.name, func(t *testing.T) {
			o := newOperator(t)
			load := o.startLoad(o.setUp(c.version, c.groups...))
			c.do(load)
			load.finish(promise{once: true, errorFree: everyStream, alwaysSent: c.alwaysSent})
		})
	}
}

// electEachMember moves the role through each group and one step further, faster than
// remoting clients follow.
func (l *steadyLoad) electEachMember() {
	for _, group := range l.groups {
		hosts := l.masterFirst(group)
		for _, i := range []int{1, 2, 0, 1} {
			l.elect(group, hosts[i])
			l.flow(10)
		}
	}
}

// restartAll restarts controllers and brokers, masters first. verb takes the place of the page's stepDown.
func (l *steadyLoad) restartAll(verb string) {
	steps := printedSteps(l.t, "operate/upgrading.md#Upgrade a custom cluster", 4)
	l.run(steps[1])
	for _, group := range l.groups {
		l.run(inGroup(group, l.masterFirst(group)), strings.Replace(steps[2], "stepDown", verb, 1))
	}
}

// restartAllAtOnce leaves the switchover to SIGTERM, as a supervisor does that knows no roles.
func (l *steadyLoad) restartAllAtOnce() {
	l.lingers = true
	l.restartAll("canStop")
	l.lingers = false
}

// A gRPC client's calls must succeed after the death of the master. Its endpoint is a broker that
// survives.
func TestOperatorLosesTheMaster(t *testing.T) {
	t.Parallel()
	for _, n := range []int{1, 2} {
		t.Run(fmt.Sprint("endpoint at slave ", n), func(t *testing.T) {
			o := newOperator(t)
			clients := o.setUp("", defaultBroker)
			hosts := o.masterFirst(defaultBroker)
			clients.endpoints = hosts[n : n+1]
			load := o.startLoad(clients)

			o.killBroker(hosts[0])
			load.flow(30)
			o.run("ssh " + hosts[0] + " systemctl start gantry@broker")
			o.wantMembers(hosts...)
			load.finish(promise{errorFree: everyStream})
		})
	}
}
