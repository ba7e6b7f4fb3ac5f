package sim

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/remoting"
)

// A stayingConsumer keeps its offsets in a topic whatever happens to that, as a running client does.
type stayingConsumer struct {
	*client
	topic   string
	offsets [queues]int64
}

// poll pulls each queue once, and returns the ids of the messages.
func (c *stayingConsumer) poll() (ids []string, err error) {
	for queue, offset := range c.offsets {
		found, next, err := c.pull(c.master(), reader{Group: inspector, Topic: c.topic, Queue: queue}, offset)
		if err != nil {
			return ids, err
		}
		for _, m := range found {
			ids = append(ids, idOf(m))
		}
		c.offsets[queue] = next
	}
	return ids, nil
}

// remakeUnderConsumer deletes a spare topic and creates it again under a consumer that is at the end
// of its queues, or has yet to read them. The master may crash between any two steps.
func (n *nemesis) remakeUnderConsumer(master *host) {
	if len(n.spares) == 0 {
		return
	}
	s := n.spares[0]
	n.spares = n.spares[1:]
	n.count(master, s.name)
	c := &stayingConsumer{client: n.newClient(root, nil), topic: s.name}
	defer c.close()
	n.mu.Lock()
	before := s.lastDone()
	n.mu.Unlock()
	if n.random.IntN(3) > 0 {
		c.offsets = before.offsets
	}
	firstMaster := master
	mayCrash := func() {
		if n.random.IntN(3) == 0 && (n.plan.isLone() || n.plan.isRedundant()) { // an asynchronous failover may lose a change
			n.crash(master)
			master = n.awaitHealth()
		}
	}
	change := func(ask func(addr string, e entry) (string, entry, error)) bool {
		return n.change(s, func(e entry) (string, entry, error) { return ask(master.Addr, e) })
	}
	if !change(func(addr string, _ entry) (string, entry, error) {
		return "delete", entry{}, n.operator.deleteTopic(addr, s.name)
	}) {
		return
	}
	mayCrash()
	n.eventually(model.Ending, func() error {
		if _, err := c.poll(); call.Code(err) != remoting.CodeTopicNotExist {
			return errors.Join(fmt.Errorf("a pull of the deleted topic %s is not refused", s.name), err)
		}
		return nil
	})
	if !change(func(addr string, _ entry) (string, entry, error) {
		return n.updateSubjectTopic(n.operator, addr, s.name, entry{offsets: before.offsets})
	}) {
		return
	}
	wanted := make(map[string]bool)
	for range 2 {
		mayCrash()
		for range 2 * queues {
			if !change(func(addr string, e entry) (string, entry, error) {
				m, e, err := n.sendToSubject(n.operator, addr, s.name, e)
				wanted[m.ID] = true
				return "send", e, err
			}) {
				return
			}
		}
	}
	base.ReachedIf(c.offsets != [queues]int64{} && master != firstMaster, "topic-made-under-consumer-across-failover")
	n.awaitRemade(c, wanted)
	n.spares = append(n.spares, s)
}

// awaitRemade demands that c gets these messages and no others.
func (n *nemesis) awaitRemade(c *stayingConsumer, wanted map[string]bool) {
	var old []string
	missing := maps.Clone(wanted)
	n.eventually(model.Delivery, func() error {
		ids, err := c.poll()
		for _, id := range ids {
			if delete(missing, id); !wanted[id] {
				old = append(old, id)
			}
		}
		if len(missing) > 0 {
			return errors.Join(fmt.Errorf("%s was created again, and its consumer, now at %v, lacks %v", c.topic, c.offsets, slices.Sorted(maps.Keys(missing))), err)
		}
		return nil
	})
	if len(old) > 0 {
		n.must(model.Ending, fmt.Errorf("%s was created again, and its consumer got the deleted %v", c.topic, old))
	}
}
