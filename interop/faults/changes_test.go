//go:build interop && linux

package faults

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/remoting"
)

// An entry is the state of a topic or a group. The zero value is one that does not exist.
type entry struct {
	number  int32         // a topic's queues, or a group's retries
	kind    string        // a topic's message type, or whether a group is ordered
	offsets [queues]int64 // the ends of a topic's first queues, or a group's offsets in Faults
}

// A change is an administrator's request, with the state that it leads to.
type change struct {
	what     string
	after    entry
	done     bool // if not, the outcome is unknown
	answered time.Time
}

func (c change) String() string {
	return fmt.Sprintf("\n\t%s %s %v, done: %t", c.answered.Format(clock), c.what, c.after, c.done)
}

// A subject is a topic or a group with its changes. A change that has failed is the last
// one: the request may still be on its way, and would overwrite any later change.
type subject struct {
	name    string
	isGroup bool
	changes []change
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
	last := s.changes[len(s.changes)-1]
	// A deletion has several steps, and a crash may come between them.
	interrupted := !last.done && last.after == entry{}
	if got == last.after || got == s.lastDone() || interrupted {
		return nil
	}
	return fmt.Errorf("change lost: %s is %v after%v", s.name, got, s.changes)
}

// administer changes a few topics and groups at a time. It leaves each alone after some
// changes, so that no later change hides the loss of an earlier one.
func (l *load) administer(ctx context.Context, client *remoting.Client) {
	const atATime = 8
	var open []*subject
	for n, failed := 0, false; base.Sleep(ctx, 5*pace); n++ {
		addr := l.route(client, false)
		if addr == "" {
			continue
		}
		s := &subject{name: fmt.Sprint("Changed", n), isGroup: rand.IntN(3) == 0}
		// New subjects take the failures, so that the others live to see the next master.
		if !failed && len(open) >= atATime {
			i := rand.IntN(len(open))
			s = open[i]
			open = slices.Delete(open, i, i+1)
		}
		request := l.changeTopic
		if s.isGroup {
			request = l.changeGroup
		}
		sent := time.Now()
		what, after, err := request(client, addr, s.name, s.lastDone())
		failed = err != nil
		l.mu.Lock()
		if len(s.changes) == 0 {
			l.history.subjects = append(l.history.subjects, s)
		}
		s.changes = append(s.changes, change{what, after, !failed, time.Now()})
		if !failed {
			l.history.changesDone++
			l.history.lastChangeSent = sent
		}
		l.mu.Unlock()
		if !failed && rand.IntN(6) > 0 {
			open = append(open, s)
		}
	}
}

// changeTopic creates, updates, deletes or sends to a topic.
func (l *load) changeTopic(client *remoting.Client, addr, name string, e entry) (what string, after entry, err error) {
	switch lot := rand.IntN(6); {
	case e == entry{} || lot == 0:
		e.number, e.kind = queues+rand.Int32N(6), []string{"NORMAL", "FIFO", "MIXED"}[rand.IntN(3)]
		return "update", e, updateTopic(client, addr, name, e.number, "+message.type="+e.kind)
	case lot <= 2:
		return "delete", entry{}, ask(client, addr, remoting.ReqDeleteTopicInBroker, &remoting.DeleteTopicRequest{Topic: name}, "", nil)
	}
	queue := rand.IntN(queues)
	e.offsets[queue]++
	_, err = send(client, addr, name, queue, "", name)
	return "send", e, err
}

// changeGroup creates, updates, deletes or resets a group.
func (l *load) changeGroup(client *remoting.Client, addr, name string, e entry) (what string, after entry, err error) {
	target, ok := l.resetTarget()
	switch lot := rand.IntN(6); {
	case e == entry{} || lot == 0 || !ok:
		g := remoting.GroupConfig{GroupName: name, ConsumeEnable: true, RetryQueueNums: 1, RetryMaxTimes: 1 + rand.Int32N(100), ConsumeMessageOrderly: rand.IntN(2) == 0}
		e.number, e.kind = g.RetryMaxTimes, fmt.Sprint(g.ConsumeMessageOrderly)
		return "update", e, ask(client, addr, remoting.ReqUpdateAndCreateSubscriptionGroup, nil, string(remoting.EncodeBody(&g)), nil)
	case lot == 1:
		return "delete", entry{}, ask(client, addr, remoting.ReqDeleteSubscriptionGroup, &remoting.DeleteGroupRequest{GroupName: name, CleanOffset: true}, "", nil)
	}
	e.offsets[target.queue] = int64(target.offset)
	h := remoting.ResetOffsetRequest{Topic: topic, Group: name, QueueID: int32(target.queue), Offset: int64(target.offset), IsForce: true}
	return "reset", e, ask(client, addr, remoting.ReqInvokeBrokerToResetOffset, &h, "", nil)
}

// resetTarget returns a message that is too old for a power cut to take it. A broker that
// has lost the end of a queue rightly lowers the offsets in it.
func (l *load) resetTarget() (ack, bool) {
	const newer, choices = 200, 1000
	l.mu.Lock()
	defer l.mu.Unlock()
	old := len(l.history.acks) - newer
	if old <= 0 {
		return ack{}, false
	}
	return l.history.acks[old-1-rand.IntN(min(old, choices))], true
}

// changedSince returns nil if a change that was sent after a time is done.
func (l *load) changedSince(t time.Time) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.history.lastChangeSent.After(t) {
		return errors.New("no change is done")
	}
	return nil
}

func TestCheckFindsLostChanges(t *testing.T) {
	a, b, absent := entry{number: 3}, entry{number: 4}, entry{}
	for _, c := range []struct {
		last change // follows a change to a that is done
		got  entry
		want string
	}{
		{change{after: b, done: true}, b, "<nil>"},
		{change{after: b, done: true}, a, "change lost"},
		{change{after: b}, a, "<nil>"},
		{change{after: b}, b, "<nil>"},
		{change{after: b}, absent, "change lost"},
		{change{after: absent, done: true}, a, "change lost"},
		{change{after: absent}, b, "<nil>"},
	} {
		s := subject{changes: []change{{after: a, done: true}, c.last}}
		if err := s.check(c.got); !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}
