package lite

import (
	"context"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// emptyChecks is how many checks in a row must find a lite topic without messages before it expires.
const emptyChecks = 6

// An Expiry finds the lite topics that are to be removed. One goroutine uses it.
type Expiry struct {
	// TTL returns how long the lite topics of a parent outlive their last message; 0 is for ever.
	TTL func(parent string) time.Duration
	// LastStoreTime reads the time of a queue's newest message from the disk.
	LastStoreTime func(queue string, id int32) (ms int64, err error)
	// IsUnread reports whether a bound group has an offset before the end of the queue.
	IsUnread func(parent string, q store.QueueInfo) bool

	seen map[string]observation // by the last check
}

type observation struct {
	end message.QueueOffset
	// written is the time of a message in the queue, or 0. The newest is at least as young, so
	// the disk is read only once in a TTL.
	written int64
	empty   int // checks in a row
}

// Check returns those of the LMQs that are expired lite topics.
func (e *Expiry) Check(ctx context.Context, queues []store.QueueInfo, now int64) (expired []store.QueueInfo) {
	seen := make(map[string]observation)
	for _, q := range queues {
		if ctx.Err() != nil {
			return nil
		}
		parent, _, ok := message.ParseLiteQueue(q.Topic)
		if !ok {
			continue
		}
		o := e.seen[q.Topic]
		if q.MaxOffset != o.end || q.MinOffset < q.MaxOffset {
			o.end, o.empty = q.MaxOffset, 0
		}
		if q.MinOffset >= q.MaxOffset {
			o.empty++
		}
		if o.empty >= emptyChecks || e.hasOutlived(parent, q, &o, now) {
			expired = append(expired, q)
		} else {
			seen[q.Topic] = o
		}
	}
	e.seen = seen
	return expired
}

// hasOutlived reports whether a lite topic is read and older than its TTL. One that cannot be read stays.
func (e *Expiry) hasOutlived(parent string, q store.QueueInfo, o *observation, now int64) bool {
	ttl := e.TTL(parent).Milliseconds()
	if ttl <= 0 || now-o.written <= ttl || e.IsUnread(parent, q) {
		return false
	}
	written, err := e.LastStoreTime(q.Topic, q.QueueID)
	if err != nil {
		return false
	}
	o.written = written
	return now-written > ttl
}

// Expire removes expired lite topics while the broker is the master, until ctx ends.
// Their subscriptions stay, so the message that creates one again is delivered at once.
func (t *Topics) Expire(ctx context.Context) {
	expiry := Expiry{TTL: t.ttl, LastStoreTime: t.env.Store.LastStoreTime}
	for t.env.Enabled && base.Sleep(ctx, settings.LiteExpiryInterval.Of(t.env.Settings())) {
		if t.env.Pops.CheckStarted() != nil || time.Since(t.start) < settings.MinLiteTTL.Of(t.env.Settings()) {
			continue
		}
		expiry.IsUnread = t.unreadTest()
		expired := expiry.Check(ctx, t.env.Store.LightQueues(""), t.env.Now())
		if len(expired) == 0 {
			continue
		}
		err := t.env.Administer(ctx, func() error {
			return t.env.Store.RemoveIdleLightQueues(ctx, expired, func(names []string) error {
				t.env.Log.Info("expired lite topics removed", "count", len(names))
				return t.env.Forget(names)
			})
		})
		if err != nil && ctx.Err() == nil {
			t.env.Log.Warn("the removal of expired lite topics is incomplete", "err", err)
		}
	}
}

func (t *Topics) ttl(parent string) time.Duration {
	config, err := t.Parent(parent)
	if err != nil || metadata.LiteExpiration(config) <= 0 {
		return 0
	}
	return max(metadata.LiteExpiration(config), settings.MinLiteTTL.Of(t.env.Settings()))
}

// unreadTest returns an Expiry.IsUnread for one check. It reports whether a bound group has not
// reached the end of a lite topic in which it has an offset or a subscriber. It asks the few bound
// groups, because finding the groups of an LMQ takes a walk through the offsets of many others.
func (t *Topics) unreadTest() func(parent string, q store.QueueInfo) bool {
	bound := make(map[string][]string)
	return func(parent string, q store.QueueInfo) bool {
		if _, known := bound[parent]; !known {
			bound[parent] = t.env.Groups.BoundTo(parent)
		}
		subscribers := t.Subscribers(q.Topic)
		return slices.ContainsFunc(bound[parent], func(group string) bool {
			off, reads := t.env.Offsets.Query(group, q.Topic, 0)
			reads = reads || slices.ContainsFunc(subscribers, func(c Client) bool { return c.Group == group })
			return reads && off < int64(q.MaxOffset)
		})
	}
}

// ExpireClients forgets silent lite consumers until ctx ends. It also has wildcard groups look
// at all lite topics again, as other clients do whenever they repeat their set. That finds an
// offset which a commit has lowered.
func (t *Topics) ExpireClients(ctx context.Context) {
	for t.env.Enabled && base.Sleep(ctx, settings.LiteClientInterval.Of(t.env.Settings())) {
		t.DropSilent(t.env.Now() - settings.LiteClientTimeout.Of(t.env.Settings()).Milliseconds())
		t.Rescan(func(c Client) bool { return c.ID == Everyone })
	}
}
