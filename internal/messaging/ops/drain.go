package ops

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/gantrymq/gantry/internal/messaging/drain"
	"github.com/gantrymq/gantry/internal/messaging/lookup"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/drainwire"
	"github.com/gantrymq/gantry/internal/rpc/remark"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// ErrDraining rejects a send to a broker that is being taken out. Another broker may take it.
var ErrDraining = fmt.Errorf("the broker is draining: %w", ErrForbidden)

func newDrain(b *Broker) *drain.Tracker {
	env := &b.env
	return drain.New(drain.Env{
		Store: env.Store, Topics: env.Topics, Groups: env.Groups, Offsets: env.Offsets, Static: env.Static, Clients: env.Clients,
		Limits: b.limits, DelayLevels: b.delayLevels, Now: env.Now, Administer: b.publisher.Administer, IsArchived: b.queues.Covers, HasLeft: b.HasLeft,
		Flights: b.pops.Flights, Admitted: b.pops.Admitted, EachOpen: b.transactions.EachOpen, IsUnserved: b.retries.IsUnserved, LiteSubscribers: b.lites.Subscribers,
		CheckServing: func() error { return cmp.Or(b.checkMaster(), b.pops.CheckStarted()) },
		IsReadable:   func() bool { return settings.BrokerPermission.Of(env.Settings())&remoting.PermRead != 0 },
		HasProducer:  func(group, topic string) bool { return env.FindProducer(group, topic) != nil },
		Report: func(ctx context.Context, build func(drain.Report)) {
			b.lookup.Report(ctx, func(r *lookup.Report) { build(r) })
		},
	})
}

// Drain returns the part that has the grace and the inventory of a drain.
func (b *Broker) Drain() *drain.Tracker { return b.drain }

// SetDrain begins or ends the drain of this broker. Repeating it does not restart drainwire.Grace.
func (b *Broker) SetDrain(ctx context.Context, mode drainwire.Mode) error {
	return b.publisher.AdministerThen(ctx, func() error {
		if mode == drainwire.Off {
			b.env.Topics.EndDrain()
		} else {
			b.env.Topics.BeginDrain(b.env.Now(), mode == drainwire.Forced)
		}
		return b.env.Topics.Commit()
	}, func() { b.env.PermissionChanged(ctx) })
}

// admitWhileDraining rejects a producer's message after the grace. Consumers send retries and dead
// letters too, and would otherwise be stuck with the messages that the drain waits for.
func (b *Broker) admitWhileDraining(topic string) error {
	d := b.env.Topics.Drain()
	if d == nil || metadata.IsRetryTopic(topic) || strings.HasPrefix(topic, message.DLQPrefix) || b.drain.ExtendGrace(d) {
		return nil
	}
	return b.drainRefusal()
}

func (b *Broker) drainRefusal() error {
	return errorf(ErrDraining, "broker %s %s", settings.BrokerName.Of(b.env.Settings()), remark.Draining)
}
