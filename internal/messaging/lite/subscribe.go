package lite

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/gantrymq/gantry/message"
)

var (
	// ErrTooManySubscriptions says that the broker has no room for a Change.
	ErrTooManySubscriptions = errors.New("too many subscriptions to lite topics")
	// ErrWildcard rejects a subscription to one lite topic in a group that consumes all.
	ErrWildcard = errors.New("the group has the attribute lite.sub.wildcard, so its clients cannot choose lite topics")
)

// minClients is the number of clients that is allowed however few subscriptions are.
const minClients = 1 << 16

// A Change adds lite topics to the set of a client.
type Change struct {
	Client
	Queues []string
	// Exclusive says that a lite topic has at most one subscriber in the group.
	Exclusive bool
	// Displaced tells this client, now or later, that another one has a lite topic. It must not wait.
	Displaced func(queue string)
}

// Add adds lite topics to a client's set. In an exclusive group it takes them from other clients.
//
// position may move the group's offset. It is called for each lite topic after the displaced client
// has lost it and before the new one has it, so neither pops from the wrong offset.
func (r *Registry) Add(c Change, position func(queue string, taken bool) error) error {
	r.changing.Lock()
	defer r.changing.Unlock()
	queues := slices.Compact(slices.Sorted(slices.Values(c.Queues)))
	growth := 0
	for _, queue := range queues {
		if !r.has(c.Client, queue) {
			growth++
		}
		growth -= len(r.holders(c, queue))
	}
	if err := r.checkRoom(c.Client, growth); err != nil {
		return err
	}
	for _, queue := range queues {
		holders := r.holders(c, queue)
		for _, s := range holders {
			r.unlink(s, []string{queue})
			s.displaced(queue)
		}
		if err := position(queue, len(holders) > 0); err != nil {
			return err
		}
	}
	r.link(c, queues)
	return nil
}

// Replace makes c.Queues the whole set of a client. It takes no lite topic from another client:
// a client that still lists one has missed its notice, and gets it again.
func (r *Registry) Replace(c Change) error {
	r.changing.Lock()
	defer r.changing.Unlock()
	wanted := make(map[string]bool, len(c.Queues))
	for _, queue := range c.Queues {
		if len(r.holders(c, queue)) > 0 {
			c.Displaced(queue)
		} else {
			wanted[queue] = true
		}
	}
	var former []string
	s := r.clients[c.Client]
	if s != nil {
		former = slices.Collect(maps.Keys(s.queues))
	}
	if err := r.checkRoom(c.Client, len(wanted)-len(former)); err != nil {
		return err
	}
	r.unlink(s, slices.DeleteFunc(former, func(queue string) bool { return wanted[queue] }))
	r.link(c, slices.Sorted(maps.Keys(wanted)))
	return nil
}

// Remove takes lite topics out of a client's set, and calls left for each that was in it.
func (r *Registry) Remove(c Client, queues []string, left func(queue string) error) (err error) {
	r.changing.Lock()
	defer r.changing.Unlock()
	for _, queue := range r.unlink(r.clients[c], queues) {
		err = errors.Join(err, left(queue))
	}
	return err
}

// SubscribeAll subscribes Everyone in a group to all lite topics of the parent, unless that is done.
func (r *Registry) SubscribeAll(group, parent string) {
	c := Client{group, parent, Everyone}
	if r.Knows(c) {
		return
	}
	r.changing.Lock()
	r.mu.Lock()
	s := r.enterLocked(c)
	r.linkLocked(s, message.LiteQueue(parent, ""))
	r.mu.Unlock()
	r.changing.Unlock()
	r.Rescan(func(other Client) bool { return other == c })
}

// Knows reports whether a client has subscribed at this master.
func (r *Registry) Knows(c Client) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.clients[c] != nil
}

// The callers of the following methods hold r.changing.

func (r *Registry) has(c Client, queue string) bool {
	s := r.clients[c]
	return s != nil && s.queues[queue]
}

// holders returns the other clients of an exclusive group that have a lite topic.
func (r *Registry) holders(c Change, queue string) (others []*subscriber) {
	if !c.Exclusive {
		return nil
	}
	for _, s := range r.byQueue[queue] {
		if s.Group == c.Group && s.ID != c.ID {
			others = append(others, s)
		}
	}
	return others
}

func (r *Registry) checkRoom(c Client, growth int) error {
	most := r.env.MaxSubscriptions()
	if growth > 0 && r.pairs+growth > most || r.clients[c] == nil && len(r.clients) >= max(most, minClients) {
		return fmt.Errorf("%w: %d clients have %d, and the limit is %d (maxLiteSubscriptionCount)", ErrTooManySubscriptions, len(r.clients), r.pairs, most)
	}
	more := int64(growth) * pairCost
	if r.clients[c] == nil {
		more += subscriberCost
	}
	if err := r.env.Meter.Check(more); err != nil {
		return fmt.Errorf("%w: %w", ErrTooManySubscriptions, err)
	}
	return nil
}

func (r *Registry) link(c Change, queues []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := r.enterLocked(c.Client)
	s.displaced = c.Displaced
	for _, queue := range queues {
		r.linkLocked(s, queue)
		s.nominate(queue)
	}
	r.env.Wake(c.Client)
}

// unlink is unlinkLocked. s may be nil.
func (r *Registry) unlink(s *subscriber, queues []string) (ended []string) {
	if s == nil {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.unlinkLocked(s, queues)
}
