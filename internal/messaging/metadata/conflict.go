package metadata

import (
	"strconv"
	"time"

	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// The attributes of a group whose members may subscribe differently. RocketMQ does not have them.
const (
	AttrSubscriptionConflict = "subscription.conflict"
	AttrSubscriptionWait     = "subscription.wait"
)

// The values of AttrSubscriptionConflict. ConflictSkip is what RocketMQ does. See ConflictPolicy for a group
// without the attribute.
const (
	ConflictSkip = "skip"
	ConflictWait = "wait"
)

// The default and the bounds of AttrSubscriptionWait.
const (
	DefaultSubscriptionWait = 10 * time.Minute
	minSubscriptionWait     = time.Second
	maxSubscriptionWait     = 72 * time.Hour
)

// ParseSubscriptionWait reads a value of AttrSubscriptionWait.
func ParseSubscriptionWait(value string) (time.Duration, error) {
	d, err := time.ParseDuration(value)
	if err != nil || d < minSubscriptionWait || d > maxSubscriptionWait {
		return 0, invalid(strconv.Quote(value), " is not a time from 1s to 72h with its unit, such as 90s or 10m")
	}
	return d, nil
}

func checkSubscriptionWait(value string) error {
	_, err := ParseSubscriptionWait(value)
	return err
}

// DefaultAbsence is how long a subscription without a member counts in a group without
// AttrSubscriptionConflict. With the time that a consumer needs to continue, a queue stops for less than a minute.
const DefaultAbsence = 55 * time.Second

// A ConflictPolicy says what a group does with a message that only some of its members want. The zero
// value skips it.
type ConflictPolicy struct {
	// Wait is how long the message waits for such a member.
	Wait time.Duration
	// IsStrict says that the user has set ConflictWait. Such a group also waits while its brokers cannot
	// know all its subscriptions, as after a restart. Other groups wait only while two are known.
	IsStrict bool
}

// Waits reports whether messages may wait for another member.
func (p ConflictPolicy) Waits() bool { return p.Wait > 0 }

// IsDefault reports whether the group waits only while it is known to have different subscriptions.
func (p ConflictPolicy) IsDefault() bool { return p.Waits() && !p.IsStrict }

// Absence returns how long a subscription counts after its last member has left.
func (p ConflictPolicy) Absence() time.Duration {
	if p.IsDefault() {
		return DefaultAbsence
	}
	return p.Wait
}

// ConflictPolicyOf returns the policy of a group. A bad value, which only an edited file can have,
// counts as the default.
func ConflictPolicyOf(g *remoting.GroupConfig) ConflictPolicy {
	choice := g.Attributes[AttrSubscriptionConflict]
	p := ConflictPolicy{Wait: DefaultSubscriptionWait, IsStrict: choice == ConflictWait}
	// Unrelated tools share a built-in group, and the groups for LMQs are too many to follow.
	if choice == ConflictSkip || (!p.IsStrict && (IsBuiltInGroup(g.GroupName) || message.IsLight(g.GroupName))) {
		return ConflictPolicy{}
	}
	if value, ok := g.Attributes[AttrSubscriptionWait]; ok {
		if d, err := ParseSubscriptionWait(value); err == nil {
			p.Wait = d
		}
	}
	return p
}

// WaitingStrictly returns the groups whose ConflictPolicy is strict.
func (g *Groups) WaitingStrictly() map[string]bool {
	all := make(map[string]bool)
	for name, e := range g.table.all() {
		if ConflictPolicyOf(&e.config).IsStrict {
			all[name] = true
		}
	}
	return all
}
