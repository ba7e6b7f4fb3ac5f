package remotingapi_test

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// A difference is a way in which we are known to answer otherwise than the
// recorded broker. applies turns what was recorded into what we answer, and
// reports whether there was something to turn.
type difference struct {
	name, reason string
	applies      func(p *player, q *question, want, got *outcome) bool
}

// outcome is what of an answer is compared.
type outcome struct {
	silent bool
	code   int32
	fields remoting.Fields
	body   []byte
	whole  bool
}

func (p *player) compare(q *question, theirs *frameRecord, ours *remoting.Command) {
	want, got := &outcome{silent: theirs == nil}, &outcome{silent: ours == nil, whole: true}
	if theirs != nil {
		want.code, want.fields = theirs.Code, slices.Clone(theirs.ext)
		want.body, want.whole = theirs.content(p.t)
	}
	if ours != nil {
		got.code, got.fields, got.body = ours.Code, ours.Ext, ours.Body
	}
	p.seen.mu.Lock()
	p.seen.codes[q.ask.Code]++
	p.seen.mu.Unlock()
	for _, d := range differences {
		if d.applies(p, q, want, got) {
			p.seen.mu.Lock()
			p.seen.differences[d.name]++
			p.seen.mu.Unlock()
		}
	}
	what := fmt.Sprintf("%s: %s %v", q.ask.where, remoting.RequestName(q.ask.Code), q.sent.Ext)
	if want.silent != got.silent || want.code != got.code {
		remark := ""
		if ours != nil {
			remark = ours.Remark
		}
		p.t.Errorf("%s: answer %d (silent %v) %q, recorded %d (silent %v)", what, got.code, got.silent, remark, want.code, want.silent)
		return
	}
	p.compareFields(what, q, want, got)
	p.compareBody(what, q, want, got)
}

// volatile are fields whose values depend on time and place.
var volatile = map[string]bool{
	"msgId": true, "timestamp": true, "version": true, "indexLastUpdateTimestamp": true, "indexLastUpdatePhyoffset": true,
	"totalTopicNum": true, "totalGroupNum": true, "recallHandle": true, "transactionId": true,
}

func (p *player) compareFields(what string, q *question, want, got *outcome) {
	a, b := fieldNames(want.fields), fieldNames(got.fields)
	if !slices.Equal(a, b) {
		p.t.Errorf("%s: fields %v, recorded %v", what, b, a)
		return
	}
	isTimer := want.fields.Value("recallHandle") != "" // the recorded timer topic was not empty
	for name, v := range want.fields.All() {
		if ours := got.fields.Value(name); ours != v && !volatile[name] && !(isTimer && name == "queueOffset") {
			p.t.Errorf("%s: field %s=%s, recorded %s", what, name, ours, v)
		}
	}
}

func (p *player) compareBody(what string, q *question, want, got *outcome) {
	if len(want.body) == 0 != (len(got.body) == 0) {
		p.t.Errorf("%s: body of %d bytes, recorded %d", what, len(got.body), len(want.body))
		return
	}
	switch {
	case len(want.body) == 0:
	case !want.whole && want.body[0] == '{': // it cannot be parsed
	case want.body[0] == '{' || want.body[0] == '[':
		a, err := parseJSON(string(want.body))
		if err != nil {
			p.t.Errorf("%s: recorded: %v", what, err)
			return
		}
		b, err := parseJSON(string(got.body))
		if err != nil {
			p.t.Errorf("%s: ours: %v", what, err)
			return
		}
		for _, diff := range compareNodes(nil, "", a, b) {
			if !p.knownBody(q.ask.Code, diff) {
				p.t.Errorf("%s: body: %s", what, diff)
			}
		}
	case q.ask.Code == remoting.ReqGetBrokerConfig: // its own comparison
	default:
		p.compareRecords(what, want.body, got.body)
	}
}

