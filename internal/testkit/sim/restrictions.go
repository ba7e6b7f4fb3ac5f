package sim

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/gantrymq/gantry/remoting"
)

// A restriction is a setting of a topic or a group that holds clients up. A member may serve its
// new value, and still go by the old one.
type restriction struct {
	name string
	set  func(c *client, addr string, r reader, on bool) error
	// try returns nil if a client is not held up.
	try func(c *client, addr string, r reader) error
}

var restrictions = []restriction{
	{"consume.paused", groupAttribute("consume.paused", true, false), (*client).pullSome},
	{"consume.rate", groupAttribute("consume.rate", 1, ampleRate), (*client).pullSome},
	{"consumeEnable", disableGroup, (*client).pullSome},
	{"send.rate", topicAttribute("send.rate", 1, ampleRate), (*client).sendSome},
	{"send.bytes", topicAttribute("send.bytes", triedBody, ampleRate), (*client).sendSome},
	{"perm for reading only", topicPerm(remoting.PermRead), (*client).sendSome},
	{"perm for writing only", topicPerm(remoting.PermWrite), (*client).pullSome},
}

// A try has so many messages of this size. At the rates of the restrictions they take two seconds.
const triedMessages, triedBody = 3, 100

// ampleRate holds no try up.
const ampleRate = 1000000

func groupAttribute(name string, tight, loose any) func(*client, string, reader, bool) error {
	return func(c *client, addr string, r reader, on bool) error {
		return c.limitGroup(addr, r, name, map[bool]any{true: tight, false: loose}[on])
	}
}

func topicAttribute(name string, tight, loose any) func(*client, string, reader, bool) error {
	return func(c *client, addr string, r reader, on bool) error {
		return c.updateTopic(addr, r.Topic, queues, fmt.Sprint("+", name, "=", map[bool]any{true: tight, false: loose}[on]))
	}
}

func disableGroup(c *client, addr string, r reader, on bool) error {
	config := remoting.NewGroupConfig(r.Group)
	config.ConsumeEnable = !on
	return c.ask(addr, remoting.ReqUpdateAndCreateSubscriptionGroup, nil, encode(&config), nil)
}

func topicPerm(perm int32) func(*client, string, reader, bool) error {
	return func(c *client, addr string, r reader, on bool) error {
		h := topicRequest(r.Topic, queues, "")
		if on {
			h.Perm = perm
		}
		return c.ask(addr, remoting.ReqUpdateAndCreateTopic, h, "", nil)
	}
}

func (c *client) sendSome(addr string, r reader) error {
	began := time.Now()
	for range triedMessages {
		h := remoting.SendMessageRequest{ProducerGroup: producerGroup, Topic: r.Topic, BornTimestamp: time.Now().UnixMilli()}
		if err := c.ask(addr, remoting.ReqSendMessage, &h, strings.Repeat("x", triedBody), nil); err != nil {
			return err
		}
		if took := time.Since(began); took > time.Second/2 {
			return fmt.Errorf("its sends take %v", took)
		}
	}
	return nil
}

func (c *client) pullSome(addr string, r reader) error {
	found, _, err := c.pullBy(addr, remoting.NewRequest(remoting.ReqPullMessage, &remoting.PullMessageRequest{
		ConsumerGroup: r.Group, Topic: r.Topic, MaxMsgNums: triedMessages, SysFlag: remoting.PullSubscription, Subscription: "*",
	}))
	if err == nil && len(found) < triedMessages {
		return fmt.Errorf("its pull gets %d of %d messages", len(found), triedMessages)
	}
	return err
}

// changeRestrictions switches each restriction of a topic or group that the slaves know already. One
// of them then becomes the master without a restart, and must go by the new values.
func (n *nemesis) changeRestrictions(slave *host) {
	_, release := n.holdRetention()
	defer release()
	c, readers, isOn := n.operator, make([]reader, len(restrictions)), make([]bool, len(restrictions))
	for i, x := range restrictions {
		name := fmt.Sprint("Restricted-", n.name, "-", n.lastID.Add(1))
		r := reader{Topic: name, Group: name}
		readers[i], isOn[i] = r, !n.chance(3)
		n.eventually(tools, func() error {
			addr := c.master()
			return errors.Join(c.updateTopic(addr, name, queues, ""), c.updateGroup(addr, remoting.NewGroupConfig(name)), c.sendSome(addr, r))
		})
		if !isOn[i] {
			n.eventually(tools, func() error { return x.set(c, c.master(), r, true) })
		}
	}
	n.awaitHealth()
	for i, x := range restrictions {
		n.eventually(tools, func() error { return x.set(c, c.master(), readers[i], isOn[i]) })
	}
	n.replaceMaster(slave)
	for i, x := range restrictions {
		if r := readers[i]; !isOn[i] {
			n.eventually(limits, func() error {
				if err := x.try(c, c.master(), r); err != nil {
					return fmt.Errorf("%s of %s was lifted: %w", x.name, r.Topic, err)
				}
				return nil
			})
		} else if x.try(c, n.master.Addr, r) == nil {
			n.must(limits, fmt.Errorf("%s does not enforce %s of %s", n.master.name, x.name, r.Topic))
		}
		n.deleteEverywhere(readers[i])
	}
}

// replaceMaster elects a slave, or keeps the master dead until the controllers have elected one.
func (n *nemesis) replaceMaster(slave *host) {
	defer n.awaitHealth()
	master := n.master
	if n.chance(2) {
		n.elect(slave)
		return
	}
	n.count(master, "and is killed")
	master.kill()
	_ = n.poll(10*time.Second, func() error { // otherwise it stays the master, and is checked after its restart
		if n.glance(); n.master == master {
			return errors.New("no slave is elected")
		}
		return nil
	})
	master.start()
}
