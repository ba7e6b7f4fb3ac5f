package sim

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/rpc/drainwire"
	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// The messages of a waiting come due after waitingTime, which is the delay of waitingLevel.
const waitingTime, waitingLevel = 5 * time.Second, 2

// A waiting is a new topic with one message of each kind that a broker must write again by itself: a timer,
// a delayed message, a half message, a popped one without an ack, and one that a consumer has sent back.
type waiting struct {
	n        *nemesis
	producer *client
	popping  reader // of the topic
	retries  reader // of the message that was sent back
	size     int    // of the bodies
	began    time.Time
	release  func()

	half, sentBack *model.Message
	awaited        []*model.Message // by popping
}

// waitingPrefix begins the name of the topic, and so the ids of its messages.
const waitingPrefix = "Waiting-"

func (n *nemesis) newWaiting(size int) *waiting {
	name := fmt.Sprint(waitingPrefix, n.name, "-", n.lastID.Add(1))
	w := &waiting{n: n, producer: n.newClient(root, nil), size: size, popping: reader{Topic: name, Group: name}}
	w.retries = reader{Topic: message.RetryPrefix + name + "-pulling", Group: name + "-pulling"}
	_, w.release = n.holdRetention()
	c := n.operator
	n.eventually(tools, func() error {
		addr := c.master()
		return errors.Join(c.updateTopic(addr, name, queues, ""), c.createGroup(addr, w.popping, remoting.GroupConfig{RetryMaxTimes: endlessRetries}),
			c.updateGroup(addr, remoting.NewGroupConfig(w.retries.Group)))
	})
	w.began = time.Now()
	w.sentBack = w.send("", size)
	n.eventually(model.Delivery, func() error {
		if len(n.popOnce(c, c.master(), w.popping, waitingTime)) == 0 {
			return fmt.Errorf("%s does not get %v", name, w.sentBack)
		}
		return nil
	})
	n.eventually(healing, func() error {
		h := remoting.SendBackRequest{Offset: w.sentBack.At, Group: w.retries.Group, DelayLevel: waitingLevel, OriginTopic: name, MaxReconsumeTimes: mostRetries}
		return c.ask(c.master(), remoting.ReqConsumerSendMsgBack, &h, "", nil)
	})
	w.send(property(message.PropTimerDelayMS, waitingTime.Milliseconds()), size)
	w.send(property(message.PropDelay, waitingLevel), size)
	// The producer of a workload would otherwise be asked, and end it.
	w.half = w.send(halfMessage+property("CHECK_IMMUNITY_TIME_IN_SECONDS", waitingTime.Seconds()), size)
	return w
}

// send returns an acknowledged message, which the group that pops then awaits.
func (w *waiting) send(properties string, size int) (m *model.Message) {
	n := w.n
	n.eventually(healing, func() error {
		m = n.newUnread(w.popping.Topic)
		m.Indirect, m.Producer = true, m.ID
		return n.send(w.producer, w.producer.master(), m, properties+property(message.PropUniqKey, m.ID), size)
	})
	w.awaited = append(w.awaited, m)
	return m
}

// commit makes one attempt, as Java's producer does. If that fails, the broker must ask. The producer
// then leaves, because a broker waits for it before it asks another.
func (w *waiting) commit() {
	c := w.producer
	defer c.close()
	_ = c.ask(c.master(), remoting.ReqEndTransaction, outcome(w.half.ID, w.half.At, w.half.Offset, false), "", nil)
}

// checkCounted checks that an inventory has each message before it is due. That holds also for one that
// is not settled, because these messages do not move.
func (w *waiting) checkCounted() {
	n, topic := w.n, w.popping.Topic
	err := n.poll(time.Second, func() error {
		return n.checkItems(
			drainwire.Item{Kind: drainwire.Timers, Topic: topic, Count: 1},
			drainwire.Item{Kind: drainwire.Timers, Level: waitingLevel, Count: 2}, // with the retry
			drainwire.Item{Kind: drainwire.Transactions, Topic: topic, Group: producerGroup, Count: 1},
			drainwire.Item{Kind: drainwire.InFlight, Topic: topic, Group: w.popping.Group, Count: 1},
		)
	})
	if time.Since(w.began)+n.ledger.ClockError() < waitingTime-time.Second && !errors.Is(err, errNoInventory) {
		n.must(draining, err)
	}
}

var errNoInventory = errors.New("there is no inventory")

// checkItems returns an error unless the master's inventory has at least the count of each item.
func (g *group) checkItems(wanted ...drainwire.Item) error {
	var all drainwire.Inventory
	if err := g.operator.ask(g.operator.master(), remoting.ReqGetDrain, nil, "", &all); err != nil {
		return errors.Join(errNoInventory, err)
	}
	missed := slices.DeleteFunc(wanted, func(want drainwire.Item) bool {
		return slices.ContainsFunc(all.Items, func(i drainwire.Item) bool {
			return i.Kind == want.Kind && i.Compare(want) == 0 && i.Count >= want.Count
		})
	})
	if len(missed) > 0 {
		return fmt.Errorf("%s should name %s, but names only %s", g.name, describeItems(missed), describeItems(all.Items))
	}
	return nil
}

// finish waits until every message has come, and deletes the topic.
func (w *waiting) finish() {
	n, c := w.n, w.n.operator
	crew := n.newCrew()
	defer stopCrews(crew)
	crew.start(worker, n.asProducer(answerIf(func(id string) bool { return id == w.half.ID })))
	n.eventually(model.Delivery, func() error {
		addr := c.master()
		for _, f := range n.popOnce(c, addr, w.popping, waitingTime) {
			w.awaited = slices.DeleteFunc(w.awaited, func(m *model.Message) bool { return m.ID == idOf(f.decoded) })
			_ = n.acknowledge(c, addr, w.popping, f) // the topic is deleted next
		}
		if len(w.awaited) > 0 {
			return &model.Violation{Promise: model.Delivery, Text: "the broker has not handed on", Message: w.awaited[0]}
		}
		return nil
	})
	n.eventually(model.Delivery, func() error {
		found, _, err := c.pull(c.master(), w.retries, 0)
		if len(found) == 0 {
			return errors.Join(fmt.Errorf("%v was sent back, and has not come again", w.sentBack), err)
		}
		return nil
	})
	n.eventually(draining, func() error { // that pull has committed no message
		return n.checkItems(drainwire.Item{Kind: drainwire.Retries, Topic: w.retries.Topic, Group: w.retries.Group, Count: 1})
	})
	n.deleteEverywhere(w.popping)
	n.deleteEverywhere(w.retries)
	w.release()
}

// fillDiskUntilDue lets messages come due while the master cannot write its log.
//
// A full disk alone does not cause that. The broker rejects sends, and what it writes by itself still
// fits into the present file and the next, which it has made ahead. So other messages come due first
// and use that room up. They are of one of two kinds, because they hold up the rest of their kind.
func (n *nemesis) fillDiskUntilDue(master *host) {
	const perFile = 4
	w := n.newWaiting(LogFileSize / perFile)
	w.checkCounted()
	soon := pick(n.random, property(message.PropDelay, 1), property(message.PropTimerDelayMS, 2000))
	for range 2*perFile + 1 {
		w.send(soon, w.size-500)
	}
	full := n.brokers // a master hands over to a slave that has room
	if n.chance(5) {
		full = []*host{master}
	}
	for _, b := range full {
		fill(100)(n, b)
	}
	time.Sleep(waitingTime - 2*time.Second)
	w.commit()
	time.Sleep(2*time.Second + lateness)
	n.endOutages()
	n.awaitHealth()
	w.finish()
}
