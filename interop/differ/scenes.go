//go:build interop

package differ

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// A scene is the setting in which one kind of request is tried. Each func may be nil.
type scene struct {
	// prepare brings the broker into the same state for each trial, and binds the request to it.
	// The request names inTopic, queue 1, clientID and the trial's own group already.
	prepare func(s *stage, r *request)
	// answer describes what a response that accepts the request tells the client.
	answer func(s *stage, resp *remoting.Command) string
	// state describes what the request can change at the broker.
	state func(s *stage) string

	accepting  []int32 // the response codes, besides 0, that are no rejection
	namesrv    bool    // the name server gets the request
	since5     bool
	withHeader bool // the members of the header are varied too
	open       bool // every user may send it
}

var (
	topicNames = []string{"topic", "b", "originTopic"}
	groupNames = []string{"consumerGroup", "group", "groupName", "producerGroup", "a"}
)

var scenes = map[int32]*scene{
	remoting.ReqSendMessage:        {prepare: prepareSend, answer: sendAnswer, state: (*stage).newMessages},
	remoting.ReqSendMessageV2:      {prepare: prepareSend, answer: sendAnswer, state: (*stage).newMessages},
	remoting.ReqSendBatchMessage:   {prepare: prepareSend, answer: sendAnswer, state: (*stage).newMessages},
	remoting.ReqSendReplyMessage:   {prepare: prepareReply, state: replies, open: true},
	remoting.ReqSendReplyMessageV2: {prepare: prepareReply, state: replies, open: true},
	remoting.ReqEndTransaction: {state: (*stage).newMessages, prepare: func(s *stage, r *request) {
		half := s.sendHalf()
		r.bind(outTopic, topicNames...)
		r.bind("Senders", groupNames...)
		r.bind("HALF", "msgId", "transactionId")
		r.bind(half.at, "commitLogOffset")
		r.bind(half.offset, "tranStateTableOffset")
		r.bind(remoting.TransactionCommit, "commitOrRollback")
		s.watchLog()
	}},
	remoting.ReqRecallMessage: {since5: true, answer: fields("msgId"), prepare: func(s *stage, r *request) {
		_, resp := s.send(outTopic, 1, 0, "timer", message.PropTimerDelaySec, "3600", "UNIQ_KEY", s.name)
		r.bind(outTopic, topicNames...)
		r.bind(resp.Ext.Value("recallHandle"), "recallHandle")
	}},

	remoting.ReqHeartBeat: {withHeader: true, state: joined, prepare: func(s *stage, r *request) {
		r.bind(s.emptyGroup(), groupNames...)
	}},
	remoting.ReqUnregisterClient: {state: func(s *stage) string { return s.members(s.visited()) }, open: true, prepare: func(s *stage, r *request) {
		s.join(s.client, clientID, s.emptyGroup())
		r.bind(s.visited(), groupNames...)
	}},
	remoting.ReqGetConsumerListByGroup: {prepare: asMember, answer: bodyAs[remoting.ConsumerList]},
	remoting.ReqCheckClientConfig:      {},
	remoting.ReqLockBatchMQ:            {answer: lockedQueues, state: func(s *stage) string { return s.lock("rival") }},
	remoting.ReqUnlockBatchMQ:          {prepare: func(s *stage, _ *request) { s.lock(clientID) }, state: func(s *stage) string { return s.lock("rival") }},

	remoting.ReqPullMessage:     {prepare: preparePull, answer: pullAnswer, state: memberOffsets, accepting: pullCodes},
	remoting.ReqLitePullMessage: {prepare: preparePull, answer: pullAnswer, state: memberOffsets, accepting: pullCodes, since5: true},
	remoting.ReqQueryConsumerOffset: {answer: fields("offset"), prepare: func(s *stage, r *request) {
		asMember(s, r)
		s.resetOffsets(members)
	}},
	remoting.ReqUpdateConsumerOffset: {withHeader: true, state: memberOffsets, prepare: func(s *stage, r *request) {
		asMember(s, r)
		s.resetOffsets(members)
		r.bind(2, "commitOffset")
	}},
	remoting.ReqConsumerSendMsgBack: {state: (*stage).newMessages, prepare: func(s *stage, r *request) {
		asMember(s, r)
		r.bind(s.stored[1][2].at, "offset")
		s.watchLog()
	}},

	remoting.ReqGetMaxOffset:            {answer: fields("offset")},
	remoting.ReqGetMinOffset:            {answer: fields("offset"), open: true}, // every queue begins at 0
	remoting.ReqSearchOffsetByTimestamp: {answer: fields("offset"), prepare: func(s *stage, r *request) { r.bind(s.stored[1][4].time, "timestamp") }},
	remoting.ReqGetEarliestMsgStoreTime: {answer: func(s *stage, resp *remoting.Command) string {
		return strings.NewReplacer(fmt.Sprint(s.stored[0][0].time), "that of 0/0", fmt.Sprint(s.stored[1][0].time), "that of 1/0").Replace(resp.Ext.Value("timestamp"))
	}},
	remoting.ReqViewMessageByID: {answer: bodies, prepare: func(s *stage, r *request) { r.bind(s.stored[1][2].at, "offset") }},
	remoting.ReqQueryMessage:    {answer: bodies, prepare: func(_ *stage, r *request) { r.bind("key", "key") }},

	remoting.ReqQueryAssignment: {since5: true, answer: assignments, prepare: func(s *stage, r *request) {
		asMember(s, r)
		r.bind(secret, "clientId")
	}},
	remoting.ReqSetMessageRequestMode: {since5: true, state: requestMode, prepare: func(_ *stage, r *request) { r.bind(2, "popShareQueueNum") }},
	remoting.ReqPopMessage: {since5: true, answer: bodies, accepting: []int32{remoting.CodePollingTimeout}, prepare: func(s *stage, r *request) {
		s.newGroup()
		preparePoll(r)
	}},
	remoting.ReqPeekMessage:  {since5: true, answer: bodies, accepting: pullCodes, prepare: asPoller},
	remoting.ReqNotification: {since5: true, answer: fields("hasMsg"), prepare: asPoller},
	remoting.ReqPollingInfo:  {since5: true, answer: fields("pollingNum"), prepare: asPoller, open: true}, // it is 0 for every queue

	remoting.ReqAckMessage:                 {since5: true, prepare: prepareAck, state: (*stage).newAcks},
	remoting.ReqBatchAckMessage:            {since5: true, prepare: prepareAck, state: (*stage).newAcks},
	remoting.ReqChangeMessageInvisibleTime: {since5: true, prepare: prepareAck, state: (*stage).newAcks, answer: fields("invisibleTime")},

	remoting.ReqUpdateAndCreateTopic: {state: topicConfig, prepare: func(s *stage, r *request) {
		r.bind(s.name, "topic")
		r.bind(3, "readQueueNums", "writeQueueNums")
		s.cleanUp = s.deleteTopic
	}},
	remoting.ReqDeleteTopicInBroker:              {state: topicConfig, prepare: withNewTopic},
	remoting.ReqUpdateAndCreateSubscriptionGroup: {state: groupConfig, prepare: func(s *stage, _ *request) { s.cleanUp = s.deleteGroup }},
	remoting.ReqGetAllSubscriptionGroupConfig:    {answer: mentions(`"TOOLS_CONSUMER"`)},

	remoting.ReqGetRouteInfoByTopic:           {namesrv: true, open: true, answer: routeAnswer},
	remoting.ReqGetAllTopicListFromNameServer: {namesrv: true, answer: mentions(`"` + inTopic + `"`)},
	remoting.ReqDeleteTopicInNamesrv:          {namesrv: true, prepare: withNewTopic, state: func(s *stage) string { return fmt.Sprint("routed ", s.isRouted(s.name)) }},
}

