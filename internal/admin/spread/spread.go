// Package spread gives a broker the users, groups and topics of the other brokers of its cluster.
//
// Prepare turns a Request into a Plan and changes nothing; CarryOut makes the changes. This package
// chooses what the broker gets and copies the users. A catalog.Extension creates the groups and topics in an
// order in which no group skips a message, so a spread may stop at any point and be repeated.
package spread

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/compare"
)

// CarryOut makes the changes of a plan, unless that has a Refusal. After an error, a new plan has what is left.
func CarryOut(ctx context.Context, env Env, p Plan) error {
	if err := p.Refusal(); err != nil || !p.HasWork() {
		return err
	}
	if err := carryOut(ctx, env, p); err != nil {
		// The cause is not wrapped: it is neither a partial result nor something that was not found.
		return fmt.Errorf("the spread to %s is not complete; run it again to continue: %v", p.Target.Name, err)
	}
	return nil
}

func carryOut(ctx context.Context, env Env, p Plan) error {
	if err := create(ctx, env, p); err != nil {
		return err
	}
	// A group may have begun to read a topic since the plan was made. One that begins from now on finds
	// the new queues in its first route.
	now, err := Prepare(ctx, env, p.Again())
	if err != nil {
		return err
	}
	if err := p.checkCreated(now); err != nil {
		return err
	}
	if err := create(ctx, env, now); err != nil {
		return err
	}
	if err := env.BeginGroups(ctx, &now.work); err != nil {
		return err
	}
	return env.Open(ctx, &now.work)
}

// Again returns the Request for a later plan that creates no other topics than p.
func (p Plan) Again() Request {
	s := p.asked
	s.IfNew, s.planned = false, make(map[string]bool)
	for _, t := range p.work.Topics {
		s.planned[t.Name()] = true
	}
	return s
}

// Covers reports whether p has shown every change that a later plan makes, and every difference that it accepts.
func (p Plan) Covers(later Plan) bool {
	changed := make(map[string]bool)
	for _, item := range p.Items {
		changed[item.Kind+" "+item.Name] = item.Changes()
	}
	for _, item := range later.Items {
		if item.Changes() && !changed[item.Kind+" "+item.Name] {
			return false
		}
	}
	accepted := make(map[string]bool)
	for _, lack := range p.Lacks {
		accepted[lack.Text().String()] = true
	}
	for _, lack := range later.Lacks {
		if !accepted[lack.Text().String()] {
			return false
		}
	}
	return true
}

// checkCreated returns an error if a group or topic that p has created is not as planned.
func (p Plan) checkCreated(now Plan) error {
	items := make(map[string]Item)
	for _, item := range now.Items {
		items[item.Kind+" "+item.Name] = item
	}
	return admin.Each(p.Items, func(was Item) error {
		switch is := items[was.Kind+" "+was.Name]; {
		case !was.Changes():
		case is.Action == LeaveOut:
			return fmt.Errorf("topic %s stays closed, because it is now left out: %v", was.Name, is.Why)
		case is.Kind == KindGroup && !is.Why.IsZero():
			// A broker of an earlier RocketMQ accepts the settings of a later one, and drops them.
			return fmt.Errorf("group %s has not kept its settings; the broker's version may not support one: %v", was.Name, is.Why)
		}
		return nil
	})
}

// create creates users, then groups, then topics, so that no client meets a topic before
// its rights and its group.
func create(ctx context.Context, env Env, p Plan) error {
	for _, u := range p.users {
		if _, err := env.ChangeAccess(ctx, u.addr, u.change); err != nil {
			return fmt.Errorf("user %s: %w", u.name, err)
		}
	}
	return env.Create(ctx, &p.work)
}

// HasWork reports whether the plan changes anything.
func (p Plan) HasWork() bool {
	return len(p.work.Topics) > 0 || slices.ContainsFunc(p.Items, Item.Changes)
}

// Refusal returns an error that matches ErrRefused if one of the Lacks loses something and the plan is not forced.
func (p Plan) Refusal() error {
	if !slices.ContainsFunc(p.Lacks, func(l compare.Lack) bool { return l.Loses }) || p.asked.Force {
		return nil
	}
	var b strings.Builder
	for _, l := range p.Lacks {
		fmt.Fprintf(&b, "\n  %v", l.Text())
		for _, c := range l.Commands {
			fmt.Fprintf(&b, "\n    %v", c)
		}
	}
	return fmt.Errorf("%w, and nothing was changed: %s would treat messages differently:%s\nRepeat the command with --force if that is what you want", admin.ErrRefused, p.Target.Name, b.String())
}

// SkippingGroup returns a group and a topic in which that group would skip new messages at the target
// unless the plan is carried out. ok is false if there is none.
func (p Plan) SkippingGroup() (group, topic string, ok bool) { return p.work.SkippingGroup() }
