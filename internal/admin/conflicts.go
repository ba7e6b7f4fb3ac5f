package admin

import (
	"context"
	"fmt"
	"slices"

	"github.com/gantrymq/gantry/internal/admin/phrase"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
)

// Conflicts are what differing subscriptions cost a group with subscription.conflict=wait.
type Conflicts struct {
	// WaitingQueues stand before a message that only another subscription wants.
	WaitingQueues int64 `json:"waitingQueues"`
	// Skipped counts the messages of each topic's last series of skips, although a subscription wanted them.
	Skipped int64 `json:"skipped"`
}

// WaitingForSubscribers returns the copies of a group that have subscription.conflict=wait.
func WaitingForSubscribers(copies []GroupCopy) []GroupCopy {
	return slices.DeleteFunc(slices.Clone(copies), func(c GroupCopy) bool { return metadata.SubscriptionWait(&c.Config) <= 0 })
}

// GroupConflicts sums up the conflicts of a group on the brokers where it waits. It returns nil if
// it waits on none of the copies.
func (a *Admin) GroupConflicts(ctx context.Context, copies []GroupCopy) (*Conflicts, error) {
	waiting := WaitingForSubscribers(copies)
	if len(waiting) == 0 {
		return nil, nil
	}
	parts, err := Gather(waiting, func(c GroupCopy) ([]Conflicts, error) { return One(a.conflictsAt(ctx, c.Broker, c.Config.GroupName)) })
	sum := new(Conflicts)
	for _, p := range parts {
		sum.WaitingQueues += p.WaitingQueues
		sum.Skipped += p.Skipped
	}
	return sum, err
}

func (a *Admin) conflictsAt(ctx context.Context, b Broker, group string) (c Conflicts, err error) {
	r, err := a.FullRuntime(ctx, b.Addr)
	if err != nil {
		return c, err
	}
	for key, sum := range map[string]*int64{ownfield.SubscriptionWaits: &c.WaitingQueues, ownfield.SubscriptionSkips: &c.Skipped} {
		var all []base.Incident
		if err := r.Decode(key, &all); err != nil {
			return c, fmt.Errorf("%s of broker %s: %w", key, b.Name, err)
		}
		for _, n := range all {
			if n.Group == group {
				*sum += n.Count
			}
		}
	}
	return c, nil
}

// noteIdleWait says so if a change sets a subscription.wait that has no effect.
func noteIdleWait(w *groupWeighing) {
	before, after := w.Config.Attributes[metadata.AttrSubscriptionWait], w.After.Attributes[metadata.AttrSubscriptionWait]
	if after != "" && after != before && metadata.SubscriptionWait(&w.After) == 0 {
		w.plan.note(phrase.Of("subscription.wait has no effect without --subscription-conflict wait"))
	}
}