// members is the group in which the administrator's connection is a member.
const members = "Members"

func asMember(s *stage, r *request) {
	s.join(s.admin, secret, members)
	r.bind(members, groupNames...)
}

func memberOffsets(s *stage) string { return s.offsets(members) }

func prepareSend(s *stage, r *request) {
	// The stage has bound the topic, but a retry can be told by its properties.
	properties := message.Properties(r.get("properties", "i"))
	r.bind(outTopic, topicNames...)
	if _, ok := properties.Get("RETRY_TOPIC"); ok {
		asMember(s, r)
		r.bind(message.RetryPrefix+members, topicNames...)
		r.bind(0, "queueId", "e")
		r.bind(16, "maxReconsumeTimes", "l") // at the maximum, 4.9 and 5.x disagree
	}
	// A timer that fired would be taken for the effect of a later request.
	for name, later := range map[string]int64{
		message.PropTimerDelaySec: 3600, message.PropTimerDelayMS: time.Hour.Milliseconds(), message.PropTimerDeliverMS: time.Now().Add(time.Hour).UnixMilli(),
	} {
		if _, ok := properties.Get(name); ok {
			r.bind(properties.Set(name, fmt.Sprint(later)), "properties", "i")
		}
	}
	s.watchLog()
}

func sendAnswer(_ *stage, resp *remoting.Command) string {
	return fmt.Sprint(strings.Count(resp.Ext.Value("msgId"), ",")+1, " ids")
}

