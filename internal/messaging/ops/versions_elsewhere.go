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
var ErrNotTold = errors.New("with access control, give all brokers the same innerClientAuthenticationCredentials")

const (
	// inquiryInterval is the interval between two attempts of an inquiry.
	inquiryInterval = 2 * time.Second
	// inquiryPatience is how long a request waits for the first attempt, so that it need not end empty.
	inquiryPatience = 250 * time.Millisecond
	// routeRequests is the number of topics whose brokers are looked up at once.
	routeRequests = 64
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
	open   map[groupTopic]inquiry
	done   map[groupTopic]bool
	// tried is closed after the first attempt of the newest inquiry. Requests wait for that until patientUntil.
	tried        chan struct{}
	isUntried    bool // that attempt has not begun
	patientUntil time.Time
}

type inquiry struct {
	// isNew says that this broker had no subscription of the group to the topic.
	isNew bool
	// until is when the inquiry is given up: brokers need not be able to reach each other.
	until time.Time
}

// restart forgets which inquiries are done.
func (in *inquiries) restart() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.stored, in.done = in.b.env.Versions.Table(), make(map[groupTopic]bool)
}

// forget lets a group or a topic that is deleted and created again be asked about again.
func (in *inquiries) forget(match func(group, topic string) bool) {
	in.mu.Lock()
	defer in.mu.Unlock()
	maps.DeleteFunc(in.done, func(key groupTopic, _ bool) bool { return match(key.group, key.topic) })
}

// begin opens the inquiry about a group and a topic, unless it is done. It reports whether it is open.
func (in *inquiries) begin(group, topic string) (isOpen bool) {
	if in.b.env.OtherBrokers == nil || in.b.readQueues(topic) == 0 || IsRetryTopic(topic) {
		return false
	}
	key, wait := groupTopic{group, topic}, in.b.subscriptionWait(group)
	in.mu.Lock()
	defer in.mu.Unlock()
	if _, isOpen = in.open[key]; isOpen || in.done[key] {
		return isOpen
	}
	now := time.Now()
	q := inquiry{until: now.Add(conflict.Grace)}
	if !slices.ContainsFunc(in.stored[group], func(v metadata.Version) bool { return v.Topic == topic }) {
		// A subscription without a member counts for one wait, and its last message waits for another.
		q = inquiry{isNew: true, until: now.Add(max(2*wait, conflict.SpreadGrace))}
	}
	if !in.isUntried {
		in.tried, in.isUntried = make(chan struct{}), true
	}
	in.open[key], in.patientUntil = q, now.Add(inquiryPatience)
	base.Signal(in.begun)
	return true
}

// AwaitInquiries waits briefly for the other brokers, if they have just been asked for subscriptions.
func (b *Broker) AwaitInquiries() {
	in := &b.inquiries
	in.mu.Lock()
	tried, left := in.tried, time.Until(in.patientUntil)
	in.mu.Unlock()
	if left > 0 {
		select {
		case <-tried:
		case <-time.After(left):
		}
	}
}

// versions implements conflict.Env.Versions.
func (in *inquiries) versions(group, topic string) membership.Versions {
	isOpen := in.begin(group, topic) // an inquiry adds its versions before it is done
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
	if in.isUntried {
		in.isUntried = false
		defer close(in.tried)
	}
	in.mu.Unlock()
	keys := slices.SortedFunc(maps.Keys(open), func(a, b groupTopic) int {
		return cmp.Or(cmp.Compare(a.topic, b.topic), cmp.Compare(a.group, b.group))
	})
	s := beginSurvey(ctx, in.b.env.OtherBrokers, keys)
	allDone = true
	for _, key := range keys {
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

// A survey asks each broker at most once, so that a silent one delays an attempt only once.
type survey struct {
	others OtherBrokers
	topics []string                         // sorted
	routes []route                          // of topics
	tables map[string]metadata.VersionTable // by address
	failed map[string]error                 // likewise
}

type route struct {
	addrs []string
	err   error
}

// beginSurvey looks up the brokers of the topics in keys, which are sorted by topic.
func beginSurvey(ctx context.Context, others OtherBrokers, keys []groupTopic) *survey {
	s := &survey{others: others, tables: make(map[string]metadata.VersionTable), failed: make(map[string]error)}
	for _, key := range keys {
		s.topics = append(s.topics, key.topic)
	}
	s.topics = slices.Compact(s.topics)
	s.routes = make([]route, len(s.topics))
	_ = base.Parallel(ctx, routeRequests, len(s.topics), func(_, i int) error { // it fails only with ctx
		s.routes[i].addrs, s.routes[i].err = others.Having(ctx, s.topics[i])
		return nil
	})
	return s
}

// versionsOf returns what the brokers have that respond. refusal is for those with ErrNotTold.
func (s *survey) versionsOf(ctx context.Context, key groupTopic) (versions []metadata.Version, refusal, err error) {
	i, _ := slices.BinarySearch(s.topics, key.topic)
	err = s.routes[i].err
	for _, addr := range s.routes[i].addrs {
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
