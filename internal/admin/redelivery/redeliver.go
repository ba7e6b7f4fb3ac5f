// Package redelivery delivers a stored message to one group again, through the retry topic that the group
// reads. It also resends retries that no member reads any more.
package redelivery

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/phrase"
	"github.com/gantrymq/gantry/internal/admin/reading"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/letterwire"
	"github.com/gantrymq/gantry/internal/rpc/ownreq"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// A Redelivery is the plan to give one message to one group again. The message goes through a
// retry topic of that group, so no other group gets it and no offset moves.
type Redelivery struct {
	Message message.Ext
	Queue   admin.QueueRef // that has the message; the copy is stored on the same broker
	Group   string
	Topic   string // that the producer has sent the message to
	RetryPath
}

// PlanRedelivery returns how a stored message can reach a group again, or the reason why it cannot.
// It changes nothing. m may be in its topic, in the archive or among the dead letters.
func PlanRedelivery(ctx context.Context, a *admin.Admin, m *message.Ext, group string) (r Redelivery, err error) {
	r = Redelivery{Message: *m, Group: group, Topic: admin.FirstTopic(m)}
	switch {
	case admin.Destination(m) != m.Topic:
		return r, phrase.Errorf("message %s waits for its time or its transaction, and has not been delivered to any group", admin.MessageID(m))
	case admin.IsOfGroup(r.Topic):
		return r, phrase.Errorf("message %s is a copy that does not name its topic; redeliver the original", m.MsgID())
	case m.SysFlag&message.NeedUnwrap != 0:
		return r, phrase.Errorf("message %s is a batch in one record, which a retry topic cannot hold", m.MsgID())
	}
	if r.Queue, err = reading.Locate(ctx, a, m); err != nil {
		return r, err
	}
	config, err := ExistingGroup(ctx, a, r.Queue, group)
	if err != nil {
		return r, err
	}
	isOwnDeadLetter := m.Topic == metadata.DLQTopic(group)
	if !isOwnDeadLetter {
		if readers, err := a.TopicGroups(ctx, r.Topic); !slices.Contains(readers, group) {
			return r, cmp.Or(err, phrase.Errorf("group %q does not consume the topic %q", group, r.Topic))
		}
	}
	var letter *message.Ext
	if isOwnDeadLetter {
		letter = m
	}
	if r.RetryPath, err = FindRetryPath(ctx, a, r.Queue, &config, r.Topic, letter); err != nil {
		return r, err
	}
	if err := CheckOrigin(ctx, a, r.Queue, r.Topic, r.RetryPath); err != nil {
		return r, err
	}
	// A consumer that pulls is told the topic that a copy names. POP's copies name a retry topic, or none.
	if named, _ := m.Properties.Get(admin.PropRetryTopic); !r.Popped && !isOwnDeadLetter && cmp.Or(named, m.Topic) != r.Topic {
		return r, phrase.Errorf("message %s is a copy that does not name its topic; redeliver the original", m.MsgID())
	}
	return r, nil
}

// IsRejection reports whether the error of a plan says that it cannot work, although no server has failed.
func IsRejection(err error) bool {
	_, isExplained := errors.AsType[*phrase.Error](err)
	return isExplained && !errors.Is(err, admin.ErrNotFound)
}

// Redeliver carries out a plan. Each call delivers the message once more.
func Redeliver(ctx context.Context, a *admin.Admin, r Redelivery) error {
	resend := letterwire.Resend{Group: r.Group, Again: true}
	if r.Message.Topic == metadata.DLQTopic(r.Group) {
		resend.Letters = []letterwire.LetterMove{{At: r.Message.PhysicalOffset, To: r.RetryTopic}}
		if _, err := ownreq.ResendDeadLetters.Call(ctx, a.Invoke, r.Queue.Addr, resend); !ownreq.IsUnknown(err) {
			return err
		}
		return SendCopy(ctx, a, r)
	}
	if err := SendCopy(ctx, a, r); err != nil {
		return err
	}
	// The message may be a dead letter too, which now counts as resent. If the broker does not learn that, it stays listed.
	if exists, _ := hasTopic(ctx, a, r.Queue.Addr, metadata.DLQTopic(r.Group)); exists {
		_, _ = ownreq.ResendDeadLetters.Call(ctx, a.Invoke, r.Queue.Addr, resend)
	}
	return nil
}

