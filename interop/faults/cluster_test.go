//go:build interop && linux

package faults

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/remoting"
)

const (
	clusterName = "DefaultCluster"
	brokerName  = "broker-a"
	topic       = "Faults"
	queues      = 3
)

// A mode is a way to keep two copies of each message.
type mode struct {
	name                 string
	brokers, controllers int
	syncFlush            bool
}

var modes = []mode{
	{"three-brokers", 3, 3, false},
	{"two-brokers", 2, 1, false},
	{"three-brokers-sync-flush", 3, 3, true},
	{"sync-master-and-slave", 2, 0, false},
}

// smallFiles makes logs roll often, and keeps messages when a disk is full.
const smallFiles = `mappedFileSizeCommitLog=262144 mappedFileSizeConsumeQueue=20000 maxMessageSize=65536
	maxHashSlotNum=1000 maxIndexNum=4000 cleanFileForciblyEnable=false slaveReadEnable=true
	deleteFileBatchMax=1000`

// A cluster is one group of brokers with its controllers and two name servers, on a
// bridge of its own. The test's clients reach every host.
type cluster struct {
	t                           *testing.T
	mode                        mode
	brokers, controllers, names []*host
	client                      *remoting.Client

	expired [queues][]string // the ids that retention has deleted at some broker, by offset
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
	c := &cluster{t: t, mode: m, client: newClient(t)}
	c.brokers, c.controllers, c.names = hosts(m.brokers, "broker", "10911"), hosts(m.controllers, "controller", "9878"), hosts(2, "namesrv", "9876")
	c.configure(settings)
	for _, h := range c.hosts() {
		h.start()
	}
	for _, name := range []string{topic, timers.topic, delayed.topic, popped.topic, transacted.topic, idle.topic, ballast} {
		must(t, poll(patience, func() error { return c.createTopic(name) }))
	}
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
	}
	settings += fmt.Sprint(" deleteWhen=", (time.Now().Hour()+12)%24) // files expire only on request
	if c.mode.syncFlush {
		settings += " flushDiskType=SYNC_FLUSH"
	}
	for i, h := range c.brokers {
		role := "enableControllerMode=true minInSyncReplicas=2 controllerAddr=" + addresses(c.controllers)
		if c.classic() {
			role = []string{"brokerRole=SYNC_MASTER", "brokerRole=SLAVE brokerId=1"}[i]
		}
		h.args = append(h.args, "--namesrv", addresses(c.names))
		for s := range strings.FieldsSeq(smallFiles + " " + quickChecks + " " + role + " " + settings + " " + *extra) {
			h.args = append(h.args, "--set", s)
		}
	}
}

func (c *cluster) classic() bool { return len(c.controllers) == 0 }

func newClient(t *testing.T) *remoting.Client {
	client := remoting.NewClient(remoting.ClientOptions{})
	t.Cleanup(func() { client.Close() })
	return client
}

// requestTimeout is that of Java's client.
const requestTimeout = 3 * time.Second

// ask sends a request and decodes the answer into result: a header, a body or nil.
func ask(client *remoting.Client, addr string, code int32, h remoting.Header, body string, result any) error {
	return askWithin(requestTimeout, client, addr, code, h, body, result)
}