// bodyDifferences are members of bodies that we do not have, or upstream has not.
var bodyDifferences = []struct {
	name, reason string
	code         int32 // 0: any
	old          bool  // only where 4.9.4 was recorded
	diff         *regexp.Regexp
}{
	{"members of 5.x", "4.9.4 has fewer", 0, true, regexp.MustCompile(` is new$`)},
	{"levels", "the broker that was recorded had delivered messages of these levels before", 28, false, regexp.MustCompile(`^\.table\.scheduleMessageOffset_\d+ is missing$`)},
	{"name of a directory", "it is part of a member's name", 28, false, regexp.MustCompile(`^\.table\.commitLogDiskRatio_[/\\].* is (new|missing)$`)},
	{"names of 4.x", "tools of both versions get what they look for", 28, false, regexp.MustCompile(`^\.table\.(getTransferedTps|brokerVersion) is new$`)},
	{"static topics, all", "a broker that never had one leaves the members out", 21, false, regexp.MustCompile(`^\.(topicQueueMapping\w+|mappingDataVersion) is missing$`)},
	{"times as text", "upstream's beans have them by accident; tools make their own", 303, false, regexp.MustCompile(`TimeStampStr is missing$`)},
}

func (p *player) knownBody(code int32, diff string) bool {
	for _, d := range bodyDifferences {
		if (d.code == 0 || d.code == code) && (p.old || !d.old) && d.diff.MatchString(diff) {
			p.seen.mu.Lock()
			p.seen.differences[d.name]++
			p.seen.mu.Unlock()
			return true
		}
	}
	return false
}

// compareNodes lists how two JSON values differ: in members, kinds and values
// that do not depend on time or on what was there before.
func compareNodes(diffs []string, at string, want, got *node) []string {
	switch {
	case want.members != nil && got.members != nil:
		for name, w := range want.members {
			if g := got.members[name]; g != nil {
				diffs = compareNodes(diffs, at+"."+name, w, g)
			} else if name != "*" {
				diffs = append(diffs, at+"."+name+" is missing")
			}
		}
		for name := range got.members {
			if want.members[name] == nil && name != "*" {
				diffs = append(diffs, at+"."+name+" is new")
			}
		}
		return diffs
	case want.isList && got.isList:
		if len(want.items) > 0 && len(got.items) > 0 {
			return compareNodes(diffs, at+"[0]", want.items[0], got.items[0])
		}
		return diffs
	case kindOf(want) != kindOf(got):
		return append(diffs, fmt.Sprintf("%s is a %s (%s), recorded a %s (%s)", at, kindOf(got), got.scalar, kindOf(want), want.scalar))
	}
	return diffs
}

func kindOf(n *node) string {
	switch {
	case n.members != nil:
		return "object"
	case n.isList:
		return "list"
	case n.scalar[0] == '"':
		return "text"
	case n.scalar == "true", n.scalar == "false":
		return "boolean"
	case n.scalar == "null":
		return "null"
	}
	return "number"
}

// laterProperties are those whose values, or presence, depend on the version of
// the broker or on the time.
var laterProperties = []string{"MSG_REGION", "TRACE_ON", "CLUSTER", "UNIQ_KEY", "ORIGIN_MESSAGE_ID", "PUSH_REPLY_TIME", propFirst, message.PropRealTopic, message.PropRealQueueID, "1ST_POP_TIME", "POP_CK", propCheckTimes, propTransactionID, message.PropCRC32, "GANTRY_FAILURE"}