// SendCopy is Redeliver with RocketMQ's requests alone.
func SendCopy(ctx context.Context, a *admin.Admin, r Redelivery) error {
	m := &r.Message
	if !r.Popped {
		// A send to this topic would go straight to the dead letters while the group holds
		// queue locks. Giving the message back with a higher limit does not.
		return a.Do(ctx, r.Queue.Addr, remoting.ReqConsumerSendMsgBack, &remoting.SendBackRequest{
			Group: r.Group, Offset: int64(m.PhysicalOffset), DelayLevel: 1, MaxReconsumeTimes: max(m.ReconsumeTimes, 0) + 1,
			OriginTopic: r.Topic, OriginMsgID: m.UniqKey(),
		}, nil)
	}
	if err := ensurePopRetryTopic(ctx, a, r.Queue.Addr, r.Group, r.RetryTopic); err != nil {
		return err
	}
	c := admin.FreshCopy(m, r.RetryTopic)
	c.Properties = c.Properties.Set(admin.PropOriginGroup, r.Group)
	return sendRetry(ctx, a, r.Queue.Addr, c, m.BornTimestamp)
}

// sendRetry sends a copy to a retry topic, whatever its attempts. The request goes to the broker
// itself, since name servers learn of POP's retry topics late.
func sendRetry(ctx context.Context, a *admin.Admin, addr string, c *message.Message, born int64) error {
	return a.Do(ctx, addr, remoting.ReqSendMessage, &remoting.SendMessageRequest{
		ProducerGroup: admin.ProducerGroup, Topic: c.Topic, DefaultTopic: metadata.TemplateTopic, DefaultTopicQueueNums: 1,
		SysFlag: int32(c.SysFlag &^ message.TxRollback), Flag: c.Flag, BornTimestamp: born,
		Properties: string(c.Properties.Delete(popwire.PropCopyOf)), ReconsumeTimes: c.ReconsumeTimes, MaxReconsumeTimes: math.MaxInt32,
	}, c.Body)
}

// ensurePopRetryTopic does what a broker does before a group's first retry. Without an offset,
// a Java broker would let the group begin at the topic's end.
func ensurePopRetryTopic(ctx context.Context, a *admin.Admin, addr, group, name string) error {
	if exists, err := hasTopic(ctx, a, addr, name); exists || err != nil {
		return err
	}
	err := a.UpdateTopic(ctx, addr, remoting.TopicConfig{
		TopicName: name, ReadQueueNums: 1, WriteQueueNums: 1, Perm: remoting.PermRead | remoting.PermWrite, TopicFilterType: remoting.FilterTypeSingle,
	})
	if err != nil {
		return err
	}
	return a.Commit(ctx, group, admin.QueueRef{Topic: name, Addr: addr}, 0)
}

// ExistingGroup returns a group of the broker that has q.
func ExistingGroup(ctx context.Context, a *admin.Admin, q admin.QueueRef, group string) (remoting.GroupConfig, error) {
	config, ok, err := a.GroupConfigAt(ctx, q.Addr, group)
	if err == nil && !ok {
		err = admin.NotFoundf("broker %s, which has the message, has no group %q", q.BrokerName, group)
	}
	return config, err
}

// Original returns the message with an offset id or a unique key; topic may be "". An offset id
// names one record. Of the records with a unique key it prefers the one in the message's own topic
// to a retry, and a retry to one that waits. It rejects a key that several topics have.
func Original(ctx context.Context, a *admin.Admin, topic, id string) (message.Ext, error) {
	records, err := reading.MessagesWithID(ctx, a, topic, id)
	if len(records) == 0 {
		return message.Ext{}, err
	}
	rank := func(m message.Ext) int {
		switch m.Topic {
		case admin.FirstTopic(&m):
			return 0
		case admin.Destination(&m):
			return 1
		}
		return 2
	}
	slices.SortStableFunc(records, func(a, b message.Ext) int { return cmp.Compare(rank(a), rank(b)) })
	for _, m := range records {
		if rank(m) == 0 && m.Topic != records[0].Topic {
			return message.Ext{}, phrase.Errorf("the topics %q and %q both have a message %s; name the topic", records[0].Topic, m.Topic, id)
		}
	}
	return records[0], nil
}