func askWithin(timeout time.Duration, client *remoting.Client, addr string, code int32, h remoting.Header, body string, result any) error {
	if addr == "" {
		return errors.New("the route has no master")
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	req := remoting.NewRequest(code, h)
	req.Body = []byte(body)
	resp, err := call.Via(client).Call(ctx, addr, req, nil)
	if err != nil {
		return err
	}
	switch result := result.(type) {
	case remoting.Header:
		return remoting.DecodeHeader(resp.Ext, result)
	case remoting.Body:
		return remoting.DecodeBody(resp.Body, result)
	}
	return nil
}

func updateTopic(client *remoting.Client, addr, name string, queues int32, attributes string) error {
	return ask(client, addr, remoting.ReqUpdateAndCreateTopic, &remoting.CreateTopicRequest{
		Topic: name, DefaultTopic: "TBW102", ReadQueueNums: queues, WriteQueueNums: queues, Perm: 6, TopicFilterType: "SINGLE_TAG", Attributes: attributes,
	}, "", nil)
}

// createTopic returns nil once every broker has the topic.
func (c *cluster) createTopic(name string) error {
	master, err := c.inSync()
	if err != nil {
		return err
	}
	err = updateTopic(c.client, master.addr, name, queues, "")
	for _, b := range c.brokers {
		err = errors.Join(err, ask(c.client, b.addr, remoting.ReqGetTopicConfig, &remoting.GetTopicConfigRequest{Topic: name}, "", nil))
	}
	return err
}

// view returns the leading controller and what it says of the brokers.
func (c *cluster) view() (*host, remoting.ReplicasInfo, error) {
	errs := []error{errors.New("no controller leads")}
	for _, h := range c.controllers {
		var data remoting.SyncStateData
		err := ask(c.client, h.addr, remoting.ReqGetSyncStateData, nil, `["`+brokerName+`"]`, &data)
		if err == nil {
			return h, data.Groups[brokerName], nil
		}
		errs = append(errs, err)
	}
	return nil, remoting.ReplicasInfo{}, errors.Join(errs...)
}

// brokerAt returns the broker with an address, or else the first.
func (c *cluster) brokerAt(addr string) *host {
	return c.brokers[max(0, slices.IndexFunc(c.brokers, func(h *host) bool { return h.addr == addr }))]
}

// inSync returns the master if all brokers follow it, all controllers have a leader and
// the routes are right.
func (c *cluster) inSync() (*host, error) {
	_, info, err := c.view()
	if !c.classic() && (len(info.InSync) != len(c.brokers) || info.MasterBrokerID == 0) {
		return nil, errors.Join(fmt.Errorf("the controller has %+v", info), err)
	}
	for _, h := range c.controllers {
		var m remoting.ControllerMetadataResponse
		if err := ask(c.client, h.addr, remoting.ReqGetControllerMetadata, nil, "", &m); m.LeaderID == "" {
			return nil, errors.Join(fmt.Errorf("%s knows no leader", h.name), err)
		}
	}
	master := c.brokerAt(info.MasterAddress)
	var status remoting.HAStatus
	if err := ask(c.client, master.addr, remoting.ReqGetBrokerHAStatus, nil, "", &status); !status.Master || int(status.InSyncSlaveNums) < len(c.brokers)-1 {
		return nil, errors.Join(fmt.Errorf("%s has %+v", master.name, status), err)
	}
	return master, c.checkRoutes(master)
}

// checkRoutes returns nil if every name server has all brokers and the right master.
func (c *cluster) checkRoutes(master *host) error {
	for _, h := range c.names {
		var info remoting.ClusterInfo
		err := ask(c.client, h.addr, remoting.ReqGetBrokerClusterInfo, nil, "", &info)
		if addrs := info.BrokerAddrTable[brokerName].BrokerAddrs; len(addrs) != len(c.brokers) || addrs[0] != master.addr {
			return errors.Join(fmt.Errorf("the master is %s, but %s has %v", master.addr, h.name, addrs), err)
		}
	}
	return nil
}

// settled returns the queues if every broker serves the same ones and has the whole log.
func (c *cluster) settled() (final [queues][]string, err error) {
	master, err := c.inSync()
	if err != nil {
		return final, err
	}
	var status remoting.HAStatus
	err = ask(c.client, master.addr, remoting.ReqGetBrokerHAStatus, nil, "", &status)
	if err != nil || slices.ContainsFunc(status.Slaves, func(s remoting.HASlave) bool { return s.Diff != 0 }) {
		return final, errors.Join(fmt.Errorf("%s has %+v", master.name, status), err)
	}
	for i, b := range c.brokers {
		for q := range queues {
			ids, err := readQueue(c.client, b.addr, q, c.expired[q])
			if err != nil || i > 0 && !slices.Equal(ids, final[q]) {
				return final, errors.Join(fmt.Errorf("queue %d of %s differs: %d messages, the others %d", q, b.name, len(ids), len(final[q])), err)
			}
			final[q] = ids
		}
	}
	return final, nil
}

// compareStores stops the brokers, and checks that their stores are sound and equal.
func (c *cluster) compareStores() {
	for _, h := range c.controllers {
		h.kill() // no elections while the brokers stop
	}
	for i, b := range c.brokers {
		must(c.t, b.end(syscall.SIGTERM))
		run(c.t, "", os.Getenv(binaryEnv), "store", "verify", "--deep", b.data())
		if i > 0 {
			must(c.t, c.diff(c.brokers[0], b))
		}
	}
}

// diff compares two stores. A master may write records of its own until it stops, and after
// retention the logs and queues begin at different places. Then only the common part of the
// logs must be equal; store verify has compared the queues and the index of each with its log.
func (c *cluster) diff(a, b *host) error {
	out, err := exec.Command(os.Getenv(binaryEnv), "store", "diff", "--json", a.data(), b.data()).Output()
	if err == nil {
		return nil
	}
	err = fmt.Errorf("store diff of %s and %s: %w\n%s", a.name, b.name, err, out)
	var last struct {
		Type, Part                                    string
		Differ, MessagesOnlyFirst, MessagesOnlySecond int
	}
	for line := range bytes.Lines(out) {
		if json.Unmarshal(line, &last) != nil || last.Part == "log" && last.Differ > 0 {
			return err
		}
	}
	if last.Type != "summary" || last.MessagesOnlyFirst+last.MessagesOnlySecond == 0 && c.expired[0] == nil {
		return err
	}
	return nil
}
