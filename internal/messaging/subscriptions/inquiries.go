package subscriptions

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/conflict"
	"github.com/gantrymq/gantry/internal/messaging/membership"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/rosterwire"
	"github.com/gantrymq/gantry/message"
)

// OtherBrokers are the brokers of other names, as far as inquiries need them.
type OtherBrokers interface {
	// Having returns the address of one member of each broker that has a topic.
	Having(ctx context.Context, topic string) ([]string, error)
	// Absent returns the brokers whose master is not registered. The name servers know nothing of
	// one that has been down for longer than memory.
	Absent(ctx context.Context) (absent []rosterwire.Broker, memory time.Duration, err error)
	// VersionsAt returns the stored subscriptions of a broker. Its error matches ErrNotTold if the broker rejects.
	VersionsAt(ctx context.Context, addr string) (metadata.VersionTable, error)
}

// ErrNotTold says that another broker refuses to tell its subscriptions.
var ErrNotTold = errors.New("with access control, give all brokers the same innerClientAuthenticationCredentials")

const (
	// inquiryInterval is the interval between two attempts while messages wait for an inquiry, and
	// doubtInterval the one after that.
	inquiryInterval = 2 * time.Second
	doubtInterval   = 30 * time.Second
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
//
// A broker may stay down, or be out of reach for good. So messages wait only for a time. After that,
// those which the unknown subscription may have wanted are skipped, but counted.
//
// All that holds for a strict group. For another group the brokers are asked once, and no message waits.
type inquiries struct {
	t     *Tracker
	lines base.RefusalLog
	begun chan struct{} // of capacity 1

	mu     sync.Mutex
	stored metadata.VersionTable // as it was at the start or the promotion
	open   map[groupTopic]inquiry
	done   map[groupTopic]metadata.ConflictPolicy // under which each was finished
	serial uint64
	// tried is closed after the first attempt of the newest inquiry. Requests wait for that until patientUntil.
	tried        chan struct{}
	isUntried    bool // that attempt has not begun
	patientUntil time.Time
}

type groupTopic struct{ group, topic string }

type inquiry struct {
	serial uint64 // tells it from an earlier inquiry about the same group and topic
	began  time.Time
	// waitsUntil is when messages stop waiting for the inquiry.
	waitsUntil time.Time
	// doubtsUntil is when a subscription that has not reached this broker can no longer count.
	doubtsUntil time.Time
	// logEnd is where the log ended then, and membership.NoLogEnd before. It is nil until an attempt has failed.
	logEnd *atomic.Int64
	// ends are the ends of the queues soon after doubtsUntil. The inquiry is given up when the group has passed them.
	ends []message.QueueOffset
}

// restart forgets all inquiries.
func (in *inquiries) restart() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.stored, in.done = in.t.env.Stored.Table(), make(map[groupTopic]metadata.ConflictPolicy)
	clear(in.open)
}

// checkMemory is survey.checkMemory, but for the cases in which a new cluster would warn without cause.
func (in *inquiries) checkMemory(s *survey, key groupTopic, wait time.Duration) error {
	in.mu.Lock()
	defer in.mu.Unlock()
	// A broker that restarts in the first minutes of its name servers has made this inquiry before.
	isRestartInNewCluster := s.memory > 0 && in.hadStoredLocked(key)
	if isRestartInNewCluster {
		return nil
	}
	return s.checkMemory(wait)
}

// hadStoredLocked reports whether the broker knew a subscription of the group to the topic when it became a master.
func (in *inquiries) hadStoredLocked(key groupTopic) bool {
	return slices.ContainsFunc(in.stored[key.group], func(v metadata.Version) bool { return v.Topic == key.topic })
}

// Forget lets a group or a topic that is deleted and created again be asked about again.
func (t *Tracker) Forget(match func(group, topic string) bool) {
	in := &t.inquiries
	in.mu.Lock()
	defer in.mu.Unlock()
	maps.DeleteFunc(in.done, func(key groupTopic, _ metadata.ConflictPolicy) bool { return match(key.group, key.topic) })
	maps.DeleteFunc(in.open, func(key groupTopic, _ inquiry) bool { return match(key.group, key.topic) })
}

// Inquire opens the inquiries about the topics of which a group may skip messages.
func (t *Tracker) Inquire(group string) {
	if !t.Policy(group).IsStrict {
		for _, topic := range t.env.Members.FilteredTopics(group) {
			t.inquiries.begin(group, topic)
		}
		return
	}
	for _, v := range t.env.Stored.Table()[group] {
		t.inquiries.begin(group, v.Topic)
	}
}

// begin opens the inquiry about a group and a topic, unless it is done. It returns the inquiry if it is open.
func (in *inquiries) begin(group, topic string) (q inquiry, isOpen bool) {
	if in.t.env.Others == nil || in.t.env.Queues(topic) == 0 || strings.HasPrefix(topic, message.RetryPrefix) {
		return q, false
	}
	key, policy := groupTopic{group, topic}, in.t.Policy(group)
	in.mu.Lock()
	defer in.mu.Unlock()
	// An inquiry that was not strict may have failed, so it is repeated when the group becomes strict.
	isDone := in.done[key].IsStrict || (in.done[key].Waits() && !policy.IsStrict)
	if q, isOpen = in.open[key]; isOpen || isDone {
		return q, isOpen
	}
	// A member that runs finds this broker within SpreadGrace. One that leaves before still counts for one wait.
	now := time.Now()
	in.serial++
	q = inquiry{serial: in.serial, began: now, waitsUntil: now.Add(conflict.Grace), doubtsUntil: now.Add(conflict.SpreadGrace + policy.Wait)}
	if !in.hadStoredLocked(key) {
		q.waitsUntil = q.doubtsUntil // this broker knows none of the group's subscriptions to the topic
	}
	if !in.isUntried {
		in.tried, in.isUntried = make(chan struct{}), true
	}
	in.open[key], in.patientUntil = q, now.Add(inquiryPatience)
	base.Signal(in.begun)
	return q, true
}

