package admin

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/remoting"
)

// This file carries out a spread: it gives a broker the users, groups and topics of its cluster.
//
// A consumer that finds no offset in a queue may begin at its end, and it learns of a new queue up to
// 30 s after the producers. So a topic is created without the write permission, then its groups get
// their offsets, and only then is it opened. No message can be stored before that, so a spread may
// stop after any request.

// topicFlagSpreading is the bit of a topic's system flag that tells a topic which a spread has yet to
// open from one that an operator has closed. Java brokers store it too, and nothing else reads it.
const topicFlagSpreading = 1 << 17

// IsUnopened reports whether a spread has created a topic and has not opened it for writing.
func IsUnopened(t remoting.TopicConfig) bool {
	return t.TopicSysFlag&topicFlagSpreading != 0 && t.Perm&remoting.PermWrite == 0
}

// CarryOutSpread makes the changes of a plan, unless that has a Refusal. After an error, a new plan has what is left.
func (a *Admin) CarryOutSpread(ctx context.Context, p SpreadPlan) error {
	if err := p.Refusal(); err != nil || !p.HasWork() {
		return err
	}
	if err := a.spread(ctx, p); err != nil {
		// The cause is not wrapped: it is neither a partial result nor something that was not found.
		return fmt.Errorf("the spread to %s is not complete; run it again to continue: %v", p.Target.Name, err)
	}
	return nil
}

func (a *Admin) spread(ctx context.Context, p SpreadPlan) error {
	if err := a.createForSpread(ctx, p); err != nil {
		return err
	}
	// A group may have begun to read a topic since the plan was made. One that begins from now on finds
	// the new queues in its first route.
	now, err := a.PlanSpread(ctx, p.Again())
	if err != nil {
		return err
	}
	if err := p.checkCreated(now); err != nil {
		return err
	}
	if err := a.createForSpread(ctx, now); err != nil {
		return err
	}
	addr := now.Target.Addr
	if err := forTopics(now.topics, func(t topicSpread) error { return a.beginGroups(ctx, addr, t) }); err != nil {
		return err
	}
	open := func(late bool) error {
		return forTopics(now.topics, func(t topicSpread) error {
			if !t.closed || (t.lead > 0) != late {
				return nil
			}
			return a.openTopic(ctx, addr, t)
		})
	}
	if err := open(false); err != nil {
		return err
	}
	if now.Lead > 0 && !base.Sleep(ctx, now.Lead) {
		return ctx.Err()
	}
	return open(true)
}

// Again returns the Spread for a later plan that creates no other topics than p.
func (p SpreadPlan) Again() Spread {
	s := p.asked
	s.IfNew, s.planned = false, make(map[string]bool)
	for _, t := range p.topics {
		s.planned[t.config.TopicName] = true
	}
	return s
}

// checkCreated returns an error if a group or topic that p has created is not as planned.
func (p SpreadPlan) checkCreated(now SpreadPlan) error {
	items := make(map[string]SpreadItem)
	for _, item := range now.Items {
		items[item.Kind+" "+item.Name] = item
	}
	return Each(p.Items, func(was SpreadItem) error {
		switch is := items[was.Kind+" "+was.Name]; {
		case !was.Changes():
		case is.Action == SpreadLeaveOut:
			return fmt.Errorf("topic %s stays closed, because it is now left out: %v", was.Name, is.Why)
		case is.Kind == SpreadGroup && !is.Why.IsZero():
			// A broker of an earlier RocketMQ accepts the settings of a later one, and drops them.
			return fmt.Errorf("group %s has not kept its settings; the broker's version may lack one: %v", was.Name, is.Why)
		}
		return nil
	})
}

