package ops

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/conflict"
	"github.com/gantrymq/gantry/internal/messaging/membership"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/pop"
	"github.com/gantrymq/gantry/internal/messaging/subscriptions"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/internal/rpc/waitwire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

func newSubscriptions(b *Broker) *subscriptions.Tracker {
	env := &b.env
	return subscriptions.New(subscriptions.Env{
		Stored: env.Versions, Members: env.Clients.Members, Groups: env.Groups, Offsets: env.Offsets, Others: env.OtherBrokers,
		Queues: b.readQueues, QueueRange: b.lookup.QueueRange, LogEnd: b.logEnd, Wake: b.wakeGroup, Log: env.Log,
	})
}

// Subscriptions returns the subscriptions that count in each group.
func (b *Broker) Subscriptions() *subscriptions.Tracker { return b.subs }

// ForgetSubscription returns when the slaves that a send would wait for have forgotten it too.
func (b *Broker) ForgetSubscription(ctx context.Context, f waitwire.Forgetting) error {
	if f.Group == "" || f.Topic == "" || f.Expression == "" {
		return errorf(ErrInvalid, "name the group, the topic and the expression of the subscription")
	}
	err := b.publisher.Administer(ctx, func() error { return b.subs.ForgetVersion(f) })
	if errors.Is(err, subscriptions.ErrInUse) {
		return errorf(ErrInvalid, "%v", err)
	}
	return err
}

// newReferee returns the part that serves groups with different subscriptions.
func newReferee(b *Broker) *conflict.Referee {
	r := conflict.New(conflict.Env{
		Policy: b.subs.Policy, DeadLetter: b.deadLetterOverdue, Versions: b.subs.Versions, Filter: b.Filter, Wake: b.wakeGroup, Now: b.env.Now, Log: b.env.Log,
		Get: b.queues.Get, Reads: b.reads.Entries, Queues: b.readQueues,
		Broadcasts: func(group string) bool {
			state, _ := b.env.Clients.Members.Group(group)
			return state.Broadcasts()
		},
		Committed: func(q metadata.GroupQueue) message.QueueOffset {
			offset, _ := b.env.Offsets.Query(q.Group, q.Topic, q.ID)
			return message.QueueOffset(offset)
		},
		End: func(q metadata.GroupQueue) message.QueueOffset {
			_, end := b.lookup.QueueRange(q.Topic, q.ID)
			return end
		},
	})
	r.Restart(b.env.Groups.WaitingStrictly())
	return r
}

// deadLetterOverdue implements conflict.Env.DeadLetter.
func (b *Broker) deadLetterOverdue(ctx context.Context, group, topic string, at message.PhysicalOffset, reason string) error {
	if err := cmp.Or(ctx.Err(), b.checkMaster()); err != nil {
		return err
	}
	defer b.lookup.BorrowRecord(at).Return()
	record, err := b.lookup.AnyRecordAt(ctx, at, false)
	if err != nil {
		return err
	}
	m, err := pop.CopyOf(record)
	if err != nil {
		return err
	}
	_, err = b.replicateSend(ctx, func() (store.PutResult, error) {
		return b.putDeadLetter(ctx, group, topic, m, popwire.Failure{Reason: reason})
	})
	return err
}

func (b *Broker) logEnd() message.PhysicalOffset {
	_, end := b.env.Store.Range()
	return end
}

// wakeGroup makes a group's long polls read a queue again.
func (b *Broker) wakeGroup(q metadata.GroupQueue) {
	b.holds.wakeQueue(q.Group, q.Topic, q.ID)
	b.pops.WakeAll(q.Group, q.Topic, q.ID)
}

// Conflicts returns the waits and skips of groups whose members subscribe differently.
func (b *Broker) Conflicts() *conflict.Referee { return b.referee }

// WatchLatecomers is that of conflict.Referee. A master runs it after StartPop.
func (b *Broker) WatchLatecomers(ctx context.Context) {
	b.referee.WatchLatecomers(ctx, b.env.Versions.Table())
}

func nameOf(sub *membership.Subscription) string {
	return sub.Data().ExpressionType + " " + sub.Data().SubString
}

// standingOf returns the standing of a read with a filter, which may be nil, in a group with the default policy.
func (b *Broker) standingOf(group, topic string, filter store.Filter) membership.Standing {
	members := b.env.Clients.Members
	switch {
	case message.IsLight(topic): // LMQs are too many to follow
		return membership.Standing{IsKnown: true}
	case isOwnRetryTopic(group, topic): // it has the retries of all topics
		return membership.Standing{IsKnown: true, IsDisputed: members.IsDisputed(group)}
	}
	return members.StandingOf(group, topic, subscriptionOf(filter))
}

func isOwnRetryTopic(group, topic string) bool {
	owner, ok := strings.CutPrefix(topic, message.RetryPrefix)
	return ok && owner == group
}

// meetOthers follows the admission of a pull in a group with the default policy. While the group has one
// subscription the pull stays as it is, and needs no heartbeat of its own member.
func (p *pull) meetOthers(group *remoting.GroupConfig) error {
	b, req := p.b, &p.req
	if req.OnlyLook {
		return nil
	}
	switch standing := p.standing(); {
	case standing.IsDisputed:
		return p.admitMember(group)
	case standing.IsKnown || !req.OwnSubscription:
		return nil
	}
	// The heartbeats of a pull consumer do not have its filter.
	own, isMember := b.env.Clients.Members.OwnAt(req.Group, req.ClientID, req.Consumer)
	if !isMember {
		return nil
	}
	sub, err := requested(req.Topic, p.filter)
	if err == nil {
		p.noteAsked(own, sub)
	}
	return err
}

