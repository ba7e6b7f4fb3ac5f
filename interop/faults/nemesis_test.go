//go:build interop && linux

package faults

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/gantrymq/gantry/remoting"
)

// A nemesis causes the faults of one cluster.
type nemesis struct {
	*load
	random *rand.Rand
	counts map[string]int
	diary  []string // printed when the test fails

	recoveries []time.Duration // from the end of the faults until all brokers are in sync
}

// outages destroy no data, so any number of them may overlap.
var outages = []struct {
	name  string
	begin func(n *nemesis, h *host) (undo func())
}{
	{"killed", func(_ *nemesis, h *host) func() { h.kill(); return h.start }},
	{"terminated", func(_ *nemesis, h *host) func() {
		_ = h.end(syscall.SIGTERM) // a server that is still starting reports the interruption
		return h.start
	}},
	{"stopped", func(_ *nemesis, h *host) func() { return freeze(h) }},
	{"isolated", func(n *nemesis, h *host) func() {
		return h.filter("ip saddr "+ipSet(n.hosts())+" drop", "ip daddr "+ipSet(n.hosts())+" drop")
	}},
	{"partitioned", (*nemesis).partition},
	{"slowed", (*nemesis).slow},
	{"disk full", func(n *nemesis, h *host) func() {
		n.awaitStart(h) // a server may refuse to start on a full disk
		return h.fillDisk()
	}},
}

func pick[T any](n *nemesis, from ...T) T { return from[n.random.IntN(len(from))] }

func (n *nemesis) pause(most time.Duration) { time.Sleep(time.Duration(n.random.Int64N(int64(most)))) }

func (n *nemesis) note(what ...any) {
	n.diary = append(n.diary, time.Now().Format(clock)+" "+fmt.Sprintln(what...))
}

func (n *nemesis) count(fault string, h *host) {
	n.counts[fault]++
	n.note(h.name, fault)
}

func (n *nemesis) awaitStart(h *host) {
	must(n.t, poll(patience, func() error {
		_, err := n.client.Invoke(n.t.Context(), h.addr, remoting.NewRequest(remoting.ReqGetBrokerHAStatus, nil))
		return err
	}))
}

func freeze(h *host) (undo func()) {
	h.signal(syscall.SIGSTOP)
	return func() { h.signal(syscall.SIGCONT) }
}

func ipSet(hosts []*host) string {
	var ips []string
	for _, h := range hosts {
		ips = append(ips, h.ip)
	}
	return "{ " + strings.Join(ips, ", ") + " }"
}

// partition separates a host from some others: in one direction, in both, or with resets.
func (n *nemesis) partition(h *host) (undo func()) {
	others := ipSet(pick(n, n.brokers, slices.Concat(n.brokers, n.controllers), slices.Concat(n.names, n.controllers), []*host{pick(n, n.hosts()...)}))
	in, out := "ip saddr "+others, "ip daddr "+others+" drop"
	rules := pick(n, [][2]string{{in + " drop", out}, {in + " drop", ""}, {"", out}, {in + " meta l4proto tcp reject with tcp reset", ""}}...)
	n.note(rules)
	return h.filter(rules[0], rules[1])
}

// slow makes the link of a host lossy, or so narrow that packets queue for up to a second.
func (n *nemesis) slow(h *host) (undo func()) {
	if pick(n, true, false) {
		return h.filter("numgen random mod 100 < 25 drop", "")
	}
	h.run("", strings.Fields("tc qdisc add dev eth0 root tbf rate 64kbit burst 4k latency 1s")...)
	return func() { h.run("", strings.Fields("tc qdisc delete dev eth0 root")...) }
}

// victims returns all hosts in a random order that favours master and leader.
func (n *nemesis) victims() (order []*host) {
	leader, info, _ := n.view()
	master := n.brokerAt(info.MasterAddress)
	lots := slices.Concat(n.hosts(), n.brokers, []*host{master, master, master, leader, leader})
	for _, i := range n.random.Perm(len(lots)) {
		if h := lots[i]; h != nil && !slices.Contains(order, h) {
			order = append(order, h)
		}
	}
	return order
}

