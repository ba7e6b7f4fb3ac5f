//go:build interop && linux

package faults

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/gantrymq/gantry/remoting"
)

const (
	clusterName = "DefaultCluster"
	brokerName  = "broker-a"
	topic       = "Faults"
	queues      = 3
	logFileSize = 262144 // as in smallFiles
)

// A mode is a way to keep two copies of each message.
type mode struct {
	name                 string
	brokers, controllers int
	syncFlush            bool
	guarded              bool // the brokers have access control
	archived             bool // the topics outlive the log
}

var modes = []mode{
	{name: "three-brokers", brokers: 3, controllers: 3},
	{name: "two-brokers", brokers: 2, controllers: 1},
	{name: "three-brokers-sync-flush", brokers: 3, controllers: 3, syncFlush: true},
	{name: "sync-master-and-slave", brokers: 2},
}

// modeOf gives eight seeds in a row each mode with and without access control. Two of
// three seeds have an archive.
func modeOf(seed uint64) mode {
	n := uint64(len(modes))
	m := modes[seed%n]
	if m.guarded = (seed+seed/n)%2 == 0; m.guarded {
		m.name += ",users"
	}
	if m.archived = seed%3 > 0; m.archived {
		m.name += ",archive"
	}
	return m
}

// smallFiles makes logs roll often.
const smallFiles = `mappedFileSizeCommitLog=262144 mappedFileSizeConsumeQueue=20000 maxMessageSize=65536
	maxHashSlotNum=1000 maxIndexNum=4000 slaveReadEnable=true`

// A cluster is one group of brokers with its controllers and two name servers, on a
// bridge of its own. The test's clients reach every host.
type cluster struct {
	t                            *testing.T
	mode                         mode
	machines, controllers, names []*host          // machines are the hosts for brokers; under controllers one is spare
	client                       *remoting.Client // the administrator's
	backup                       string           // the directory of the continuous back-up, which no fault touches
	nameServerTurn               atomic.Int32

	brokers []*host // the present members; only the nemesis uses them
}

var networks atomic.Int32

func startCluster(t *testing.T, m mode, settings string) *cluster {
	n := networks.Add(1)
	bridge, subnet, last := fmt.Sprint("br", n), fmt.Sprintf("10.%d.%d.", n/256, n%256), 1
	// A bridge without an address of its own changes it as ports are added.
	run(t, fmt.Sprintf("link add %s address 02:00:00:00:00:01 type bridge\naddr add %s1/24 dev %[1]s\nlink set %[1]s up\n", bridge, subnet), "ip", "-batch", "-")
	t.Cleanup(func() { run(t, "", "ip", "link", "delete", bridge) })
	hosts := func(count int, kind, port string) (all []*host) {
		for i := range count {
			last++
			h := newHost(t, bridge, fmt.Sprintf("%.6s%d-%d", kind, n, i), fmt.Sprint(subnet, last), port)
			h.args, all = []string{kind}, append(all, h)
		}
		return all
	}
	c := &cluster{t: t, mode: m, backup: t.TempDir()}
	c.machines, c.controllers, c.names = hosts(m.brokers+min(m.controllers, 1), "broker", "10911"), hosts(m.controllers, "controller", "9878"), hosts(2, "namesrv", "9876")
	c.brokers, c.client = slices.Clone(c.machines[:m.brokers]), c.newClient(root, nil)
	c.configure(settings)
	for _, h := range c.hosts() {
		h.start()
	}
	must(t, poll(patience, c.prepare))
	return c
}

func (c *cluster) hosts() []*host { return slices.Concat(c.names, c.controllers, c.brokers) }

func (c *cluster) slavesOf(master *host) []*host {
	return slices.DeleteFunc(slices.Clone(c.brokers), func(h *host) bool { return h == master })
}

func addresses(hosts []*host) string {
	var all []string
	for _, h := range hosts {
		all = append(all, h.addr)
	}
	return strings.Join(all, ";")
}

func (c *cluster) configure(settings string) {
	peers := ""
	for i, h := range c.controllers {
		peers += fmt.Sprintf("n%d-%s;", i, h.addr)
	}
	for i, h := range c.controllers {
		h.args = append(h.args, "--peers", peers, "--id", fmt.Sprint("n", i))
		if c.mode.guarded {
			h.args = append(h.args, "--set", serverCredentials)
		}
	}
	settings = strings.Join([]string{smallFiles, quickChecks, expiryOnRequest(), c.archiveSettings(), "backupIntervalMillis=250 backupLocation=" + c.backup, settings}, " ")
	if c.mode.guarded {
		settings += " " + accessControl
	}
	if c.mode.syncFlush {
		settings += " flushDiskType=SYNC_FLUSH"
	}
	for i, h := range c.machines {
		role := "enableControllerMode=true minInSyncReplicas=2 controllerAddr=" + addresses(c.controllers)
		if c.classic() {
			role = []string{"brokerRole=SYNC_MASTER", "brokerRole=SLAVE brokerId=1"}[i]
		}
		h.args = append(h.args, "--namesrv", addresses(c.names))
		for s := range strings.FieldsSeq(settings + " " + role + " " + *extra) {
			h.args = append(h.args, "--set", s)
		}
	}
}

func (c *cluster) classic() bool { return len(c.controllers) == 0 }

// prepare creates the topics, groups and users of the load. It returns nil once every broker
// has the topics.
func (c *cluster) prepare() error {
	master, err := c.inSync()
	if err != nil {
		return err
	}
	names := []string{topic, ballast, keyed.topic}
	for _, r := range slices.Concat(anyOrder, inOrder) {
		names = append(names, r.topic)
	}
	var errs []error
	for _, name := range names {
		if ask(c.client, master.addr, remoting.ReqGetTopicConfig, &remoting.GetTopicConfigRequest{Topic: name}, "", nil) != nil { // an earlier attempt may have made it
			errs = append(errs, updateTopic(c.client, master.addr, name, queues, c.attributesOf(name)))
		}
	}
	errs = append(errs, c.createWorker(master.addr), c.createOrderedGroup(master.addr, orderedPops), c.createOrderedGroup(master.addr, fifo))
	for _, b := range c.brokers {
		for _, name := range names {
			errs = append(errs, ask(c.client, b.addr, remoting.ReqGetTopicConfig, &remoting.GetTopicConfigRequest{Topic: name}, "", nil))
		}
	}
	return errors.Join(errs...)
}
