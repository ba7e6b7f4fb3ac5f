package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/testkit/sim/model"
)

// An entry is the state of a subject. The zero value is one that does not exist.
type entry struct {
	number  int32         // a topic's queues, a group's retries, or a mode's shared queues
	kind    string        // a topic's message type, whether a group is ordered, a mode, or a password
	policy  string        // what a user's policy decides
	offsets [queues]int64 // the ends of a topic's first queues, or a group's offsets in Faults
}

func (e entry) String() string {
	if e == (entry{}) {
		return "absent"
	}
	return fmt.Sprintf("there with the number %d%s%s and the offsets %d", e.number, inBrackets(e.kind), inBrackets(e.policy), e.offsets)
}

// A change is an administrator's request, with the state that it leads to.
type change struct {
	what     string
	after    entry
	done     bool // if not, the outcome is unknown
	answered time.Time
}

func (c change) String() string {
	return fmt.Sprintf("\n\t%s %s %s; it is then %v", c.answered.Format(model.Clock), c.what, map[bool]string{true: "succeeds", false: "fails"}[c.done], c.after)
}

// A subject is something that the administrator changes. A change that has failed is the last
// one: the request may still be on its way, and would overwrite any later change.
type subject struct {
	name    string
	kind    *subjectKind
	changes []change
	// isUnknown says that an accepted loss may have undone some of its changes.
	isUnknown bool
	// kept is how many of the first changes are older than every such loss.
	kept int
}

// lastDone returns the state after the last change that was reported as done.
func (s *subject) lastDone() entry {
	for _, c := range slices.Backward(s.changes) {
		if c.done {
			return c.after
		}
	}
	return entry{}
}

// check returns an error unless the changes can have led to a state.
func (s *subject) check(got entry) error {
	if len(s.changes) == 0 || s.isUnknown && s.mayHaveGoneBackTo(got) {
		return nil
	}
	last := s.changes[len(s.changes)-1]
	// A deletion has several steps, and a crash may come between them.
	interrupted := !last.done && last.after == entry{}
	if got == last.after || got == s.lastDone() || interrupted {
		return nil
	}
	return fmt.Errorf("change lost: %s is %v after %s", s.name, got, describeAll(s.changes, change.String))
}

// mayHaveContinued reports whether a topic has the offsets of a deleted one after a creation that has failed. A slave
// that is promoted during a creation may have the topic and not yet know that it begins at 0, so it continues them.
// And a master continues the queues before it creates the topic, so its crash may leave them without one.
func (s *subject) mayHaveContinued(got entry) bool {
	n := len(s.changes)
	if n < 3 || s.isUnknown || s.changes[n-1].done || s.changes[n-2].after != (entry{}) {
		return false
	}
	continued := s.changes[n-1].after
	continued.offsets = s.changes[n-3].after.offsets
	return got == continued || got == entry{offsets: continued.offsets}
}

// acceptLoss notes that the changes from a time on may be undone. One that has failed may have taken effect at any time.
func (s *subject) acceptLoss(since time.Time) {
	first := slices.IndexFunc(s.changes, func(c change) bool { return c.answered.UnixMilli() >= since.UnixMilli() || !c.done })
	if first >= 0 && (!s.isUnknown || first < s.kept) {
		s.isUnknown, s.kept = true, first
	}
}

// mayHaveGoneBackTo reports whether a state has what the last kept change or a later one has set. Its
// parts are in different files, and may be of different moments. A creation or a deletion may be half undone.
func (s *subject) mayHaveGoneBackTo(got entry) bool {
	if s.kept == 0 {
		return true
	}
	var hasNumber, hasKind, hasPolicy bool
	for _, c := range s.changes[s.kept-1:] {
		if c.after == (entry{}) {
			return true
		}
		hasNumber, hasKind, hasPolicy = hasNumber || c.after.number == got.number, hasKind || c.after.kind == got.kind, hasPolicy || c.after.policy == got.policy
	}
	return hasNumber && hasKind && hasPolicy
}

// mayHaveLostDeletion reports whether a subject was deleted, and an accepted loss may have undone that.
func (g *group) mayHaveLostDeletion(name string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.ContainsFunc(g.subjects, func(s *subject) bool {
		return s.name == name && s.isUnknown && slices.ContainsFunc(s.changes, func(c change) bool { return c.after == entry{} })
	})
}

func (g *group) newSubject(kind *subjectKind) *subject {
	s := &subject{name: fmt.Sprint(kind.name, "-", g.name, "-", g.lastID.Add(1)), kind: kind}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.subjects = append(g.subjects, s)
	return s
}

// change makes a change of a subject, and reports whether another may follow.
func (g *group) change(s *subject, ask func(before entry) (what string, after entry, err error)) bool {
	g.mu.Lock()
	before, isOver := s.lastDone(), s.isUnknown || slices.ContainsFunc(s.changes, func(c change) bool { return !c.done })
	g.mu.Unlock()
	if isOver {
		return false
	}
	what, after, err := ask(before)
	g.mu.Lock()
	defer g.mu.Unlock()
	s.changes = append(s.changes, change{what, after, err == nil, time.Now()})
	if err == nil {
		g.outcome.Changes[s.kind.name]++
	}
	return err == nil
}

// administer changes a few subjects at a time. It leaves each alone after some
// changes, so that no later change hides the loss of an earlier one.
func (g *group) administer(ctx context.Context, c *client) {
	const atATime = 8
	kinds := []*subjectKind{topicKind, topicKind, topicKind, groupKind, groupKind, staticKind, modeKind, forbiddenKind}
	if g.plan.has(Users) {
		kinds = append(kinds, userKind, userKind, userKind, userKind)
	}
	var open []*subject
	for failed := false; g.rest(ctx, 6); {
		if failed {
			g.rest(ctx, 12)
		}
		addr := c.master()
		if addr == "" {
			continue
		}
		var s *subject
		// New subjects take the failures, so that the others live to see the next master.
		if i := rand.IntN(len(open) + 1); !failed && len(open) >= atATime && i < len(open) {
			s = open[i]
			open = slices.Delete(open, i, i+1)
		} else {
			s = g.newSubject(kinds[rand.IntN(len(kinds))])
		}
		failed = !g.change(s, func(e entry) (string, entry, error) { return s.kind.change(g, c, addr, s.name, e) })
		if !failed && rand.IntN(6) > 0 {
			open = append(open, s)
		}
	}
}
