package sim

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"regexp"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/remoting"
)

// This file has the shape of "gantry serve --cluster". Its three hosts are the name servers, the
// controllers and the brokers, so each fault of the other shapes hits all three servers of a machine.

// founding promises that three machines found their cluster once, as long as one of them keeps its disk.
const founding model.Promise = "founding"

// ofBrokersAlone are the steps that add or remove a broker by itself, or would copy or restore a controller's directory with the broker's.
const ofBrokersAlone = "members-change copy-beside copy-purges snapshot-put-back group-restored"

func (p *Plan) isOfMachines() bool { return p.Shape == ThreeMachines }

// drawMachines moves some plans with the recommended set-up to three machines.
func (p *Plan) drawMachines(r *rand.Rand) {
	if r.IntN(8) > 0 || !twoSlaves.isMet(p) || p.has(Learner) {
		return
	}
	p.Shape = ThreeMachines
	if r.IntN(2) == 0 && !p.has(Users) {
		p.Traits = append(p.Traits, Users)
		p.Settings = append(p.Settings, "namesrvAclEnable=true")
	}
	p.Steps = slices.DeleteFunc(p.Steps, func(s Step) bool { return !p.allows(faultNamed(s.Fault)) })
	for range 2 {
		wipe := Step{pick(r, "wiped", "wiped", "others-wiped"), pick(r, Master, Slave, Leader), r.Uint32N(1 << 16)}
		p.Steps = slices.Insert(p.Steps, r.IntN(len(p.Steps)), wipe)
	}
	if r.IntN(2) == 0 && forStandalone.isMet(p) {
		p.Traits = append(p.Traits, WasStandalone)
	}
	for range r.IntN(4) {
		name := pick(r, "machine-replaced", "dead-machine-replaced", "move-interrupted", "move-interrupted", "move-interrupted")
		p.Steps = slices.Insert(p.Steps, r.IntN(len(p.Steps)), Step{name, pick(r, Master, Slave, Leader), r.Uint32N(1 << 16)})
	}
}

// newMachines creates the three founders, and a spare machine if the plan needs one. They get the
// settings of --cluster that brokerSettings lacks.
func (c *cluster) newMachines() {
	const founders = 3
	count := founders
	if c.plan.replacesMachines() {
		count++
	}
	hosts := c.newHosts(count, Broker, "machine-", brokerPort)
	for i, h := range hosts {
		h.set("brokerIP2=" + h.ip)
		if i < founders {
			h.set(fmt.Sprint("brokerElectionPriority=", i+1))
		}
		h.Ready = func() { h.isReady = true }
		h.Saved = func() { base.Signal(c.stepped) }
	}
	c.names, c.controllers, c.joiners, c.leaders = hosts[:founders], hosts[:founders], hosts[founders:], newLeaders()
}

// found starts the machines in any order, under the faults that the plan's seed chooses. No message
// is confirmed yet, or else it is synced, so all of them may lose power.
func (n *nemesis) found() {
	n.random = rand.New(rand.NewPCG(n.plan.Seed, 2))
	for _, i := range n.random.Perm(len(n.brokers)) {
		n.pause(pick(n.random, 10*time.Millisecond, 2*time.Second))
		n.brokers[i].start()
		if n.chance(3) {
			n.disturbJoin(n.brokers[i])
		}
	}
	for range n.random.IntN(8) {
		n.pause(pick(n.random, 50*time.Millisecond, 500*time.Millisecond, 2*time.Second))
		if n.chance(2) {
			n.endOutages()
		}
		n.disturbJoin(pick(n.random, n.brokers...))
	}
	n.pause(2 * time.Second)
	n.endOutages()
}

// disturbJoin begins an outage of a machine that founds or joins its cluster.
func (n *nemesis) disturbJoin(h *host) {
	if len(n.outages) >= mostFaults {
		n.endOutages()
	}
	defer func(s Step) { n.step = s }(n.step)
	n.step = Step{Fault: pick(n.random, "killed-at-write", "switched-off-at-write", "switched-off-at-write", "terminated", "isolated", "partitioned")}
	switch n.step.Fault {
	case "killed-at-write":
		n.doom(h, nil)
	case "switched-off-at-write":
		n.doom(h, n.ownPower())
	case "terminated":
		n.terminate(h)
	case "isolated":
		n.isolate(h)
	default:
		n.partition(h)
	}
}