func (p *pull) standing() membership.Standing {
	s := p.b.standingOf(p.req.Group, p.req.Topic, p.filter)
	s.IsDisputed = s.IsDisputed && !p.b.env.Clients.Members.IsAlone(p.req.Group, p.req.Consumer)
	return s
}

// noteAsked makes the subscription count that the pull of a member has brought.
func (p *pull) noteAsked(own membership.Own, sub *membership.Subscription) {
	b, req := p.b, &p.req
	if named := own.To(req.Topic); named != nil && named.All() && !sub.All() {
		b.env.Clients.Members.NoteFilteredPull(req.Group)
	}
	b.subs.Asked(req.Group, sub, min(req.Wait, MaxHold), !req.NoWait)
}

// requested returns the subscription from which the filter of a request was made.
func requested(topic string, filter store.Filter) (*membership.Subscription, error) {
	if sub := subscriptionOf(filter); sub != nil {
		return sub, nil
	}
	return membership.NewSubscription(topic, "*", remoting.ExpressionTag)
}

// admitMember sets the filter of a pull to the subscription of the member that asks. The group's
// subscription would lose messages, because a client drops those that lack its own tags.
func (p *pull) admitMember(group *remoting.GroupConfig) (err error) {
	b, req, members := p.b, &p.req, p.b.env.Clients.Members
	p.isOfMember = true
	state, _ := members.Group(req.Group)
	own, isMember := members.OwnAt(req.Group, req.ClientID, req.Consumer)
	var sub *membership.Subscription
	switch {
	case req.OwnSubscription && req.Expression == "*":
		sub, err = membership.NewSubscription(req.Topic, req.Expression, remoting.ExpressionTag)
	case req.OwnSubscription:
		sub, err = membership.NewSubscription(req.Topic, req.Expression, req.ExpressionType)
	case state.Broadcasts() && !group.ConsumeBroadcastEnable:
		err = errorf(membership.ErrNoBroadcast, "consumer group %s may not consume by broadcast", req.Group)
	case isMember:
		sub, err = own.ForPull(b.subscribedAs(req.Group, req.Topic), req.SubVersion)
	default:
		err = errNoMember(req)
	}
	if err != nil {
		return err
	}
	if p.filter, err = b.Filter(req.Topic, sub); err != nil || state.Broadcasts() { // each member has offsets of its own
		return err
	}
	p.asker = &conflict.Asker{Name: nameOf(sub), Topic: sub.Topic(), Filter: p.filter, Peeks: req.OnlyLook}
	switch {
	case !isMember: // a tool that reads in the group's name must not stop its queues
	case isOwnRetryTopic(req.Group, req.Topic) && p.filter == nil:
		p.asker = &conflict.Asker{Name: req.Consumer.String(), Member: own.To}
	case req.OwnSubscription:
		p.noteAsked(own, sub)
	}
	return nil
}

func errNoMember(req *PullRequest) error {
	return errorf(membership.ErrNotSubscribed, "the member of consumer group %s at %s has sent no heartbeat yet", req.Group, req.Consumer)
}

// SubscriptionToPassOn returns the subscription that a pull has to bring if it is passed on to a broker
// of another name, which cannot tell its member. It returns nil if the pull needs none.
func (b *Broker) SubscriptionToPassOn(req *PullRequest) (*membership.Subscription, error) {
	if req.OwnSubscription || !b.subs.NeedsVersions(req.Group) {
		return nil, nil
	}
	own, isMember := b.env.Clients.Members.OwnAt(req.Group, req.ClientID, req.Consumer)
	if !isMember {
		return nil, errNoMember(req)
	}
	return own.ForPull(req.Topic, req.SubVersion)
}

// followGroup admits a held pull again if its group has got another subscription or policy meanwhile.
func (p *pull) followGroup() error {
	if !p.hasToFollowGroup() {
		return nil
	}
	return p.admit()
}

func (p *pull) hasToFollowGroup() bool {
	if p.isOfMember {
		return false
	}
	b, req := p.b, &p.req
	policy := b.subs.Policy(req.Group)
	if !policy.IsDefault() {
		return policy.IsStrict
	}
	takesAll := p.filter == nil && !isOwnRetryTopic(req.Group, req.Topic)
	return !takesAll && !req.OnlyLook && p.standing().IsDisputed
}

// unread undoes a read that has skipped messages although the group has got another subscription since
// the pull was admitted. The consumer pulls again at once.
func (p *pull) unread(buf *base.Buffer, got *store.GetResult) {
	p.mapped.Release()
	buf.B = buf.B[:0]
	got.Status, got.NextOffset, got.Records = store.NoMatchedMessage, p.next, nil
}

// beginRead makes opts those of a read by p.asker.
func (p *pull) beginRead(opts *store.GetOptions) *conflict.Read {
	source := conflict.Fresh
	if p.asker.Member != nil {
		source = conflict.Retries
	}
	read := p.b.referee.Begin(p.queue(), p.next, source, p.asker, &p.memory)
	opts.Filter, opts.Room = read, read
	return read
}

// AfterHeartbeat is called for each consumer group of a heartbeat, and of a gRPC or HTTP client that
// announces itself. It may open inquiries; see Subscriptions().AwaitInquiries.
func (b *Broker) AfterHeartbeat(group string) {
	b.offsets.ReviewGuesses(group)
	b.offsets.BeginOldTopics(group)
	if !b.IsMaster() || !b.subs.Policy(group).Waits() {
		return
	}
	if b.subs.NeedsVersions(group) {
		b.subs.SaveGroup(group)
		b.offsets.BeginAddedTopics(group)
	} else {
		b.subs.NoteFilters(group)
	}
	b.subs.Inquire(group)
}
