package sim

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	gantry "github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/internal/rpc/drainwire"
	"github.com/gantrymq/gantry/internal/rpc/ownreq"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// drain drains a group, crashes its master within the grace, and ends the drain. The consumers
// stop before the producers, so that there is something for the master to name.
func (n *nemesis) drain(master *host) {
	n.count(master)
	n.awaitFirstReads()
	held, release := n.prepareFlights()
	var w *waiting
	if !n.plan.has(Async) { // an asynchronous failover may lose its messages
		w = n.newWaiting(0)
	}
	began := time.Now()
	n.setDrain(drainwire.Forced)
	if w != nil {
		w.checkCounted()
		w.commit()
	}
	if err := n.sendToDraining(); call.Code(err) == remoting.CodeNoPermission && time.Since(began) < drainwire.Grace/2 {
		n.must(draining, fmt.Errorf("a send is refused within the grace: %w", err))
	}
	if n.plan.isLone() || n.plan.isRedundant() { // an asynchronous failover may lose a change
		n.pause(5 * time.Second)
		n.crash(master)
	}
	n.eventually(draining, func() error { return n.checkRoutedPerm(remoting.PermRead) })
	stopCrews(n.crews.consumers)
	time.Sleep(time.Second)
	stopCrews(n.crews.producers) // a whole grace under load would cost as much as the rest of the run
	n.sendWithOldRoute(began)
	time.Sleep(time.Until(began.Add(drainwire.MaxGrace)))
	n.eventually(draining, func() error {
		if err := n.sendToDraining(); call.Code(err) != remoting.CodeNoPermission {
			return errors.Join(errors.New("a send is not refused after the grace"), err)
		}
		return nil
	})
	flying, settle := n.takeFlights(held)
	inventory := n.awaitInventory()
	n.must(draining, n.checkInventory(inventory, flying))
	n.must(draining, n.checkCountFromOutside(inventory))
	settle()
	n.setDrain(drainwire.Off)
	n.wasDrained = true
	n.eventually(draining, func() error { return n.checkRoutedPerm(remoting.PermRead | remoting.PermWrite) })
	if w != nil {
		w.finish()
	}
	release()
	n.stopClients()
	n.startClients()
	n.awaitHealth()
}

// prepareFlights makes a topic with one message, and two groups for it. A group of a workload has
// a lag as well, for which an inventory names it even if it overlooks the messages in flight.
func (n *nemesis) prepareFlights() (readers []reader, release func()) {
	_, releaseLog := n.holdRetention()
	name := fmt.Sprint("InFlight-", n.name, "-", n.lastID.Add(1))
	readers = []reader{{Topic: name, Group: name}, {Topic: name, Group: name + "-inOrder"}}
	n.eventually(tools, func() error {
		c, addr := n.operator, n.operator.master()
		h := remoting.SendMessageRequest{ProducerGroup: producerGroup, Topic: name, BornTimestamp: time.Now().UnixMilli()}
		if err := c.updateTopic(addr, name, queues, ""); err != nil {
			return err
		}
		return errors.Join(c.createGroup(addr, readers[0], remoting.GroupConfig{}), c.createGroup(addr, readers[1], remoting.GroupConfig{}),
			c.ask(addr, remoting.ReqSendMessage, &h, name, nil))
	})
	return readers, func() {
		for _, r := range readers {
			n.deleteEverywhere(r)
		}
		releaseLog()
	}
}

// takeFlights pops for each reader, for the second in order. It returns those that have got something.
func (n *nemesis) takeFlights(readers []reader) (flying []reader, settle func()) {
	var acks []*remoting.Command
	addr := n.operator.master()
	for i, r := range readers {
		h := popRequest(r, time.Minute)
		h.Order = i > 0
		for _, f := range n.popWith(n.operator, addr, r, h) {
			flying, acks = append(flying, r), append(acks, gantry.AckRequest(r.Group, r.Topic, f.Handle))
		}
	}
	return flying, func() {
		for _, ack := range acks {
			_ = n.operator.exchange(addr, ack, nil) // the topic is deleted next
		}
	}
}

// sendWithOldRoute sends as a client does that has missed one look-up of its route. The margins are
// for the clocks of the members.
func (n *nemesis) sendWithOldRoute(drainBegan time.Time) {
	for accepted := drainBegan; time.Since(drainBegan) < time.Minute; time.Sleep(10 * time.Second) {
		switch err := n.sendToDraining(); {
		case err == nil:
			accepted = time.Now()
		case call.Code(err) == remoting.CodeNoPermission && time.Since(accepted) < drainwire.Grace/2:
			n.must(draining, fmt.Errorf("a send is refused while sends still arrive: %w", err))
		}
	}
}