// prepareReply makes the client the one that has asked, too.
func prepareReply(s *stage, r *request) {
	s.mustOn(s.client, remoting.ReqHeartBeat, nil, remoting.EncodeBody(&remoting.Heartbeat{ClientID: s.name, Producers: []remoting.ProducerData{{GroupName: "Askers"}}}))
	r.bind("DefaultCluster_REPLY_TOPIC", topicNames...)
	r.bind(0, "queueId", "e")
	r.bind(message.Properties(r.get("properties", "i")).Set("REPLY_TO_CLIENT", s.name), "properties", "i")
	r.raw = []byte("reply")
}

func replies(s *stage) (all string) {
	for _, cmd := range s.client.pushed {
		all += fmt.Sprintf("%q %s", cmd.Body, s.describeProperties("", message.Properties(cmd.Ext.Value("properties"))))
	}
	return all
}

// joined also pulls, because the tags, their codes and the expression of a subscription may disagree.
func joined(s *stage) string {
	resp := s.ask(remoting.ReqPullMessage, &remoting.PullMessageRequest{ConsumerGroup: s.visited(), Topic: inTopic, QueueID: 1, MaxMsgNums: 32, RequestSource: -1}, nil)
	return s.members(s.visited()) + " pulls " + bodies(s, resp)
}

var pullCodes = []int32{remoting.CodePullNotFound, remoting.CodePullRetryImmediately, remoting.CodePullOffsetMoved}

func pullFlags(r *request) int32 {
	n, _ := strconv.Atoi(r.get("sysFlag")) // it is recorded
	return int32(n)
}

func preparePull(s *stage, r *request) {
	asMember(s, r)
	s.resetOffsets(members)
	r.bind(pullFlags(r)|remoting.PullCommitOffset, "sysFlag")
	r.bind(2, "commitOffset")
	r.bind(1, "queueOffset")
	r.bind(subVersion, "subVersion")
	r.bind(remoting.ExpressionTag, "expressionType")
	if r.get("subscription") != "" {
		r.bind("a || c", "subscription")
	}
}

func pullAnswer(s *stage, resp *remoting.Command) string {
	return fields("nextBeginOffset", "minOffset", "maxOffset")(s, resp) + bodies(s, resp)
}

func preparePoll(r *request) {
	r.bind(time.Now().UnixMilli(), "bornTime")
	r.bind(time.Hour.Milliseconds(), "invisibleTime")
	r.bind(1000, "pollTime")
	r.bind(32, "maxMsgNums")
	r.bind(0, "initMode")
	r.bind("a || c", "exp")
}

func asPoller(s *stage, r *request) {
	asMember(s, r)
	s.resetOffsets(members)
	preparePoll(r)
}

