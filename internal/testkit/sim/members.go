package sim

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/lifetime"
	"github.com/gantrymq/gantry/internal/rpc/archivewire"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/remoting"
)

// changeMembers adds a broker on the spare machine, or retires one if no machine is spare.
func (n *nemesis) changeMembers(*host) {
	spare := n.spareMachine()
	if spare == nil {
		n.retire(pick(n.random, n.electableAt(n.brokers[len(n.brokers)-1].Site)...)) // where the last one has joined
		return
	}
	n.count(spare, "and joins")
	n.brokers = append(n.brokers, spare)
	spare.start()
	if n.chance(2) { // it takes the place of an old member at once
		n.awaitHealth()
		n.retire(pick(n.random, n.peersOf(spare)...))
	}
}

func (g *group) spareMachine() *host {
	for _, h := range g.machines {
		if !slices.Contains(g.brokers, h) {
			return h
		}
	}
	return nil
}

// retire stops a member of a healthy cluster for good, and retires it as the manual says.
func (n *nemesis) retire(h *host) {
	h.stop()
	if !n.isDispensable(h) {
		h.start()
		return
	}
	n.count(h, "and is retired")
	n.brokers = slices.DeleteFunc(n.brokers, func(b *host) bool { return b == h })
	if n.master == h {
		n.master = n.peersOf(h)[0]
	}
	h.emptyDisk()
	n.eventually(tools, func() error {
		a, done := n.admin()
		defer done()
		_, err := a.Retire(context.Background(), h.Addr)
		if errors.Is(err, admin.ErrNotFound) { // an earlier attempt has done it
			return nil
		}
		return err
	})
}

// forget is cleanBrokerMetadata for all ids that some brokers have had. That is rejected until the
// controllers miss their heartbeats.
func (g *group) forget(hosts ...*host) {
	g.eventually(tools, func() error {
		leader, info, err := g.view(requestTimeout)
		for _, h := range hosts {
			for _, id := range idsOf(h, slices.Concat(info.NotInSync, info.InSync)) {
				req := remoting.CleanBrokerDataRequest{ReplicaGroup: g.replicaGroup(), BrokerIDs: fmt.Sprint(id)}
				err = errors.Join(err, g.operator.ask(leader.controllerAddr(), remoting.ReqCleanBrokerData, &req, "", nil))
			}
		}
		return err
	})
}

// joinFromLastFile gives a slave an empty disk and syncFromLastFile. The operator thereby accepts
// that it lacks the older messages, but it must know where their queues end, and serve archived topics whole.
func (n *nemesis) joinFromLastFile(h *host) {
	n.checkTopics(n.workloadQueues()) // what is lost already must not be excused
	h.set("syncFromLastFile=true")
	n.loseDisk(h)
	n.ledger.Joined(h.logStart(), n.takenOffsets())
	h.set("syncFromLastFile=false")
	h.stop()
	h.start()
}

// joinBeforeArchive elects a member that has left out the messages of a topic whose archive has not begun.
// Its readers may get errors until the archive has those messages from the old master, but must skip none.
func (n *nemesis) joinBeforeArchive(slave *host) {
	for _, h := range n.brokers {
		n.impair(h, share, func() func() { return h.virtual().ImpairShare(ShareAway) })
	}
	name := fmt.Sprint("Unarchived-", n.name, "-", n.lastID.Add(1))
	n.eventually(tools, func() error { return n.operator.updateTopic(n.master.Addr, name, 1, longTopic.attributes) })
	first := &model.Message{ID: n.newID(name), Topic: name}
	n.must(healing, n.send(n.operator, n.master.Addr, first, "", 0))
	_, err := n.sendBallast(2)
	n.must(healing, err)
	n.joinFromLastFile(slave)
	n.awaitHealth()
	n.elect(slave)
	n.awaitHealth()

	read := func() error {
		found, err := n.operator.readQueue(n.master.Addr, name, 0)
		if err == nil && (len(found) == 0 || found[0].ID != first.ID) {
			n.must(model.Delivery, fmt.Errorf("%s lets a reader skip %v", n.master.name, first))
		}
		return err
	}
	_ = read() // an error is right while the archive is away
	n.endOutages()
	n.eventually(model.Keeping, read)
	n.deleteEverywhere(reader{Topic: name, Group: name})
}

// awaitOlderMessagesArchived comes before a step that may destroy a disk. What a member has left out
// with syncFromLastFile may be on that disk alone until it is archived. The step follows also if the
// time runs out, so brokers that never archive those messages still fail the checks.
func (n *nemesis) awaitOlderMessagesArchived() {
	if len(n.ledger.Joins()) == 0 || !n.plan.archives() {
		return
	}
	_ = n.poll(30*time.Second, func() error {
		for _, b := range n.brokers {
			before := position(n.master.logStart()) // a slave copies only what its master lacks
			if b == n.master {
				before = n.latestLogStart()
			}
			if slices.ContainsFunc(n.holdsOf(b), func(h lifetime.Hold) bool { return h.Kind == lifetime.Archive && h.From < before }) {
				base.ReachedIf(b == n.master, "master-has-the-only-older-messages")
				base.ReachedIf(b != n.master, "slave-has-the-only-older-messages")
				return fmt.Errorf("%s has messages before %d that the archive lacks", b.name, before)
			}
		}
		return nil
	})
}

// takenOffsets returns how far the readers have come that get a message again by a record in the log:
// a POP checkpoint, a retry or a dead letter. An ordered pop needs no checkpoint, because its offset stays at such a message.
func (g *group) takenOffsets() map[reader]int64 {
	taken := map[reader]int64{}
	for q := range queues {
		taken[inQueue(retried, q)], taken[inQueue(jobs, q)] = math.MaxInt64, math.MaxInt64 // one offset does not tell for these
		taken[inQueue(lite, q)] = math.MaxInt64                                            // it has its offsets in the lite topics
		for _, r := range []reader{popped, hidden, rejected, filteredPops, deployedPops, purgedPops, pausing, pushed, pushedInOrder, polled, posted, orderedByKey} {
			if !slices.ContainsFunc(g.topics(), func(t topic) bool { return t.name == r.Topic }) {
				continue
			}
			r.Queue = q
			g.eventually(tools, func() (err error) {
				taken[r], err = g.operator.committedOffset(g.master.Addr, r)
				return err
			})
		}
	}
	return taken
}

// giveUpLeftOut is the manual's fix for a master that lacks messages which are still wanted.
// The ledger excuses only what that master has named before.
func (g *group) giveUpLeftOut() error {
	if len(g.ledger.Joins()) == 0 {
		return nil
	}
	for _, b := range g.brokers { // only a master names any
		if b.isLost {
			continue
		}
		var missing []base.Incident
		if info, err := g.ownRuntimeInfo(b); err != nil || json.Unmarshal([]byte(info[ownfield.LeftOut]), &missing) != nil {
			continue
		}
		for _, n := range missing {
			var listed archivewire.Lacking
			req := remoting.ArchiveRequest{Topic: n.Topic, DryRun: true}
			if err := g.operator.askDirectly(b.Addr, remoting.ReqGiveUpArchive, &req, &listed); err != nil {
				return err
			}
			g.note("the operator gives up", n.Topic+":", describeRanges(listed.Ranges))
			g.excuse(model.LeftOut, n.Topic, listed.Ranges)
			req.DryRun = false
			if err := g.operator.askDirectly(b.Addr, remoting.ReqGiveUpArchive, &req, nil); err != nil {
				return err
			}
		}
	}
	return nil
}