func (g *group) setDrain(mode drainwire.Mode) {
	g.eventually(tools, func() error { return g.operator.exchange(g.operator.master(), ownreq.New(ownreq.SetDrain, mode), nil) })
}

func (g *group) sendToDraining() error {
	return g.send(g.operator, g.operator.master(), g.newFaultsMessage(0, "probe"), "", 0)
}

// checkRoutedPerm returns nil if the group is in sync, and every name server gives it this permission.
func (g *group) checkRoutedPerm(want int32) error {
	if _, err := g.inSync(); err != nil {
		return err
	}
	for _, h := range g.names {
		var route remoting.TopicRouteData
		err := g.operator.ask(h.nameServerAddr(), remoting.ReqGetRouteInfoByTopic, &remoting.RouteInfoRequest{Topic: faultsTopic}, "", &route)
		if !slices.ContainsFunc(route.QueueDatas, func(q remoting.QueueData) bool { return q.BrokerName == g.name && q.Perm == want }) {
			return errors.Join(fmt.Errorf("%s should have the permission %d, but %s has %s", g.name, want, h.name,
				describeAll(route.QueueDatas, func(q remoting.QueueData) string { return fmt.Sprint(q.Perm, " for ", q.BrokerName) })), err)
		}
	}
	return nil
}

// awaitInventory returns an inventory that claims to be complete. Open transactions and messages in
// flight may keep a master writing, and then it returns none.
func (g *group) awaitInventory() (all *drainwire.Inventory) {
	_ = g.poll(10*time.Second, func() error {
		var got drainwire.Inventory
		if err := g.operator.ask(g.operator.master(), remoting.ReqGetDrain, nil, "", &got); err != nil {
			return err
		}
		if slices.ContainsFunc(got.Items, func(i drainwire.Item) bool { return i.Kind == drainwire.Sends || i.Kind == drainwire.Unsettled }) {
			return errors.New("the inventory is not settled")
		}
		all = &got
		return nil
	})
	return all
}

// checkInventory returns an error if a reader lacks a message for which the drain would not wait.
func (g *group) checkInventory(all *drainwire.Inventory, flying []reader) error {
	if all == nil {
		g.note(g.name, "has no settled inventory")
		return nil
	}
	missed := g.unnamedFarTimers(all)
	unread := g.ledger.Unread()
	base.ReachedIf(len(unread) > 0 && len(flying) > 0, "inventory-of-a-drain-is-checked")
	for _, r := range flying {
		unread[r]++
	}
	for r, count := range unread {
		if !slices.ContainsFunc(all.Items, func(i drainwire.Item) bool { return mayHold(i, r) }) {
			missed = append(missed, fmt.Sprintf("%v lacks %d messages", r, count))
		}
	}
	if slices.Sort(missed); len(missed) > 0 {
		return fmt.Errorf("%s, but %s names only %s", strings.Join(missed, ", "), g.name, describeItems(all.Items))
	}
	return nil
}

// unnamedFarTimers describes the pending timers that an inventory does not count.
func (g *group) unnamedFarTimers(all *drainwire.Inventory) (missed []string) {
	var pending, named int64
	for _, m := range g.ledger.Acknowledgements(farTimers.Topic) {
		isDue := time.Now().Add(g.ledger.ClockError()).UnixMilli() >= m.Sent.Add(m.Delay).UnixMilli()
		if !isDue && g.ledger.MustKeep(m.ID) {
			pending++
		}
	}
	for _, i := range all.Items {
		if i.Kind == drainwire.Timers && i.Topic == farTimers.Topic {
			named += i.Count
		}
	}
	if named < pending {
		missed = append(missed, fmt.Sprintf("%d timers of %s are pending", pending, farTimers.Topic))
	}
	return missed
}

// mayHold reports whether an item can have a message for a reader.
func mayHold(i drainwire.Item, r reader) bool {
	switch i.Kind {
	case drainwire.Lag, drainwire.InFlight:
		return i.Topic == r.Topic && i.Group == r.Group || i.Topic == deadLetters(r).Topic
	case drainwire.Retries, drainwire.DeadLetters:
		return i.Group == r.Group
	case drainwire.Timers:
		return i.Topic == r.Topic || i.Level > 0 || strings.HasPrefix(i.Topic, message.RetryPrefix+r.Group)
	case drainwire.NoReader, drainwire.Transactions:
		return i.Topic == r.Topic
	}
	return false
}