// prepareAck pops the messages of queue 1, and binds the request to the third.
func prepareAck(s *stage, r *request) {
	s.newGroup()
	invisible := time.Hour.Milliseconds()
	resp := s.must(remoting.ReqPopMessage, &remoting.PopMessageRequest{
		ConsumerGroup: s.name, Topic: inTopic, QueueID: 1, MaxMsgNums: 32, InvisibleTime: invisible, BornTime: time.Now().UnixMilli(),
	}, nil)
	var h remoting.PopMessageResponse
	if err := remoting.DecodeHeader(resp.Ext, &h); err != nil {
		s.fail("a pop: %w", err)
	}
	if r.code == remoting.ReqBatchAckMessage { // the recorded ones have no entries
		r.body, _ = parse(remoting.EncodeBody(&remoting.BatchAcks{BrokerName: "broker-a", Acks: []remoting.BatchAck{{
			ConsumerGroup: s.name, Topic: inTopic, Retry: "0", QueueID: 1, ReviveQid: h.ReviveQid, PopTime: h.PopTime, InvisibleTime: invisible, Bits: "BA==",
		}}}))
	}
	r.bind(fmt.Sprintf("0 %d %d %d 0 broker-a 1 2", h.PopTime, invisible, h.ReviveQid), "extraInfo")
	r.bind(2, "offset")
	r.bind(2*invisible, "invisibleTime")
	s.watchLog()
}

func withNewTopic(s *stage, r *request) {
	s.createTopic(s.name)
	r.bind(s.name, "topic")
	s.cleanUp = s.deleteTopic
}

func fields(names ...string) func(*stage, *remoting.Command) string {
	return func(_ *stage, resp *remoting.Command) (all string) {
		for _, name := range names {
			all += name + "=" + resp.Ext.Value(name) + " "
		}
		return all
	}
}

func mentions(word string) func(*stage, *remoting.Command) string {
	return func(_ *stage, resp *remoting.Command) string {
		return fmt.Sprint(word, " ", strings.Contains(string(resp.Body), word))
	}
}

func bodies(_ *stage, resp *remoting.Command) string {
	var all []string
	for _, m := range records(resp.Body) {
		all = append(all, string(m.Body))
	}
	slices.Sort(all)
	return fmt.Sprintf("%q", all)
}

func decoded[T any, P interface {
	*T
	remoting.Body
}](s *stage, resp *remoting.Command) (body T) {
	if resp.Code != 0 || len(resp.Body) == 0 {
		return body
	}
	if err := remoting.DecodeBody(resp.Body, P(&body)); err != nil {
		s.fail("%.200q: %w", resp.Body, err)
	}
	return body
}

func bodyAs[T any, P interface {
	*T
	remoting.Body
}](s *stage, resp *remoting.Command) string {
	return fmt.Sprintf("%+v", decoded[T, P](s, resp))
}

func sorted[T any](items []T) string {
	var all []string
	for _, item := range items {
		all = append(all, fmt.Sprintf("%+v", item))
	}
	slices.Sort(all)
	return fmt.Sprint(all)
}

func lockedQueues(s *stage, resp *remoting.Command) string {
	return "gets " + sorted(decoded[remoting.LockBatchResult](s, resp).Locked)
}

func assignments(s *stage, resp *remoting.Command) string {
	return sorted(decoded[remoting.Assignments](s, resp).Queues)
}

func routeAnswer(s *stage, resp *remoting.Command) string {
	return sorted(decoded[remoting.TopicRouteData](s, resp).QueueDatas)
}

func requestMode(s *stage) string {
	var all struct {
		MessageRequestModeMap map[string]map[string]struct {
			Mode             string
			PopShareQueueNum int
		}
	}
	if err := json.Unmarshal(s.must(remoting.ReqGetAllMessageRequestMode, nil, nil).Body, &all); err != nil {
		s.fail("the request modes: %w", err)
	}
	return fmt.Sprintf("%+v %+v", all.MessageRequestModeMap[inTopic][s.name], all.MessageRequestModeMap[Own][s.name])
}

func topicConfig(s *stage) string {
	c := decoded[remoting.TopicConfigTable](s, s.must(remoting.ReqGetAllTopicConfig, nil, nil)).Topics[s.name]
	return fmt.Sprintf("%+v", c)
}

func groupConfig(s *stage) string {
	c := decoded[remoting.GroupConfigTable](s, s.must(remoting.ReqGetAllSubscriptionGroupConfig, nil, nil)).Groups[s.name]
	c.RetryPolicy, c.SubscriptionDataSet = nil, nil // each broker writes its defaults in its own way
	return fmt.Sprintf("%+v", c)
}
