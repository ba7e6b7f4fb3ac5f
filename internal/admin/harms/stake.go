// Package harms counts the messages that a change would hide, end or reorder. Commands and console
// show the [Stakes], and continue only if there are none or if the user insists.
package harms

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/lags"
	"github.com/gantrymq/gantry/internal/admin/phrase"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
)

// A Stake is a harm that a change would do: it would hide or end messages, or break their order.
type Stake struct {
	// Harm lacks the last argument of its format, which is the count of messages.
	Harm     phrase.Phrase `json:"-"`
	About    string        `json:"-"` // what String begins with, where several topics or groups are changed
	Brokers  []string      `json:"brokers"`
	Messages int64         `json:"messages"`
	Unread   int64         `json:"unread"` // those of Messages that a group has yet to read, or that no group reads
	Err      error         `json:"-"`      // why there may be more

	isUnread bool // the harm concerns only unread messages, and the warning says so
}

// Phrase returns the warning that commands and console give.
func (s Stake) Phrase() phrase.Phrase {
	count := s.count()
	switch {
	case s.Err != nil && s.Messages == 0:
		count = phrase.Of("an unknown number of messages")
	case s.Err != nil:
		count = phrase.Of("at least %s", count)
	case s.Unread < s.Messages:
		count = phrase.Of("%s (%d unread)", count, s.Unread)
	}
	text := phrase.Of("%s (on %s)", s.Harm.With(count), strings.Join(s.Brokers, ", "))
	if s.Err != nil {
		return phrase.Of("%s: %v", text, s.Err)
	}
	return text
}

func (s Stake) count() phrase.Phrase {
	switch {
	case s.isUnread && s.Messages == 1:
		return phrase.Of("1 unread message")
	case s.isUnread:
		return phrase.Of("%d unread messages", s.Messages)
	case s.Messages == 1:
		return phrase.Of("1 message")
	}
	return phrase.Of("%d messages", s.Messages)
}

func (s Stake) String() string { return s.About + s.Phrase().String() }

// Stakes are all harms of a change. A caller continues only if there are none, or if the user insists.
type Stakes []Stake

// Index returns the position of the stake with a harm, or -1.
func (all Stakes) Index(harm phrase.Phrase) int {
	return slices.IndexFunc(all, func(s Stake) bool { return s.Harm.With("").String() == harm.With("").String() })
}

// A Tally counts the messages that a harm concerns on one broker.
type Tally struct {
	Messages, Unread int64
	Err              error
}

// Add records a harm, unless it is known to concern no message.
func (all *Stakes) Add(b admin.Broker, harm phrase.Phrase, t Tally) {
	if t.Messages > 0 || t.Err != nil {
		all.AddAlways(b, harm, t)
	}
}

// AddUnread is Add for a harm that concerns only the unread messages of t.
func (all *Stakes) AddUnread(b admin.Broker, harm phrase.Phrase, t Tally) {
	all.Add(b, harm, t.OnlyUnread())
	if i := all.Index(harm); i >= 0 {
		(*all)[i].isUnread = true
	}
}

// AddAlways records a harm that also concerns the messages that are sent later.
func (all *Stakes) AddAlways(b admin.Broker, harm phrase.Phrase, t Tally) {
	i := all.Index(harm)
	if i < 0 {
		i, *all = len(*all), append(*all, Stake{Harm: harm})
	}
	s := &(*all)[i]
	if !slices.Contains(s.Brokers, b.Name) {
		s.Brokers = append(s.Brokers, b.Name)
	}
	s.Messages, s.Unread, s.Err = s.Messages+t.Messages, s.Unread+t.Unread, cmp.Or(s.Err, t.Err)
}

// Refusal returns the error of a command that does not continue, or nil if there are no stakes.
func (all Stakes) Refusal() error {
	if len(all) == 0 {
		return nil
	}
	var b strings.Builder
	for _, s := range all {
		fmt.Fprintf(&b, "\n  %v", s)
	}
	return fmt.Errorf("%w, and nothing was changed:%s\nRepeat the command with --force if that is what you want", admin.ErrRefused, b.String())
}

// A Stock is what the queues of a topic hold on one broker.
type Stock struct {
	Queues []admin.Queue
	Read   map[int32]int64 // the offset up to which every group has read a queue
	Err    error
}

func StockAt(ctx context.Context, a *admin.Admin, b admin.Broker, topic string) (s Stock) {
	var groups []string
	if s.Queues, s.Err = a.AllQueuesAt(ctx, b.Addr, topic); s.Err == nil {
		groups, s.Err = readersAt(ctx, a, b, topic)
	}
	s.Read = make(map[int32]int64)
	for _, group := range groups {
		p, err := lags.GroupOffsetsAt(ctx, a, b.Addr, group, topic)
		s.Err = cmp.Or(s.Err, err)
		for _, q := range append(p.Queues, inFormerQueues(ctx, a, p, s.Queues)...) {
			if at, ok := s.Read[q.QueueID]; !ok || q.ConsumerOffset < at {
				s.Read[q.QueueID] = q.ConsumerOffset
			}
		}
	}
	return s
}