func (in *inquiries) logEndAt(t time.Time) *atomic.Int64 {
	end := new(atomic.Int64)
	end.Store(int64(membership.NoLogEnd))
	time.AfterFunc(time.Until(t), func() { end.Store(int64(in.t.env.LogEnd())) })
	return end
}

// AwaitInquiries waits briefly for the other brokers, if they have just been asked for subscriptions.
func (t *Tracker) AwaitInquiries() {
	in := &t.inquiries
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

// Versions implements conflict.Env.Versions.
func (t *Tracker) Versions(group, topic string) membership.Versions {
	if !t.Policy(group).IsStrict {
		return t.env.Members.Versions(group, topic)
	}
	q, isOpen := t.inquiries.begin(group, topic) // an inquiry adds its versions before it is done
	v := t.env.Members.Versions(group, topic)
	if isOpen {
		v.Unknown, v.DoubtedTo = v.Unknown || time.Now().Before(q.waitsUntil), membership.NoLogEnd
	}
	if q.logEnd != nil {
		v.DoubtedTo = message.PhysicalOffset(q.logEnd.Load())
	}
	return v
}

// AskOtherBrokers serves the inquiries until ctx ends.
func (t *Tracker) AskOtherBrokers(ctx context.Context) {
	var again <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.inquiries.begun:
		case <-again:
		}
		again = nil
		if after := t.inquiries.attempt(ctx); after > 0 {
			again = time.After(after)
		}
	}
}

// attempt tries each open inquiry, and returns the time until the next attempt, or 0 if all are done.
func (in *inquiries) attempt(ctx context.Context) (after time.Duration) {
	in.mu.Lock()
	open := maps.Clone(in.open)
	if in.isUntried {
		in.isUntried = false
		defer close(in.tried)
	}
	in.mu.Unlock()
	if len(open) == 0 {
		return 0
	}
	keys := slices.SortedFunc(maps.Keys(open), func(a, b groupTopic) int {
		return cmp.Or(cmp.Compare(a.topic, b.topic), cmp.Compare(a.group, b.group))
	})
	s := beginSurvey(ctx, in.t.env.Others, keys)
	for _, key := range keys {
		versions, refusal, err := s.versionsOf(ctx, key)
		if ctx.Err() != nil {
			return 0
		}
		policy := in.t.Policy(key.group)
		problem := errors.Join(err, refusal, in.checkMemory(s, key, policy.Wait), in.t.Learn(key.group, versions))
		if problem != nil && policy.IsStrict {
			in.lines.Note(in.t.env.Log, slog.LevelWarn, key.group+" "+key.topic, "cannot learn from the topic's other brokers which subscriptions a group has", "group", key.group, "topic", key.topic, "err", problem)
		}
		if len(versions) > 0 {
			in.t.SaveGroup(key.group)
		}
		q := open[key]
		// A group that no longer waits, or a topic that is gone, is asked about again when it returns.
		if in.t.env.Queues(key.topic) == 0 {
			policy = metadata.ConflictPolicy{}
		}
		if !policy.IsStrict || (err == nil && refusal == nil) || in.isPointless(key, &q) {
			in.finish(key, q, policy)
			continue
		}
		// A rejection lasts, so it is only worth waiting for the members that run: they tell their subscriptions themselves.
		if heard := q.began.Add(conflict.SpreadGrace); err == nil && heard.Before(q.waitsUntil) {
			q.waitsUntil = heard
		}
		if q.logEnd == nil {
			q.logEnd = in.logEndAt(q.doubtsUntil)
		}
		in.keep(key, q)
		// One more attempt follows the end of the wait, to wake the queues.
		if time.Now().Before(q.waitsUntil) {
			after = inquiryInterval
		} else {
			after = cmp.Or(after, doubtInterval)
			in.t.wake(key.group, key.topic)
		}
	}
	return after
}

// isPointless reports whether the group has read all messages that a response could concern.
func (in *inquiries) isPointless(key groupTopic, q *inquiry) bool {
	queues := in.t.env.Queues(key.topic)
	if time.Now().Before(q.doubtsUntil) {
		return false
	}
	if q.ends == nil {
		for id := range queues {
			_, end := in.t.env.QueueRange(key.topic, id)
			q.ends = append(q.ends, end)
		}
	}
	for id, end := range q.ends[:min(len(q.ends), int(queues))] {
		first, _ := in.t.env.QueueRange(key.topic, int32(id))
		if offset, _ := in.t.env.Offsets.Query(key.group, key.topic, int32(id)); max(message.QueueOffset(offset), first) < end {
			return false
		}
	}
	return true
}

func (in *inquiries) keep(key groupTopic, q inquiry) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.open[key].serial == q.serial {
		in.open[key] = q
	}
}

func (in *inquiries) finish(key groupTopic, q inquiry, policy metadata.ConflictPolicy) {
	in.mu.Lock()
	if len(in.done) >= maxInquiries {
		clear(in.done)
	}
	if in.open[key].serial == q.serial {
		delete(in.open, key)
		in.done[key] = policy
	}
	in.mu.Unlock()
	if !policy.IsDefault() { // otherwise no message has waited
		in.t.wake(key.group, key.topic)
	}
}
