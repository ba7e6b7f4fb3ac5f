package sim

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	gantry "github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// This file has the limits of a read that no client chooses, and that the workloads are too light to reach.

const (
	// examined is how many messages one read looks at (RocketMQ: maxFilterMessageSize / 20).
	examined = 800
	// popBytes is the most that one pop returns.
	popBytes = 1 << 20
	// Together, the large messages exceed popBytes.
	largeMessages, largeBody = 24, 48 << 10
	backlogTag               = "wanted"
)

// A backlog is a new topic. Queue 0 has a few wanted messages after many others, and queue 1 has large ones.
type backlog struct {
	*nemesis
	topic  string
	wanted [2][]*model.Message // by queue
}

// readBacklog pulls and pops a backlog, sometimes from the archive. The readers begin where a read looks at
// its last message just before, at or after the first wanted one.
func (n *nemesis) readBacklog(master *host) {
	n.count(master)
	_, release := n.holdRetention()
	defer release()
	b := &backlog{nemesis: n, topic: fmt.Sprint("Backlog-", n.name, "-", n.lastID.Add(1))}
	attributes := n.declare(topic{name: b.topic, followsPlan: true})
	n.eventually(tools, func() error { return n.operator.updateTopic(n.operator.master(), b.topic, queues, attributes) })
	b.sendUnwanted(examined + 10)
	b.sendWanted(0, 3, 0)
	b.sendWanted(1, largeMessages, largeBody)
	if n.plan.archives() && !n.plan.has(ByAge) && n.chance(2) {
		if err := n.expireAll(5*time.Second, n.brokers); err != nil { // a reader that is behind may keep a file
			n.note(err)
		}
	}
	edge := b.wanted[0][0].Offset - examined
	for from := edge - 1; from <= edge+2; from++ {
		n.eventually(model.Delivery, func() error { return b.pull(0, from) })
	}
	n.eventually(model.Delivery, func() error { return b.pull(1, 0) })

	original, clone := reader{Topic: b.topic, Group: b.topic}, reader{Topic: b.topic, Group: b.topic + "-clone"}
	n.eventually(tools, func() error { return b.cloneGroup(original, clone, edge+int64(n.random.IntN(3))) })
	n.eventually(model.Delivery, func() error { return b.lookAhead(clone) })
	var got []string
	n.eventually(model.Delivery, func() error {
		got = append(got, b.pop(clone)...)
		return b.checkHasAll(clone.Group, got, slices.Concat(b.wanted[:]...))
	})
	n.deleteEverywhere(original)
	n.deleteEverywhere(clone)
}

// sendUnwanted does not tell the ledger, which so fails the run if a reader gets one of these messages.
func (b *backlog) sendUnwanted(count int) {
	const batches = 5
	req := sendRequest(remoting.SendMessageRequest{ProducerGroup: producerGroup, Topic: b.topic, Batch: true})
	item := message.BatchItem{Body: []byte("skipped"), Properties: message.Properties(property(message.PropTags, "other"))}
	for range count/batches + 1 {
		req.Body, _ = message.AppendBatchItem(req.Body, item) // it rejects only what is too large
	}
	for range batches {
		b.eventually(healing, func() error { return b.operator.exchange(b.operator.master(), req, nil) })
	}
}

func (b *backlog) sendWanted(queue, count, spaces int) {
	for range count {
		b.eventually(healing, func() error {
			m := b.newMessageIn(queue, reader{Topic: b.topic})
			m.Readers = nil
			err := b.send(b.operator, b.operator.master(), m, property(message.PropTags, backlogTag), spaces)
			if err == nil {
				b.wanted[queue] = append(b.wanted[queue], m)
			}
			return err
		})
	}
}