// compareRecords compares messages, those apart that stand for unknown ones.
func (p *player) compareRecords(what string, want, got []byte) {
	a, b := wholeRecords(want), wholeRecords(got)
	if len(b) < len(a) {
		p.t.Errorf("%s: %d messages, recorded %d", what, len(b), len(a))
		return
	}
	for i := range a {
		w, g := &a[i], &b[i]
		if int64(g.QueueOffset) < p.fillers[queueKey{g.Topic, g.QueueID}] {
			continue
		}
		key := func(m *message.Ext) string {
			props := m.Properties.Map()
			if props[message.PropWait] == "true" { // the default: 4.9.4 does not store it
				delete(props, message.PropWait)
			}
			for _, name := range laterProperties {
				delete(props, name)
			}
			// Ours notes the exact time of a timer. The other times depend on the run.
			if props["TIMER_OUT_MS"] != "" {
				delete(props, message.PropTimerDeliverMS)
				for _, name := range []string{"TIMER_OUT_MS", "TIMER_ENQUEUE_MS", "TIMER_DEQUEUE_MS"} {
					props[name] = fmt.Sprint(len(props[name]), " digits")
				}
			}
			body := m.Body
			if metadata.IsRetryTopic(m.Topic) { // several come back at about the same time, in any order
				delete(props, message.PropKeys)
				return fmt.Sprintf("%s/%d@%d reconsumed %d properties %v", m.Topic, m.QueueID, m.QueueOffset, m.ReconsumeTimes, props)
			}
			return fmt.Sprintf("%s/%d@%d flag %d sysFlag %#x reconsumed %d born %d body %d %.40q properties %v",
				m.Topic, m.QueueID, m.QueueOffset, m.Flag, m.SysFlag, m.ReconsumeTimes, m.BornTimestamp, len(body), body, props)
		}
		if x, y := key(w), key(g); x != y {
			p.t.Errorf("%s: message %d:\n ours     %s\n recorded %s", what, i, y, x)
		}
	}
}

func isSend(code int32) bool {
	return code == remoting.ReqSendMessage || code == remoting.ReqSendMessageV2 || code == remoting.ReqSendBatchMessage
}

func isPull(code int32) bool {
	return code == remoting.ReqPullMessage || code == remoting.ReqLitePullMessage
}

// unanswered reports whether a message for a topic had been sent when the
// recorded broker had not answered it.
func (p *player) unanswered(topic string) bool {
	for _, q := range p.asked {
		if isSend(q.ask.Code) && topicOf(q.ask) == topic && !q.compared {
			return true
		}
	}
	return false
}

// become makes the recorded outcome ours.
func (o *outcome) become(got *outcome) bool {
	*o = *got
	return true
}

