package catalog

import (
	"context"
	"fmt"
	"slices"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/phrase"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
)

// Conflicts are what differing subscriptions cost a group.
type Conflicts struct {
	// WaitingQueues stand before a message that only another subscription wants.
	WaitingQueues int64 `json:"waitingQueues"`
	// Skipped counts the messages of each topic's last series of skips, although a subscription wanted them.
	Skipped int64 `json:"skipped"`
}

// WaitingForSubscribers returns the copies of a group that do not have subscription.conflict=skip.
func WaitingForSubscribers(copies []GroupCopy) []GroupCopy {
	return slices.DeleteFunc(slices.Clone(copies), func(c GroupCopy) bool { return !metadata.ConflictPolicyOf(&c.Config).Waits() })
}

// GroupConflicts sums up the conflicts of a group on the brokers where it waits. It returns nil if
// there are none to tell of, unless the group has subscription.conflict=wait.
func GroupConflicts(ctx context.Context, a *admin.Admin, copies []GroupCopy) (*Conflicts, error) {
	waiting := WaitingForSubscribers(copies)
	if len(waiting) == 0 {
		return nil, nil
	}
	parts, err := admin.Gather(waiting, func(c GroupCopy) ([]Conflicts, error) {
		return admin.One(conflictsAt(ctx, a, c.Broker, c.Config.GroupName))
	})
	sum := new(Conflicts)
	for _, p := range parts {
		sum.WaitingQueues += p.WaitingQueues
		sum.Skipped += p.Skipped
	}
	isStrict := slices.ContainsFunc(waiting, func(c GroupCopy) bool { return metadata.ConflictPolicyOf(&c.Config).IsStrict })
	switch {
	case isStrict:
		return sum, err
	case *sum == Conflicts{}: // a user who may see only the group is rejected, and that must not fail its description
		return nil, nil
	}
	return sum, nil
}

func conflictsAt(ctx context.Context, a *admin.Admin, b admin.Broker, group string) (c Conflicts, err error) {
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
	if after != "" && after != before && !metadata.ConflictPolicyOf(&w.After).Waits() {
		w.plan.note(phrase.Of("subscription.wait has no effect with --subscription-conflict skip"))
	}
}