// episode causes some faults and ends them.
func (n *nemesis) episode() {
	switch n.random.IntN(14) {
	case 0, 1:
		n.cutPower(pick(n, n.awaitHealth(), pick(n, n.brokers...)))
	case 2:
		n.loseDisk(pick(n, n.awaitHealth(), pick(n, slices.Concat(n.brokers, n.controllers)...)))
	case 3:
		n.killAll()
	case 4:
		n.overlapOutages(pick(n, 4*time.Second, 30*time.Second)) // longer than every time-out
	case 5, 6:
		n.elect(pick(n, n.slavesOf(n.awaitHealth())...))
	default:
		n.overlapOutages(4 * time.Second)
		if pick(n, true, false) {
			return // the next faults hit a cluster that is still recovering
		}
	}
	begin := time.Now()
	master := n.awaitHealth()
	n.recoveries = append(n.recoveries, time.Since(begin).Round(time.Millisecond))
	n.note("healthy under", master.name, "after", time.Since(begin).Seconds())
	n.pause(2 * time.Second)
}

func (n *nemesis) overlapOutages(longest time.Duration) {
	var undos []func()
	victims := n.victims()[:1+n.random.IntN(4)]
	for _, h := range victims {
		outage := pick(n, outages...)
		n.count(outage.name, h)
		undos = append(undos, outage.begin(n, h))
		n.pause(pick(n, 50*time.Millisecond, time.Second))
	}
	n.pause(longest)
	for _, i := range n.random.Perm(len(undos)) {
		undos[i]()
		n.note(victims[i].name, "is back")
		n.pause(500 * time.Millisecond)
	}
}

func (n *nemesis) killAll() {
	victims := n.victims()
	for _, h := range victims {
		h.kill()
	}
	n.count("all killed", victims[0])
	for _, i := range n.random.Perm(len(victims)) {
		victims[i].start()
		n.pause(300 * time.Millisecond)
	}
}

// elect is an operator's planned switch. The controllers refuse it while the broker is catching
// up after a crash, or if it has just left the in-sync set.
func (n *nemesis) elect(h *host) {
	leader, info, err := n.view()
	i := slices.IndexFunc(info.InSync, func(r remoting.ReplicaIdentity) bool { return r.BrokerAddress == h.addr })
	if err != nil || i < 0 {
		return
	}
	group := remoting.ReplicaGroup{ClusterName: clusterName, BrokerName: brokerName}
	req := remoting.ElectMasterRequest{ReplicaGroup: group, BrokerID: info.InSync[i].BrokerID, DesignateElect: true}
	err = poll(2*time.Second, func() error { return ask(n.client, leader.addr, remoting.ReqElectMaster, &req, "", nil) })
	if err != nil {
		n.note(h.name, "may not be elected:", err)
		return
	}
	n.count("elected", h)
}

// cutPower restarts a broker of a healthy cluster without its last writes. Half of the
// time the controllers are stopped meanwhile, so that a master is back before it is missed.
func (n *nemesis) cutPower(h *host) {
	if pick(n, true, false) {
		for _, c := range n.controllers {
			defer freeze(c)()
		}
	}
	h.kill()
	if most := 1 + n.random.IntN(32<<10); !n.mode.syncFlush && h.cutLog(most) > 0 {
		n.count("last writes cut off", h)
	} else {
		n.count("killed", h)
	}
	h.start()
	n.pause(time.Second)
}

// loseDisk restarts a server of a healthy cluster with an empty disk, unless it has the
// only copy of something.
func (n *nemesis) loseDisk(h *host) {
	h.kill()
	defer h.start()
	replaced := func() error {
		_, info, err := n.view()
		if slices.ContainsFunc(info.InSync, func(r remoting.ReplicaIdentity) bool { return r.BrokerAddress == h.addr }) {
			return errors.New("still in the set")
		}
		return err
	}
	if !n.classic() && poll(5*time.Second, replaced) != nil {
		n.count("killed", h)
		return
	}
	n.count("disk lost", h)
	must(n.t, os.RemoveAll(h.data()))
}