var differences = []difference{
	{"pops", "times, revive queues and the order of queues vary", alignPops},
	{"failed message comes alone", "the messages behind it in an ordered pop follow with the next pop, and use no attempt", separateFailed},
	{"access control off", "its requests are refused with the setting that they need",
		func(_ *player, q *question, want, got *outcome) bool {
			c := q.ask.Code
			return (c >= 50 && c <= 54 || c >= 3001 && c <= 3010) && (got.code == remoting.CodeSystemError || got.code == want.code) && want.become(got)
		}},
	{"empty queue", "code 14 for a queue without messages: 5.4.0 says 22, we say 0 as 4.9.4",
		func(p *player, q *question, want, got *outcome) bool {
			return !p.old && q.ask.Code == remoting.ReqQueryConsumerOffset && want.code == remoting.CodeQueryNotFound &&
				q.ask.ext.Value("setZeroIfNotFound") != "false" && got.fields.Value("offset") == "0" && want.become(got)
		}},
	{"first pull", "a group that has committed nothing goes on where its first pull has begun",
		func(p *player, q *question, want, got *outcome) bool {
			if q.ask.Code != remoting.ReqQueryConsumerOffset || want.fields.Value("offset") != "0" || got.fields.Value("offset") == "0" {
				return false
			}
			same := func(line *frameRecord, field string) bool { return line.ext.Value(field) == q.ask.ext.Value(field) }
			first := slices.IndexFunc(p.lines, func(line *frameRecord) bool {
				return line.Code == remoting.ReqPullMessage && same(line, "consumerGroup") && same(line, "topic") && same(line, "queueId")
			})
			return first >= 0 && p.lines[first].ext.Value("queueOffset") == got.fields.Value("offset") && want.become(got)
		}},
	{"fields of 5.x", "4.9.4 has fewer fields and members in its answers",
		func(p *player, q *question, want, got *outcome) bool {
			if !p.old {
				return false
			}
			added := false
			for _, name := range []string{"transactionId", "topicSysFlag", "groupSysFlag", "IS_SUPPORT_HEART_BEAT_V2", "IS_SUB_CHANGE", "totalTopicNum", "totalGroupNum"} {
				if v, ok := got.fields.Get(name); ok && want.code == got.code {
					want.fields.Set(name, v)
					added = true
				}
			}
			return added
		}},
	{"29 for 1", "names and queue ids that cannot be: 4.9.4 says 1, we say 29 as 5.4.0",
		func(p *player, _ *question, want, got *outcome) bool {
			return p.old && want.code == remoting.CodeSystemError && got.code == remoting.CodeInvalidParameter && want.become(got)
		}},
	{"reset on the server", "4.9.4 can only tell consumers that are online (206 if none is)",
		func(p *player, q *question, want, got *outcome) bool {
			return p.old && q.ask.Code == remoting.ReqInvokeBrokerToResetOffset && want.code == remoting.CodeConsumerNotOnline && got.code == 0 && want.become(got)
		}},
	{"nearest in time, 4.9.4", "code 29: 4.9.4 answers the nearest message, we the next one as 5.4.0",
		func(p *player, q *question, want, got *outcome) bool {
			if !p.old || q.ask.Code != remoting.ReqSearchOffsetByTimestamp || want.fields.Value("offset") == got.fields.Value("offset") {
				return false
			}
			return want.become(got)
		}},
	{"age of the subscription", "code 25 or not: heartbeat and pull were on their way at the same time, and Java handled them in another order",
		func(_ *player, q *question, want, got *outcome) bool {
			return isPull(q.ask.Code) && want.code != got.code && (want.code == remoting.CodeSubscriptionNotLatest || got.code == remoting.CodeSubscriptionNotLatest) && want.become(got)
		}},
	{"on its way", "a message was on its way, or a delay was over, at about the same time",
		func(p *player, q *question, want, got *outcome) bool {
			if want.code != 0 || got.code != 0 {
				return false
			}
			topic := topicOf(q.ask)
			switch {
			case q.ask.Code == remoting.ReqGetMaxOffset && intOf(got.fields.Value("offset")) == intOf(want.fields.Value("offset"))+1 && p.unanswered(topic):
				want.fields.Set("offset", got.fields.Value("offset"))
				return true
			case isPull(q.ask.Code) && strings.HasPrefix(topic, "%") && want.fields.Value("maxOffset") != got.fields.Value("maxOffset"):
				return want.become(got)
			}
			return false
		}},
	{"length of a hold", "a hold ends when its time is over; Java looks every 5 s, and a message that comes in between is the answer",
		func(_ *player, q *question, want, got *outcome) bool {
			return isPull(q.ask.Code) && want.code == 0 && got.code == remoting.CodePullNotFound && want.become(got)
		}},
	{"half queue", "the queue offset of half messages, and of delayed ones in their queue, depends on what else was there",
		func(_ *player, q *question, want, got *outcome) bool {
			props := q.sent.Ext.Value("i") + q.sent.Ext.Value("properties")
			if !isSend(q.ask.Code) || !strings.Contains(props, message.PropTransactionPrepared) && !strings.Contains(props, message.PropDelay+"\x01") {
				return false
			}
			want.fields.Set("queueOffset", got.fields.Value("queueOffset"))
			return true
		}},
	{"reply without a body", "client-go forgets it; Java fails with 1, we pass it on (and nobody takes it in the recording)",
		func(_ *player, q *question, want, got *outcome) bool {
			return (q.ask.Code == remoting.ReqSendReplyMessage || q.ask.Code == remoting.ReqSendReplyMessageV2) && len(q.sent.Body) == 0 && want.code == 1 && want.become(got)
		}},
}

// Properties of half messages, as RocketMQ spells them.
const (
	propFirst         = "TRAN_PREPARED_QUEUE_OFFSET"
	propCheckTimes    = "TRANSACTION_CHECK_TIMES"
	propTransactionID = "__transactionId__"
)