func (n *nemesis) wipeOne(h *host)    { n.wipe(pick(n.random, n.slavesOf(h)...), h) }
func (n *nemesis) wipeOthers(h *host) { n.wipe(h, n.slavesOf(h)...) }

// wipe restarts machines with empty disks, often before they are missed. Either a machine that keeps
// its disk is away meanwhile, or a wiped one has a fault while it joins. The keeper was in sync, so no loss is excused.
func (n *nemesis) wipe(keeper *host, wiped ...*host) {
	n.sendProbes()
	if _, info, _ := n.view(requestTimeout); len(info.InSync) < len(n.brokers) { // without a view the set is empty
		return
	}
	watchers := n.newCrew()
	defer stopCrews(watchers)
	n.must(founding, keeper.checkFounding())
	for _, h := range wiped {
		n.count(nil, "empties the disk of", h.name)
		pick(n.random, n.pullPlug, (*host).kill)(h)
		h.emptyDisk()
		watchers.start(worker, h.watchFounding, h.watchUser(h.Addr), h.watchUser(h.nameServerAddr()))
	}
	n.pause(pick(n.random, 10*time.Millisecond, 5*time.Second))
	secondFault := n.random.IntN(3)
	switch secondFault {
	case 0:
		n.note(keeper.name, "is killed")
		keeper.kill()
	case 1:
		n.note(keeper.name, "is cut off")
		n.impair(keeper, link, func() func() { return keeper.machine.Sever(ipsOf(n.hosts()), BothWays) })
	}
	n.startInAnyOrder(wiped)
	if secondFault == 2 {
		n.disturbJoin(pick(n.random, wiped...))
	}
	n.pause(6 * time.Second)
	n.recover()
	base.ReachedIf(len(wiped) > 1, "majority-wiped")
}

func (h *host) watchFounding(ctx context.Context, _ *client) {
	for base.Sleep(ctx, 20*time.Millisecond) {
		h.group.fail(founding, h.checkFounding())
	}
}

// foundingID matches the key under which the controllers' state, or an entry of their log, has the id of their founding.
var foundingID = regexp.MustCompile(`\\u0000founding [^"]+`)

// checkFounding is for a cluster that has been healthy. It returns an error if the machine has a
// controller's state that does not stem from the founding which the first call has seen.
func (h *host) checkFounding() error {
	g := h.group
	state, err := h.raftState()
	if errors.Is(err, fs.ErrNotExist) && g.foundingID != "" {
		return nil
	}
	id := string(foundingID.Find(state))
	if g.foundingID == "" {
		g.foundingID = id
	}
	if err == nil && (id == "" || id != g.foundingID) {
		return fmt.Errorf("%s has begun a second cluster: its controller has %.300q", h.name, state)
	}
	return err
}

// watchUser keeps asking a port of a wiped machine as a user that only the other machines know.
func (h *host) watchUser(addr string) work {
	return func(ctx context.Context, c *client) {
		for h.group.plan.has(Users) && base.Sleep(ctx, rand.N(40*time.Millisecond)) {
			req := remoting.NewRequest(remoting.ReqGetRouteInfoByTopic, &remoting.RouteInfoRequest{Topic: faultsTopic})
			if addr == h.Addr {
				req = remoting.NewRequest(remoting.ReqGetMaxOffset, &remoting.MaxOffsetRequest{Topic: faultsTopic})
			}
			err := c.exchangeWithin(glanceTimeout, addr, req, nil)
			base.ReachedIf(call.Code(err) == remoting.CodeServiceNotAvailable, "wiped-machine-asks-user-to-retry")
			if call.Code(err) == remoting.CodeNoPermission {
				h.group.fail(rights, fmt.Errorf("%s refuses a valid user after it was wiped: %w", h.name, err))
			}
		}
	}
}