// createForSpread creates users, then groups, then topics, so that no client meets a topic before
// its rights and its group.
func (a *Admin) createForSpread(ctx context.Context, p SpreadPlan) error {
	for _, u := range p.users {
		if _, err := a.ChangeAccess(ctx, u.addr, u.change); err != nil {
			return fmt.Errorf("user %s: %w", u.name, err)
		}
	}
	addr := p.Target.Addr
	err := atOnce(p.groups, func(g remoting.GroupConfig) error {
		if err := a.UpdateGroup(ctx, addr, g); err != nil {
			return fmt.Errorf(`group %s: %w; if the broker lacks a setting, create the group there without it by "gantry group create"`, g.GroupName, err)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return forTopics(p.topics, func(t topicSpread) error { return a.createClosed(ctx, addr, t) })
}

func forTopics(topics []topicSpread, do func(topicSpread) error) error {
	return atOnce(topics, func(t topicSpread) error {
		if err := do(t); err != nil {
			return fmt.Errorf("topic %s: %w", t.config.TopicName, err)
		}
		return nil
	})
}

// createClosed creates a topic with what its groups may do there. The consume modes follow at once:
// a broker takes them only for a topic that it has, and clients ask any broker of the route for theirs.
func (a *Admin) createClosed(ctx context.Context, addr string, t topicSpread) error {
	for _, group := range t.forbidden {
		h := &remoting.GroupForbiddenRequest{Group: group, Topic: t.config.TopicName, Readable: "false"}
		if err := a.Do(ctx, addr, remoting.ReqUpdateAndGetGroupForbidden, h, nil); err != nil {
			return err
		}
	}
	if t.missing {
		if err := a.UpdateTopic(ctx, addr, t.config); err != nil {
			return fmt.Errorf("%w; --exclude leaves it out", err)
		}
	}
	return Each(t.modes, func(m remoting.RequestMode) error {
		return a.Do(ctx, addr, remoting.ReqSetMessageRequestMode, nil, remoting.EncodeBody(&m))
	})
}

// beginGroups gives the groups of a topic their offsets. Gantry does a group's queues at once and
// durably. Other brokers get a commit for each queue, and the time javaLead to save them.
func (a *Admin) beginGroups(ctx context.Context, addr string, t topicSpread) error {
	if t.ends != nil {
		return a.beginGroupsAtEnds(ctx, t)
	}
	topic := t.config.TopicName
	for _, b := range t.begin {
		req := remoting.NewRequest(remoting.ReqUpdateConsumerOffset, &remoting.UpdateOffsetRequest{ConsumerGroup: b.group, Topic: topic, QueueID: b.queues[0]})
		req.Ext.Set(ownfield.Begin, "true")
		req.Ext.Set(ownfield.Reset, "true")
		if len(b.versions) > 0 {
			req.Body, _ = json.Marshal(b.versions) // numbers and text cannot fail
		}
		resp, err := a.Invoke(ctx, addr, req)
		if err == nil && resp.Ext.Value(ownfield.Begin) == "" {
			err = Each(b.queues[1:], func(id int32) error {
				return a.Commit(ctx, b.group, QueueRef{Topic: topic, QueueID: id, Addr: addr}, 0)
			})
		}
		if err != nil {
			return fmt.Errorf("offsets of group %s: %w", b.group, err)
		}
	}
	return nil
}

func (a *Admin) beginGroupsAtEnds(ctx context.Context, t topicSpread) error {
	for _, b := range t.begin {
		for _, q := range t.ends {
			if !slices.Contains(b.queues, q.QueueID) {
				continue
			}
			if err := a.Commit(ctx, b.group, q.QueueRef, q.MaxOffset); err != nil {
				return fmt.Errorf("offsets of group %s: %w", b.group, err)
			}
		}
	}
	return nil
}

// openTopic reads the topic again, so that it undoes no change that was made during the lead time.
func (a *Admin) openTopic(ctx context.Context, addr string, t topicSpread) error {
	config, ok, err := a.TopicConfigAt(ctx, addr, t.config.TopicName)
	switch {
	case err != nil:
		return err
	case !ok:
		return fmt.Errorf("%s no longer has it", addr)
	case !IsUnopened(config):
		return nil
	}
	config.Perm, config.Attributes = t.perm, nil
	config.TopicSysFlag &^= topicFlagSpreading
	return a.UpdateTopic(ctx, addr, config)
}

// The times for which new queues can be read before they can be written.
const (
	// A member that broadcasts keeps its own offsets, and may begin a new queue at its end. So the queue
	// must still be empty when the member has fetched the route (30 s) and has rebalanced (20 s).
	broadcastLead = time.Minute
	// A Java broker saves its offsets every 5 s, and its slaves copy them every 10 s.
	javaLead = 15 * time.Second
	// rocketmq-client-go 2.1.2 takes up new queues before their broker's address, and fails a send in
	// between. No send may fail in a move from Java, so producers first get a route (30 s) with the address.
	moveLead = 35 * time.Second
)

// HasWork reports whether the plan changes anything.
func (p SpreadPlan) HasWork() bool {
	return len(p.topics) > 0 || slices.ContainsFunc(p.Items, SpreadItem.Changes)
}
