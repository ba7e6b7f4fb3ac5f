package ops

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/conflict"
	"github.com/gantrymq/gantry/internal/messaging/membership"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
)

// OtherBrokers are the brokers of other names, as far as groups with subscription.conflict=wait need them.
type OtherBrokers interface {
	// Having returns the address of one member of each broker that has a topic.
	Having(ctx context.Context, topic string) ([]string, error)
	// VersionsAt returns the stored subscriptions of a broker. Its error matches ErrNotTold if asking again is useless.
	VersionsAt(ctx context.Context, addr string) (metadata.VersionTable, error)
}

// ErrNotTold says that another broker refuses to tell its subscriptions.
var ErrNotTold = errors.New("give all brokers the same innerClientAuthenticationCredentials")

const (
	// inquiryInterval is the interval between two attempts of an inquiry.
	inquiryInterval = 2 * time.Second
	// inquiryPatience is how long a request waits for the first attempt, so that it need not end empty.
	inquiryPatience = 250 * time.Millisecond
	// maxInquiries is the number of inquiries at which the finished ones are forgotten.
	maxInquiries = 1 << 16
)

// inquiries ask a topic's other brokers which subscriptions a group has to it, once after each start
// or promotion.
//
// A broker that has just got the topic, or that was down, has not heard of a subscription whose only
// member is away or has yet to find it. It would skip that subscription's messages uncounted. So
// until the others have responded, the group counts as having an unknown subscription.
type inquiries struct {
	b     *Broker
	lines base.RefusalLog
	begun chan struct{} // of capacity 1

	mu     sync.Mutex
	stored metadata.VersionTable // as it was at the start or the promotion
	open   map[groupTopic]*inquiry
	done   map[groupTopic]bool
}

type inquiry struct {
	// isNew says that this broker had no subscription of the group to the topic.
	isNew bool
	// until is when the inquiry is given up: brokers need not be able to reach each other.
	until time.Time
	tried chan struct{} // closed after the first attempt
}

// restart forgets which inquiries are done.
func (in *inquiries) restart() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.stored, in.done = in.b.env.Versions.Table(), make(map[groupTopic]bool)
}

// begin returns the open inquiry about a group and a topic, or nil if it is done.
func (in *inquiries) begin(group, topic string) *inquiry {
	if in.b.env.OtherBrokers == nil || in.b.readQueues(topic) == 0 || IsRetryTopic(topic) {
		return nil
	}
	key, wait := groupTopic{group, topic}, in.b.subscriptionWait(group)
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.done[key] || in.open[key] != nil {
		return in.open[key]
	}
	q := &inquiry{until: time.Now().Add(conflict.Grace), tried: make(chan struct{})}
	if !slices.ContainsFunc(in.stored[group], func(v metadata.Version) bool { return v.Topic == topic }) {
		// A subscription without a member counts for one wait, and its last message waits for another.
		q.isNew, q.until = true, time.Now().Add(max(2*wait, conflict.SpreadGrace))
	}
	in.open[key] = q
	base.Signal(in.begun)
	return q
}

// await begins the inquiries about some topics, and waits briefly for their first attempts.
func (in *inquiries) await(group string, topics ...string) {
	var open []*inquiry
	for _, topic := range topics {
		if q := in.begin(group, topic); q != nil {
			open = append(open, q)
		}
	}
	if len(open) == 0 {
		return
	}
	patience := time.NewTimer(inquiryPatience)
	defer patience.Stop()
	for _, q := range open {
		select {
		case <-q.tried:
		case <-patience.C:
			return
		}
	}
}

// versions implements conflict.Env.Versions.
func (in *inquiries) versions(group, topic string) membership.Versions {
	isOpen := in.begin(group, topic) != nil // an inquiry adds its versions before it is done
	v := in.b.env.Clients.Members.Versions(group, topic)
	v.Unknown = v.Unknown || isOpen
	return v
}

// AskOtherBrokers serves the inquiries of groups with subscription.conflict=wait, until ctx ends.
func (b *Broker) AskOtherBrokers(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-b.inquiries.begun:
		}
		for !b.inquiries.attempt(ctx) && base.Sleep(ctx, inquiryInterval) {
		}
	}
}

// attempt tries each open inquiry, and reports whether all of them are done.
func (in *inquiries) attempt(ctx context.Context) (allDone bool) {
	in.mu.Lock()
	open := maps.Clone(in.open)
	in.mu.Unlock()
	s := survey{others: in.b.env.OtherBrokers, brokers: make(map[string][]string), tables: make(map[string]metadata.VersionTable), failed: make(map[string]error)}
	allDone = true
	for _, key := range slices.SortedFunc(maps.Keys(open), func(a, b groupTopic) int { return cmp.Or(cmp.Compare(a.topic, b.topic), cmp.Compare(a.group, b.group)) }) {
		q := open[key]
		versions, refusal, err := s.versionsOf(ctx, key)
		if ctx.Err() != nil {
			return false
		}
		problem := errors.Join(err, refusal, in.b.versions.remember(key.group, versions))
		if problem != nil {
			in.lines.Note(in.b.env.Log, slog.LevelWarn, key.group+" "+key.topic, "cannot learn from the topic's other brokers which subscriptions a group has", "group", key.group, "topic", key.topic, "err", problem)
		}
		if len(versions) > 0 {
			in.b.versions.saveGroup(key.group)
		}
		if refusal != nil && q.isNew { // the members that run tell their subscriptions themselves
			in.b.referee.Spread(key.group, key.topic)
		}
		if err == nil || time.Now().After(q.until) {
			in.finish(key)
		} else {
			allDone = false
		}
		select {
		case <-q.tried:
		default:
			close(q.tried)
		}
	}
	return allDone
}

func (in *inquiries) finish(key groupTopic) {
	in.mu.Lock()
	if len(in.done) >= maxInquiries {
		clear(in.done)
	}
	delete(in.open, key)
	in.done[key] = true
	in.mu.Unlock()
	for id := range in.b.readQueues(key.topic) {
		in.b.wakeGroup(conflict.Queue{Group: key.group, Topic: key.topic, ID: id})
	}
}

// A survey asks each server at most once, so that a silent one delays an attempt only once.
type survey struct {
	others  OtherBrokers
	noRoute error
	brokers map[string][]string              // by topic
	tables  map[string]metadata.VersionTable // by address
	failed  map[string]error                 // likewise
}

// versionsOf returns what the brokers have that respond. refusal is for those with ErrNotTold.
func (s *survey) versionsOf(ctx context.Context, key groupTopic) (versions []metadata.Version, refusal, err error) {
	if _, known := s.brokers[key.topic]; !known && s.noRoute == nil {
		s.brokers[key.topic], s.noRoute = s.others.Having(ctx, key.topic)
	}
	if err = s.noRoute; err != nil {
		return nil, nil, err
	}
	for _, addr := range s.brokers[key.topic] {
		if _, asked := s.failed[addr]; !asked {
			s.tables[addr], s.failed[addr] = s.others.VersionsAt(ctx, addr)
		}
		if errors.Is(s.failed[addr], ErrNotTold) {
			refusal = s.failed[addr]
		} else {
			err = errors.Join(err, s.failed[addr])
		}
		for _, v := range s.tables[addr][key.group] {
			if v.Topic == key.topic {
				versions = append(versions, v)
			}
		}
	}
	return versions, refusal, err
}
