package cli

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/catalog"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/remoting"
)

// A groupStart counts the queues of a topic in which a group has an offset, and those in which it has none.
type groupStart struct{ begun, fresh int }

// start leaves out the queues of a broker that fails. Reading them reports that.
func (p groupProbe) start(ctx context.Context) (s groupStart) {
	route, err := p.c.Route(ctx, p.topic)
	if err != nil {
		return s
	}
	var failing sync.Map // by broker
	haveBegun, _ := admin.Gather(route.ReadQueues(), func(q remoting.MessageQueue) ([]bool, error) {
		if _, fails := failing.Load(q.BrokerName); fails {
			return nil, nil
		}
		_, ok, err := p.c.CommittedOffset(ctx, p.group, q)
		if err != nil {
			failing.Store(q.BrokerName, true)
			return nil, err
		}
		return []bool{ok}, nil
	})
	for _, hasBegun := range haveBegun {
		if hasBegun {
			s.begun++
		} else {
			s.fresh++
		}
	}
	return s
}

// isMissing reports whether all of some masters say that they lack the group.
func (p groupProbe) isMissing(ctx context.Context, masters []string) bool {
	a := admin.New(p.c)
	for _, addr := range masters {
		_, ext, err := admin.AskWithAdditions[remoting.ConsumeStats](ctx, a, addr, remoting.ReqGetConsumeStats, &remoting.ConsumeStatsRequest{ConsumerGroup: p.group, Topic: p.topic})
		if err != nil {
			return false
		}
		has, isGantry := ext.Get(ownfield.HasGroup)
		exists := has == "true"
		if !isGantry {
			_, exists, err = a.GroupConfigAt(ctx, addr, p.group)
		}
		if exists || err != nil {
			return false
		}
	}
	return len(masters) > 0
}

// createAsClient creates a named group that no broker has, as the first receive of an application would: a
// broker makes it ordered by queue if the topic is a FIFO topic. A pull would leave it unordered for good.
// Failures show again when the group reads.
func (p groupProbe) createAsClient(ctx context.Context) {
	route, err := p.c.Route(ctx, p.topic)
	if err != nil || p.group == metadata.ReceiveGroup {
		return
	}
	// A group that reads other topics at other brokers must not become ordered at these.
	holders, err := admin.New(p.c).GroupBrokers(ctx, p.group)
	all := append(p.masters(ctx), admin.Map(holders, func(b admin.Broker) string { return b.Addr })...)
	slices.Sort(all)
	if err != nil || !p.isMissing(ctx, slices.Compact(all)) {
		return
	}
	for _, broker := range route.Brokers() {
		if addr, err := route.Master(broker); err == nil {
			_ = p.c.AwaitMessages(ctx, addr, broker, p.group, p.topic, true, 0)
		}
	}
}

// checkNewGroup tells the user of a group name that may be mistyped. If the group must exist, its absence is an error.
func (a *app) checkNewGroup(ctx context.Context, p groupProbe, mustExist bool) error {
	if p.group == metadata.ReceiveGroup || !p.isMissing(ctx, p.masters(ctx)) {
		return nil
	}
	if err := catalog.GroupKind.Valid(p.group); err != nil {
		return err
	}
	hint := catalog.GroupKind.Suggest(ctx, admin.New(p.c), p.group)
	if mustExist {
		return &exitError{exitFound, fmt.Errorf("group %q does not exist%s", p.group, hint)}
	}
	if hint != "" {
		a.note("group %q is new%s", p.group, hint)
	}
	return nil
}

// noteFreshQueues says what a look shows of the queues in which the group has no offset.
func (a *app) noteFreshQueues(group string, s groupStart, opts client.ConsumerOptions) {
	if s.fresh == 0 || opts.From == remoting.FromFirstOffset {
		return
	}
	shown := "they are shown from where its consumer would start"
	if opts.FromStrict {
		shown = "only their new messages are shown"
	}
	a.note("group %s has no offset in %d of %d queues, so %s; --from-earliest shows all", group, s.fresh, s.begun+s.fresh, shown)
}

// noteBegun says that --from-earliest has no effect on a group that has an offset in every queue.
func (a *app) noteBegun(group, topic string) {
	a.note("group %s has begun %s already, so it continues where it is, in spite of --from-earliest; "+
		"\"gantry tail\" shows earlier messages, and \"gantry group seek\" moves the group back", group, topic)
}

// withTopicHint replaces a name server's rejection of a topic by words for somebody who has mistyped it.
func withTopicHint(ctx context.Context, c *client.Client, topic string, err error) error {
	if !admin.HasCode(err, remoting.CodeTopicNotExist) {
		return err
	}
	return fmt.Errorf("topic %q does not exist%s", topic, catalog.TopicKind.Suggest(ctx, admin.New(c), topic))
}
