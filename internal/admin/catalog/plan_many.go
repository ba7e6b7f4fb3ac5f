package catalog

import (
	"context"
	"maps"
	"reflect"
	"slices"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/messaging/lifetime"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
)

// maxList bounds the topics or groups of one request.
const maxList = 2000

// ChangesNothing reports whether the broker already has what the step would write.
func (s Revision[T]) ChangesNothing() bool {
	before, after, k := s.Config, s.After, KindOf[T]()
	if !s.Exists || !maps.Equal(attributesOf(before), attributesOf(after)) {
		return false
	}
	if t, ok := any(&before).(*topicConfig); ok {
		// A write puts a retention into effect that Java has stored, and ends a spread.
		p := lifetime.PolicyOf(t, lifetime.AnyBroker)
		if p.Set != p.Asked && changesAttribute(attributesOf(s.Request), metadata.AttrReserveTime) || t.TopicSysFlag&admin.TopicFlagSpreading != 0 {
			return false
		}
	}
	*k.attributes(&before), *k.attributes(&after) = nil, nil
	return reflect.DeepEqual(before, after)
}

// WriteAll is Write for the steps of many names at one broker. It returns, for each step, the function that
// finishes it and returns its error.
//
// A broker saves and registers its whole table for each request, so the steps go in lists. Those that a list has
// not carried out are then written one by one. That gives each its own error, and serves brokers that know no lists.
func (k planner[T]) WriteAll(ctx context.Context, a *admin.Admin, steps []Revision[T]) []func() error {
	taken, listErr := k.writeLists(ctx, a, slices.DeleteFunc(slices.Clone(steps), func(s Revision[T]) bool { return s.beginsGroups || s.isForced }))
	return admin.Map(steps, func(s Revision[T]) func() error {
		var finish func() error
		err := listErr
		if !taken[k.name(&s.After)] {
			finish, err = k.Write(ctx, a, s)
		} else if err == nil {
			err = k.afterList(ctx, a, s)
		}
		if finish != nil {
			return finish
		}
		return func() error { return err }
	})
}

// writeLists returns the names that need no write of their own. An error concerns all of those, as when the
// broker has made the changes and its slaves have not acknowledged them.
func (k planner[T]) writeLists(ctx context.Context, a *admin.Admin, steps []Revision[T]) (taken map[string]bool, err error) {
	if len(steps) < 2 {
		return nil, nil
	}
	b, sent := steps[0].Broker, 0
	for list := range slices.Chunk(steps, maxList) {
		sent += len(list)
		if err = k.writeList(a, ctx, b.Addr, admin.Map(list, func(s Revision[T]) T { return s.Request })); err != nil {
			break
		}
	}
	// Also a success needs this look, since it does not prove that RocketMQ has gone through the whole list.
	table, readErr := k.TableAt(a, ctx, b.Addr)
	taken = make(map[string]bool)
	isWhole := true
	for i, s := range steps {
		name := k.name(&s.After)
		kept, exists := table[name]
		showsChange := !s.Exists || len(Differences(s.Config, s.After)) > 0
		taken[name] = readErr != nil && i < sent || exists && s.checkKept(kept) == nil && (err == nil || showsChange)
		isWhole = isWhole && (taken[name] || i >= sent)
	}
	switch {
	case readErr != nil && err == nil:
		return taken, notReadBack(b, readErr)
	case isWhole:
		return taken, err
	}
	return taken, nil // the write of the step that has stopped the list reports why
}