// pull reads a queue from an offset to its last wanted message.
func (b *backlog) pull(queue int, from int64) error {
	r, wanted := reader{Topic: b.topic, Group: inspector, Queue: queue}, b.wanted[queue]
	var got []string
	for offset := from; offset <= wanted[len(wanted)-1].Offset; {
		req := pullRequest(r, offset, true)
		req.Ext.Set("subscription", backlogTag)
		found, next, err := b.operator.pullBy(b.operator.master(), req)
		if err != nil || next <= offset {
			return errors.Join(fmt.Errorf("%v stays at offset %d", r, offset), err)
		}
		base.ReachedIf(len(found) == 0 && next-offset == examined, "filtered-pull-ends-at-its-limit")
		for _, m := range found {
			b.receive(r, idOf(m))
			got = append(got, idOf(m))
		}
		offset = next
	}
	b.must("", b.checkHasAll(fmt.Sprint("a reader from offset ", from), got, wanted))
	return nil
}

// cloneGroup moves a group, and copies its offsets to another. Queue 0 begins at first.
func (b *backlog) cloneGroup(original, clone reader, first int64) error {
	c, addr := b.operator, b.operator.master()
	errs := []error{c.updateGroup(addr, remoting.NewGroupConfig(original.Group)), c.updateGroup(addr, remoting.NewGroupConfig(clone.Group))}
	for q, offset := range [queues]int64{first} {
		errs = append(errs, c.resetOffset(addr, inQueue(original, q), offset))
	}
	h := remoting.CloneOffsetRequest{SrcGroup: original.Group, DestGroup: clone.Group, Topic: b.topic, Offline: true}
	if err := errors.Join(append(errs, c.ask(addr, remoting.ReqCloneGroupOffset, &h, "", nil))...); err != nil {
		return err
	}
	if offset, err := c.committedOffset(addr, clone); err != nil || offset != first {
		return errors.Join(fmt.Errorf("%v is at offset %d, and its original at %d", clone, offset, first), err)
	}
	return nil
}

// lookAhead asks for a notification, and peeks. Both must see the large messages, and leave them to the pops.
func (b *backlog) lookAhead(r reader) error {
	c, addr := b.operator, b.operator.master()
	resp, err := c.invokeWithin(requestTimeout, addr, remoting.NewRequest(remoting.ReqNotification, &remoting.NotificationRequest{ConsumerGroup: r.Group, Topic: r.Topic, QueueID: -1}))
	if err != nil {
		return err
	}
	if found, err := gantry.DecodeNotification(resp); !found {
		return errors.Join(fmt.Errorf("%v is not notified of its backlog", r), err, resp.Err())
	}
	found, err := c.records(addr, remoting.NewRequest(remoting.ReqPeekMessage, &remoting.PeekMessageRequest{ConsumerGroup: r.Group, Topic: r.Topic, QueueID: 1, MaxMsgNums: 32}))
	if err != nil {
		return err
	}
	return b.checkHasAll("a peek", namesOf(found, idOf), b.wanted[1][:1])
}

// pop pops until it gets nothing.
func (b *backlog) pop(r reader) (got []string) {
	for {
		addr, h := b.operator.master(), popRequest(r, poppedTime)
		h.Exp, h.MaxMsgNums = backlogTag, 32
		flights := b.popWith(b.operator, addr, r, h)
		base.ReachedIf(isFullByBytes(flights), "pop-ends-at-its-bytes")
		for _, f := range flights {
			if got = append(got, idOf(f.decoded)); b.acknowledge(b.operator, addr, r, f) != nil {
				return got
			}
		}
		if len(flights) == 0 || len(got) > 2*largeMessages {
			return got
		}
	}
}

// isFullByBytes reports whether a pop has left large messages behind for which it had no room.
func isFullByBytes(flights []flight) bool {
	large := 0
	for _, f := range flights {
		if f.decoded.QueueID == 1 {
			large++
		}
	}
	return large < largeMessages && (large+1)*largeBody > popBytes
}

func (b *backlog) checkHasAll(who string, got []string, wanted []*model.Message) error {
	for _, m := range wanted {
		if !slices.Contains(got, m.ID) {
			return &model.Violation{Promise: model.Delivery, Text: who + " has not got", Message: m}
		}
	}
	return nil
}
