package trace

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/phrase"
	"github.com/gantrymq/gantry/internal/human"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/sqlfilter"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/internal/rpc/waitwire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// The states of a message with a group. Each claims only what the broker or a client has told.
const (
	stateWaiting    = "waiting"
	stateDelivered  = "delivered"
	stateConsumed   = "consumed"
	stateFiltered   = "filtered out"
	statePassedOver = "passed over"
	statePassed     = "offset passed"
	stateRetry      = "retry scheduled"
	stateDead       = "dead letter"
	statePurged     = "purged"
	stateUnknown    = "unknown"
)

var retryHasEnded = phrase.Of("the group has failed at it, and a seek or a purge has ended its retry")

// The evidence is what a broker tells about a group and the newest record of a message.
type evidence struct {
	m  *message.Ext
	at remoting.ConsumeOffset
	waitwire.Reads
	// excludedBy is the group's present filter if that excludes the message.
	excludedBy    string
	poppedOnJava  bool
	retriesUnsure bool
}

func stateOf(ctx context.Context, a *admin.Admin, topic string, p path) (state string, detail phrase.Phrase, err error) {
	m, silent := p.last, phrase.Of("the broker did not tell")
	switch {
	case strings.HasPrefix(m.Topic, message.DLQPrefix):
		return stateDead, whyDead(m), nil
	case m.Topic != admin.Destination(m):
		if reads, _ := a.ReadsAt(ctx, p.Addr, p.group, m); reads.HasEnded { // a broker that does not tell ends none
			return statePassedOver, retryHasEnded, nil
		}
		return stateRetry, phrase.Of("the group gets it again after a delay"), nil
	}
	online, err := a.ConsumersAt(ctx, p.Addr, p.group)
	if err != nil {
		return stateUnknown, silent, err
	}
	m = asReadBy(ctx, a, p, m)
	// TopicList also gets an answer for a POP retry topic, which no client subscribes to.
	req := remoting.NewRequest(remoting.ReqGetConsumeStats, &remoting.ConsumeStatsRequest{ConsumerGroup: p.group, Topic: m.Topic, TopicList: m.Topic})
	var stats remoting.ConsumeStats
	resp, err := a.Fetch(ctx, p.Addr, req, &stats)
	at, ok := stats.OffsetTable[remoting.MessageQueue{Topic: m.Topic, BrokerName: p.Name, QueueID: m.QueueID}]
	if len(online) > 0 && online[0].Model == remoting.Broadcasting {
		return stateUnknown, phrase.Of("broadcasting consumers keep their offsets to themselves"), nil
	} else if !ok {
		return stateUnknown, silent, err
	}
	e := evidence{m: m, at: at, retriesUnsure: p.unsure}
	for _, c := range online {
		if sub := c.SubscriptionTable[topic]; m.Topic == topic && !selects(sub.ExpressionType, sub.SubString, m) {
			e.excludedBy = sub.SubString
		}
		e.poppedOnJava = resp.Language == remoting.LanguageJava && c.Type == remoting.ConsumePop
	}
	if e.Reads, err = a.ReadsAt(ctx, p.Addr, p.group, m); e.State == "" {
		e.Reads = readsOnJava(m, at)
	}
	state, detail = e.verdict()
	return state, detail, err
}

// whyDead does not speak of retries, because a consumer may reject a message that has some left.
func whyDead(letter *message.Ext) phrase.Phrase {
	if reason, _ := letter.Properties.Get(popwire.PropReason); reason != "" {
		return phrase.Of("the group has given up on it, with the reason %q", reason)
	}
	return phrase.Of("the group has given up on it")
}

// asReadBy returns m with its place in its lite topic, if that is where the group of p reads it.
func asReadBy(ctx context.Context, a *admin.Admin, p path, m *message.Ext) *message.Ext {
	queues, _ := m.Properties.LightQueues() // a malformed list puts the message into none
	for _, q := range queues {
		if parent, _, isLite := message.ParseLiteQueue(q.Name); isLite && parent == m.Topic {
			config, _, _ := a.GroupConfigAt(ctx, p.Addr, p.group) // the next request reports a broker that fails
			if l, _ := metadata.LiteGroupOf(&config); l.Parent == parent {
				inLite := *m
				inLite.Topic, inLite.QueueID, inLite.QueueOffset = q.Name, 0, q.Offset
				return &inLite
			}
		}
	}
	return m
}

// selects reports whether an expression lets m through.
func selects(expressionType, expression string, m *message.Ext) bool {
	if expressionType == remoting.ExpressionSQL92 {
		condition, err := sqlfilter.Compile(expression)
		return err != nil || condition.Matches(m.Properties.Get)
	}
	if all := strings.Trim(expression, " |"); all == "" || all == "*" {
		return true
	}
	return slices.ContainsFunc(strings.Split(expression, "||"), func(tag string) bool { return m.Tags() != "" && strings.TrimSpace(tag) == m.Tags() })
}

// delivers reports whether a read has brought m to the application.
func (e *evidence) delivers(r waitwire.Read) bool {
	return (r.Kind == waitwire.Pulled || r.Kind == waitwire.Popped) && selects(r.ExpressionType, r.Expression, e.m) && selects("", r.OwnTags, e.m)
}

