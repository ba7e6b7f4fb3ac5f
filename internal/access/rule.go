package access

import (
	"bytes"
	"errors"
	"strings"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/base/jsonscan"
	"github.com/gantrymq/gantry/internal/base/malformed"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// A rule checks one thing that a request needs.
type rule func(request) error

const (
	templateTopic = "TBW102"
	traceTopic    = "RMQ_SYS_TRACE_TOPIC"
	replySuffix   = "_REPLY_TOPIC"
)

func cluster(actions Action) rule {
	return func(r request) error { return r.Check(Cluster(actions)) }
}

func topic(actions Action) rule { return named(Topic, "topic", actions) }

func group(field string, actions Action) rule { return named(Group, field, actions) }

// named checks the resource that a field names. Without the field a request may
// concern all topics or groups, so it needs permission for the cluster.
func named(need func(string, Action) Need, field string, actions Action) rule {
	return func(r request) error {
		switch name := r.cmd.Ext.Value(field); {
		case name != "":
			return r.Check(need(name, actions))
		case actions == Get:
			return r.Check(Cluster(Get))
		}
		return r.Check(Cluster(Update))
	}
}

// optional checks a field whose absence does not widen the request.
func optional(need func(string, Action) Need, field string, actions Action) rule {
	return func(r request) error {
		if name := r.cmd.Ext.Value(field); name != "" {
			return r.Check(need(name, actions))
		}
		return nil
	}
}

// topicList checks the topics in topicList, or else the one in topic. Without either the
// request is about all topics of a group, and its handler leaves out those that the
// caller may not see.
func topicList(r request) error {
	var needs []Need
	for name := range strings.SplitSeq(r.cmd.Ext.Value("topicList"), ";") {
		if name = strings.TrimSpace(name); name != "" {
			needs = append(needs, Topic(name, Get))
		}
	}
	if len(needs) == 0 {
		return optional(Topic, "topic", Get)(r)
	}
	return r.Check(needs...)
}

// route lets every user find the brokers that create topics and take replies.
func route(r request) error {
	if name := r.cmd.Ext.Value("topic"); name == templateTopic || strings.HasSuffix(name, replySuffix) {
		return nil
	}
	return topic(Pub | Sub | Get)(r)
}

// deletedRoute lets a user who may delete a topic at the brokers delete its route too.
func deletedRoute(r request) error {
	if name := r.cmd.Ext.Value("topic"); name != "" && r.refusal(Topic(name, Delete)) == "" {
		return nil
	}
	return cluster(Update)(r)
}

// lightQueues checks the further queues that a message is sent to by its properties.
// They are in field and, for the messages of a batch, in the body.
func lightQueues(field string) rule {
	return func(r request) error {
		err := r.checkLightQueues(message.Properties(r.cmd.Ext.Value(field)))
		if err != nil || !bytes.Contains(r.cmd.Body, []byte(message.PropInnerMultiDispatch)) {
			return err
		}
		for item, broken := range message.SplitBatch(r.cmd.Body) {
			if broken == nil && err == nil {
				err = r.checkLightQueues(item.Properties)
			}
		}
		return err
	}
}

func (r request) checkLightQueues(p message.Properties) error {
	names, _ := p.Get(message.PropInnerMultiDispatch)
	for name := range strings.FieldsFuncSeq(names, func(c rune) bool { return c == message.LightQueueSep }) {
		if err := r.Check(Topic(name, Pub)); err != nil {
			return err
		}
	}
	return nil
}

// poppedTopic checks the topic of an acknowledgement, or of a question about a group's reads.
func poppedTopic(actions Action) rule {
	return func(r request) error {
		return r.Check(Topic(originalTopic(r.cmd.Ext.Value("topic"), r.cmd.Ext.Value("consumerGroup")), actions))
	}
}

// measuredTopic checks the topic in which a request measures the lag of a group.
func measuredTopic(r request) error {
	if name := r.cmd.Ext.Value("topic"); name != "" && r.mayMeasure(name, r.cmd.Ext.Value("group")) {
		return nil
	}
	return topic(Get)(r)
}

// mayMeasure reports whether the caller may know how far a group has come in a topic. The group's POP
// retries are a part of its lag, so the permission for their original topic is enough for them.
func (c Caller) mayMeasure(topic, group string) bool {
	return c.refusal(Topic(topic, Get)) == "" || c.refusal(Topic(originalTopic(topic, group), Get)) == ""
}

// originalTopic returns T for the POP retry topics %RETRY%group_T and %RETRY%group+T.
func originalTopic(topic, group string) string {
	topic, _ = popwire.Origin(group, topic)
	return topic
}

// storedAt checks the topic of the message whose position is in field. The topic that
// such a request names is no evidence.
func storedAt(field string, actions Action) rule {
	return func(r request) error {
		at, ok := jsonscan.FieldInt(r.cmd.Ext.Value(field), 64)
		if !ok {
			return malformed.In(field, remoting.Errorf(remoting.CodeSystemError, "the field %s must be a position in the commit log", field))
		}
		return r.checkMessage(message.PhysicalOffset(at), actions)
	}
}

// storedAs is storedAt for the message id in msgId.
func storedAs(actions Action) rule {
	return func(r request) error {
		_, at, err := message.ParseOffsetID(r.cmd.Ext.Value("msgId"))
		if err != nil {
			return malformed.In("msgId", remoting.Errorf(remoting.CodeSystemError, "the field msgId: %v", err))
		}
		return r.checkMessage(at, actions)
	}
}

func (r request) checkMessage(at message.PhysicalOffset, actions Action) error {
	if r.messageAt == nil {
		return nil
	}
	m, err := r.messageAt(at)
	// The handler must not run after an error: it might find a message that has just arrived.
	// Some consumers drop a retry when they hear that its message is gone.
	if errors.Is(err, ErrElsewhere) && r.cmd.Code == remoting.ReqConsumerSendMsgBack {
		return remoting.Errorf(remoting.CodeServiceNotAvailable, "this broker is missing the message at %d, which another replica may have; try again", at)
	}
	if errors.Is(err, base.ErrNotFound) || errors.Is(err, base.ErrCorrupt) {
		return remoting.Errorf(remoting.CodeSystemError, "can not find message by the offset, %d", at)
	}
	if err != nil { // the user's rights are not known, so the cause stays in the broker's log
		return remoting.Errorf(remoting.CodeServiceNotAvailable, "the message at %d cannot be read now, because the disk or the archive fails; try again", at)
	}
	n := Topic(TopicOf(&m.Message), actions)
	n.alias = "(of the message)"
	// Get is enough to view a message by its id, but that is no way around an entry that denies consuming.
	if consuming := Topic(TopicOf(&m.Message), Sub); actions == Get && r.isDenied(consuming) {
		n.actions, n.explicit = consuming.actions, consuming.explicit
	}
	if err := r.Check(n); err != nil || actions == Pub { // a producer ends its transaction, and reads nothing
		return err
	}
	for _, topic := range originsOf(&m.Message) {
		if origin := Topic(topic, Sub); r.isDenied(origin) {
			origin.alias = n.alias
			return r.Check(origin)
		}
	}
	return r.checkTraces(m.Topic)
}

// body checks what a request's body names. It decodes the type that the handler
// decodes, so that both see the same names.
func body[T any, P interface {
	*T
	remoting.Body
}](needs func(P) []Need) rule {
	return func(r request) error {
		b := P(new(T))
		return r.withBody(b, func() error { return r.Check(needs(b)...) })
	}
}

// withBody decodes the request's body into b, and then calls check.
func (r request) withBody(b remoting.Body, check func() error) error {
	if len(r.cmd.Body) > largeBody && r.control.decoding.Acquire(nil) {
		defer r.control.decoding.Release()
	}
	if err := remoting.DecodeBody(r.cmd.Body, b); err != nil {
		return err
	}
	return check()
}

func consuming(topic, group string) []Need { return []Need{Topic(topic, Sub), Group(group, Sub)} }

func locks(b *remoting.LockBatch) []Need {
	needs := []Need{Group(b.ConsumerGroup, Sub)}
	for _, q := range b.Queues {
		needs = append(needs, Topic(q.Topic, Sub))
	}
	return needs
}

func acknowledgements(b *remoting.BatchAcks) (needs []Need) {
	for _, a := range b.Acks {
		needs = append(needs, consuming(originalTopic(a.Topic, a.ConsumerGroup), a.ConsumerGroup)...)
	}
	return needs
}

func clientConfig(b *remoting.CheckClient) []Need { return consuming(b.Subscription.Topic, b.Group) }

func assignment(b *remoting.QueryAssignment) []Need { return consuming(b.Topic, b.ConsumerGroup) }

func requestMode(b *remoting.RequestMode) []Need {
	return []Need{Group(b.ConsumerGroup, Create|Update)}
}

func groupConfig(b *remoting.GroupConfig) []Need { return []Need{Group(b.GroupName, Create|Update)} }

func groupConfigs(b *remoting.GroupConfigList) (needs []Need) {
	for i := range b.Groups {
		needs = append(needs, groupConfig(&b.Groups[i])...)
	}
	return needs
}

func topicConfigs(b *remoting.TopicConfigList) (needs []Need) {
	for _, t := range b.Topics {
		needs = append(needs, Topic(t.TopicName, Create))
	}
	return needs
}

func liteSubscriptions(b *remoting.LiteSubscriptions) (needs []Need) {
	for _, c := range b.Changes {
		needs = append(needs, consuming(c.Topic, c.Group)...)
	}
	return needs
}

func deletedTopics(b *remoting.DeleteTopicList) (needs []Need) {
	for _, name := range b.Topics {
		needs = append(needs, Topic(name, Delete))
	}
	return needs
}

func deletedGroups(b *remoting.DeleteGroupList) (needs []Need) {
	for _, name := range b.Groups {
		needs = append(needs, Group(name, Delete))
	}
	return needs
}