// inFormerQueues returns the offsets of a group in those queues that p lacks, because they are beyond
// the topic's number of read queues. A group that has left the topic has no queues at all.
func inFormerQueues(ctx context.Context, a *admin.Admin, p lags.Progress, queues []admin.Queue) (former []lags.QueueProgress) {
	listed := make(map[int32]bool)
	for _, q := range p.Queues {
		listed[q.QueueID] = true
	}
	for _, q := range queues {
		if len(listed) > 0 && !listed[q.QueueID] && q.MinOffset < q.MaxOffset {
			at, _ := a.CommittedOffset(ctx, p.Group, q.QueueRef) // without an offset, all of the queue is unread
			former = append(former, lags.QueueProgress{QueueRef: q.QueueRef, ConsumerOffset: at})
		}
	}
	return former
}

// readersAt returns the groups that the messages of a topic on a broker are for. A group that reads
// the topic elsewhere counts too, and so does one that has asked to keep it before its first start.
func readersAt(ctx context.Context, a *admin.Admin, b admin.Broker, topic string) ([]string, error) {
	groups, err := a.GroupsAt(ctx, b.Addr, topic)
	elsewhere, _ := a.Everywhere().TopicGroups(ctx, topic) // a broker that is down must not block a change of another
	groups = append(groups, a.KeepersAt(ctx, b.Addr)[topic]...)
	return slices.DeleteFunc(admin.Distinct(append(groups, elsewhere...), cmp.Compare), metadata.IsBuiltInGroup), err
}

// Tally counts the messages of s.
func (s Stock) Tally() Tally {
	t := Tally{Err: s.Err}
	for _, q := range s.Queues {
		t.Messages += max(q.MaxOffset-q.MinOffset, 0)
		t.Unread += max(q.MaxOffset-max(q.MinOffset, s.Read[q.QueueID]), 0)
	}
	return t
}

// OnlyUnread is t for a harm that does not concern messages which have been read.
func (t Tally) OnlyUnread() Tally { return Tally{t.Unread, t.Unread, t.Err} }

// Between keeps the queues with ids from first up to, but without, end.
func (s Stock) Between(first, end int32) Stock {
	s.Queues = slices.DeleteFunc(slices.Clone(s.Queues), func(q admin.Queue) bool { return q.QueueID < first || q.QueueID >= end })
	return s
}

// StoredBefore keeps the messages of s that were stored before a time.
func StoredBefore(ctx context.Context, a *admin.Admin, s Stock, t time.Time) Stock {
	s.Queues = slices.Clone(s.Queues)
	for i := range s.Queues {
		q := &s.Queues[i]
		if q.MinOffset >= q.MaxOffset || q.LastTimestamp > 0 && q.LastTimestamp < t.UnixMilli() {
			continue
		}
		end, err := a.SearchOffset(ctx, q.QueueRef, t)
		q.MaxOffset, s.Err = min(q.MaxOffset, end), cmp.Or(s.Err, err)
	}
	return s
}

// WaitingAt returns a broker's share of a group's lag, in those of its topics that match. All brokers
// are asked, because one on which the group has never read a topic does not list it.
func WaitingAt(ctx context.Context, a *admin.Admin, b admin.Broker, group string, match func(topic string) bool) (t Tally) {
	p, err := lags.OfGroup(ctx, a.Everywhere(), group, "")
	own := slices.DeleteFunc(p.Gaps, func(g lags.Gap) bool { return g.Broker != b.Name })
	if admin.Failed(err) || own.LeaveOut() { // a broker that is down must not block a change of another
		t.Err = cmp.Or(err, own.Err())
	}
	for _, q := range p.Queues {
		if (q.BrokerName == b.Name || q.Addr == b.Addr) && match(q.Topic) { // a static topic's queues have another name
			t.Messages += q.Lag
		}
	}
	t.Unread = t.Messages
	return t
}

// AnyTopic matches all topics.
func AnyTopic(string) bool { return true }

// EndTime returns a time in ms before which all messages of s were stored.
func (s Stock) EndTime() (end int64, err error) {
	for _, q := range s.Queues {
		if q.MinOffset < q.MaxOffset && q.LastTimestamp == 0 {
			return 0, fmt.Errorf("the newest message of %s cannot be read; try again", q.Topic)
		}
		end = max(end, q.LastTimestamp+1)
	}
	return end, nil
}