func (e *evidence) verdict() (state string, detail phrase.Phrase) {
	offset := int64(e.m.QueueOffset)
	switch {
	case e.HasEnded:
		return statePassedOver, retryHasEnded
	case e.State == waitwire.StateRetrying:
		return stateRetry, phrase.Of("a consumer has given it back, and the group gets it again in %s", phrase.Durations(human.Duration(time.Until(time.UnixMilli(e.Until)).Round(time.Second))))
	case e.State == waitwire.StateInFlight && e.Until > 0:
		return stateDelivered, phrase.Of("it was popped, and is not acknowledged yet")
	case (e.State == waitwire.StateReady || e.State == waitwire.StateBehind) && e.excludedBy != "":
		return stateWaiting, phrase.Of("the group's present filter %q will skip it", e.excludedBy)
	case e.State == waitwire.StateBehind:
		return stateWaiting, phrase.Of("its group consumes in order, and gets it when the earlier messages of its message group or its queue are finished")
	case e.State == waitwire.StateReady && offset < e.at.PullOffset:
		return stateWaiting, phrase.Of("it is ready for the next consumer that asks")
	case e.State == waitwire.StateReady:
		return stateWaiting, phrase.Of("%d ahead of it in its queue", offset-e.at.ConsumerOffset)
	case strings.HasPrefix(e.PurgedFrom, message.DLQPrefix):
		return statePurged, phrase.Of("it became a dead letter, which was then purged")
	case e.PurgedFrom != "":
		return statePurged, phrase.Of("the group has failed at it, and its retry was purged")
	case len(e.Events) == 0 || e.Events[0].Kind == waitwire.Unsure:
		return e.withoutReads()
	}
	last, delivered := e.Events[0], slices.IndexFunc(e.sinceInterruption(), e.delivers)
	switch {
	case last.Kind == waitwire.Removed && (delivered < 0 || e.State != waitwire.StateInFlight):
		return statePurged, phrase.Of("it was purged or had expired before the group had finished it")
	case last.Kind == waitwire.Reset && delivered >= 0:
		return statePassedOver, phrase.Of("it had been delivered, but a seek has then moved the group's offset past it")
	case last.Kind == waitwire.Reset:
		return statePassedOver, phrase.Of("a seek has moved the group's offset past it")
	case delivered >= 0:
		return e.afterDelivery(e.Events[delivered])
	case !selects(last.ExpressionType, last.Expression, e.m) && last.OwnTags != "" && selects("", last.OwnTags, e.m):
		return stateFiltered, phrase.Of("skipped by the group's filter %q, although the member %s, which read its queue, subscribes to %q", last.Expression, last.ClientID, last.OwnTags)
	case !selects(last.ExpressionType, last.Expression, e.m):
		return stateFiltered, phrase.Of("skipped by the group's filter %q", last.Expression)
	}
	return stateFiltered, phrase.Of("skipped by the filter %q of the member %s, which read its queue and subscribes differently from the rest of the group", last.OwnTags, last.ClientID)
}

// sinceInterruption returns the events without those before an earlier seek or purge. A delivery that one of
// these has cut short does not show what became of the message afterwards.
func (e *evidence) sinceInterruption() []waitwire.Read {
	i := slices.IndexFunc(e.Events, func(r waitwire.Read) bool { return r.Kind != waitwire.Pulled && r.Kind != waitwire.Popped })
	if i > 0 {
		return e.Events[:i]
	}
	return e.Events
}

func (e *evidence) afterDelivery(r waitwire.Read) (state string, detail phrase.Phrase) {
	switch {
	case e.State == waitwire.StateInFlight && int64(e.m.QueueOffset) == e.at.ConsumerOffset:
		return stateDelivered, phrase.Of("it is not acknowledged yet")
	case e.State == waitwire.StateInFlight:
		return stateDelivered, phrase.Of("the group's offset waits at an earlier message")
	case e.retriesUnsure || !e.IsLast:
		return stateDelivered, phrase.Of("the group's offset has passed it; retries could not be looked up")
	case r.Kind == waitwire.Popped:
		return stateConsumed, phrase.Of("it was delivered and acknowledged")
	case r.ClientID != "":
		return stateConsumed, phrase.Of("it was delivered to %s, and the group's offset has passed it", r.ClientID)
	}
	return stateConsumed, phrase.Of("it was delivered, and the group's offset has passed it")
}

// withoutReads judges a message that the group's offsets have passed, and of which no read is known.
func (e *evidence) withoutReads() (state string, detail phrase.Phrase) {
	switch {
	case len(e.Events) == 0 && e.CompleteSince > 0 && e.CompleteSince < e.m.StoreTimestamp:
		return statePassedOver, phrase.Of("the group has never read it: it began after it, or its offset was moved past it")
	case e.excludedBy != "":
		return statePassed, phrase.Of("the broker has no record of a delivery, and the group's present filter %q excludes it", e.excludedBy)
	case e.State == waitwire.StateInFlight:
		return e.afterDelivery(waitwire.Read{}) // the group has pulled it
	case e.poppedOnJava:
		return statePassed, phrase.Of("a Java broker does not tell whether a popped message was acknowledged")
	}
	return statePassed, phrase.Of("the broker has no record of whether it was delivered or skipped")
}
