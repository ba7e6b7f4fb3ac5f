package httpapi

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/gantrymq/gantry/internal/api/gateway"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/membership"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/ops"
)

// leastWait lets a receive that is not to wait hear from several brokers.
const leastWait = 100 * time.Millisecond

// poll makes the sender a member of its group, and runs a receive to its end. The time that it waits
// for the topic is part of the wait.
func (r *request) poll(ctx context.Context, job *gateway.Receive, want *wanted) (*gateway.Found, error) {
	end := time.Now().Add(want.wait)
	filter, err := membership.NewSubscription(want.Topic, want.Expression, want.ExpressionType)
	if err != nil {
		return nil, err
	}
	w, err := r.worker(filter.Data())
	if err != nil {
		return nil, err
	}
	r.caller.Client = w.client
	wasMissing, err := r.gateway.AwaitTopic(ctx, want.Topic, end)
	if errors.Is(err, gateway.ErrNoTopicYet) {
		return nil, r.withoutTopic()
	}
	if err != nil {
		return nil, err
	}
	group, err := r.gateway.Group(ctx, want.Group)
	isNew := errors.Is(err, ops.ErrNoGroup)
	if err != nil && !isNew {
		return nil, err
	}
	waits := isNew || metadata.ConflictPolicyOf(group).Waits()
	firstPop := r.meetWorkers(ctx, w, filter, isNew || wasMissing)
	want.Withholds = r.caller.Rights.Screen(want.Topic)
	job.Init(ctx, w.client, &want.ReceiveRequest)
	if err := job.Prepare(); err != nil {
		return nil, r.unlessDeleted(ctx, end, err)
	}
	if waits && !filter.All() {
		base.Sleep(ctx, time.Until(firstPop))
	}
	pollingEnd := time.Now().Add(max(time.Until(end), leastWait)) // all this may have used up a short wait
	w.client.BeatIfDue()
	found, err := job.Await(pollingEnd)
	if !waits && w.client.Key().ID != r.clientID() {
		r.warn(`another worker at this address uses another filter, and group %s skips the messages that a filter does not match; `+
			`give each filter a group of its own, or run "gantry group update %[1]s --subscription-conflict default"`, want.Group)
	}
	if job.WasStalled() && found == nil {
		r.warn(`a queue waits before a message that only another filter of group %s matches; `+
			`start a worker with that filter, or run "gantry group subscriptions %[1]s" to see how to drop it`, want.Group)
	}
	return found, r.unlessDeleted(ctx, end, err)
}

// unlessDeleted returns err, unless it says that the topic was deleted during the receive. Then the worker
// gets the same response as before the first send. The pause keeps it from spinning while a route is outdated.
func (r *request) unlessDeleted(ctx context.Context, end time.Time, err error) error {
	if !errors.Is(err, ops.ErrNoTopic) {
		return err
	}
	base.Sleep(ctx, min(time.Until(end), gateway.TopicInterval))
	return r.withoutTopic()
}

// withoutTopic ends a receive whose topic does not exist. It returns gateway.ErrNothing, or ops.ErrNoTopic if no send would create it.
func (r *request) withoutTopic() error {
	topic := r.topic()
	if gateway.IsDeadLetters(topic) { // the first dead letter creates it, whatever the settings
		r.warn("topic %s does not exist, so there are no dead letters yet", topic)
		return gateway.ErrNothing
	}
	if err := r.gateway.CheckFirstUse(topic); err != nil {
		return err
	}
	r.notes.Note(r.gateway.Options().Logger, slog.LevelInfo, r.group()+"@"+topic, "an HTTP worker waits for a topic that does not exist yet", "topic", topic, "group", r.group(), "remote", r.caller.From)
	r.warn("topic %s does not exist yet; the first send creates it", topic)
	return gateway.ErrNothing
}
