package broker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/protobuf/types/known/durationpb"

	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/internal/rpc/summarywire"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// Topic T has six messages, whose bodies are their offsets. 0 to 3 are old, and groups hold 0 and 1.
// 4 and 5 are in the log, and repeat the keys of 0 and 1. A state says what has become of the old ones.
type messageState struct {
	name       string
	attributes string       // of T
	archived   bool         // the old messages leave the log before they are popped
	end        func(*scene) // ends messages that are in flight, or is nil
	first      int          // the first message that has not ended
	// sendBack is what a send-back of message 0 does. After a rejection, a client sends its own copy.
	sendBack string
	// lingers says that queries still find the ended messages. Compaction leaves them in the log.
	lingers bool
}

const keptLong, compacted = "+reserve.time=100", "+cleanup.policy=COMPACTION"

var messageStates = []messageState{
	{name: "in the log", sendBack: "0"},
	{name: "in the archive", attributes: keptLong, archived: true, sendBack: "0"},
	{name: "purged in the log", end: (*scene).purge, first: 2},
	{name: "purged in the archive", attributes: keptLong, archived: true, end: (*scene).purge, first: 2, sendBack: "refused"},
	{name: "cleaned by force", end: (*scene).cleanByForce, first: 4, sendBack: "refused"},
	{name: "expired in the archive", attributes: keptLong, archived: true, end: (*scene).shortenLife, first: 4, sendBack: "refused"},
	{name: "compacted in the log", attributes: compacted, first: 2, sendBack: "0", lingers: true},
	{name: "compacted in the archive", attributes: compacted, archived: true, first: 2, sendBack: "refused"},
}

// A condition is what happens to the broker and to the archive's location before the requests.
type condition struct {
	name     string
	restart  bool
	location func(back <-chan struct{}) faultfs.Rule
	down     bool
}

func slowLocation(<-chan struct{}) faultfs.Rule {
	return faultfs.Rule{Hook: func(faultfs.Call) { time.Sleep(5 * time.Millisecond) }}
}
func failingLocation(<-chan struct{}) faultfs.Rule { return faultfs.Rule{Err: syscall.EIO} }
func hangingLocation(back <-chan struct{}) faultfs.Rule {
	return faultfs.Rule{Hook: func(faultfs.Call) { <-back }}
}

var conditions = []condition{
	{"running", false, slowLocation, false},
	{"restarted", true, slowLocation, false},
	{"location fails", false, failingLocation, true},
	{"restarted, location fails", true, failingLocation, true},
	{"restarted, location hangs", true, hangingLocation, true},
}

// A stateRequest returns what the broker has responded and what it should have, as text.
type stateRequest struct {
	name  string
	needs need
	ask   func(*scene) (got, want string)
}

// A need says what a request may respond while the location is down.
type need int

const (
	noArchive    need = iota // the right result
	needsArchive             // that, or an error
	reported                 // that, with "?" for any time, and 0 as the first offset after a restart
)

func TestRequestsInEveryStateOfAMessage(t *testing.T) {
	for i, state := range messageStates {
		for j, c := range conditions {
			isSampled := (i+j)%tier.Pick(3, 1) == 0
			if !isSampled || c.down && state.attributes == "" {
				continue
			}
			t.Run(state.name+"/"+c.name, func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) { newScene(t, state).askAll(c) })
			})
		}
	}
}

var stateRequests = []stateRequest{
	{"ack", noArchive, func(s *scene) (string, string) {
		return s.settle("Plain", client.AckRequest), "in flight 0"
	}},
	{"ordered ack", noArchive, func(s *scene) (string, string) {
		return s.settle("Ordered", client.AckRequest) + s.blocked("Ordered"), "in flight 0"
	}},
	{"batch ack", noArchive, func(s *scene) (string, string) { return s.batchAck("Batch"), "in flight 0" }},
	{"ordered batch ack", noArchive, func(s *scene) (string, string) {
		return s.batchAck("OrderedBatch") + s.blocked("OrderedBatch"), "in flight 0"
	}},
	{"lite ack", noArchive, func(s *scene) (string, string) {
		ack := client.AckRequest("Lite", "L", s.held["Lite"][0])
		ack.Ext.Set("liteTopic", "a")
		return fmt.Sprint(s.Settle(ack), s.b.ops.Lite().Batches()), "<nil> 0"
	}},
	{"change", noArchive, func(s *scene) (string, string) { return s.settle("Change", prolong), "in flight 2" }},
	{"ordered change", noArchive, func(s *scene) (string, string) { return s.settle("OrderedChange", prolong), "in flight 2" }},
	{"gRPC change and ack", noArchive, func(s *scene) (string, string) {
		ctx, service := s.dialGRPC()
		group, topic := &pb.Resource{Name: "FIFO"}, &pb.Resource{Name: "T"}
		changed, err := service.ChangeInvisibleDuration(ctx, &pb.ChangeInvisibleDurationRequest{
			Group: group, Topic: topic, ReceiptHandle: s.receipts[0], InvisibleDuration: durationpb.New(time.Hour),
		})
		acked, ackErr := service.AckMessage(ctx, &pb.AckMessageRequest{
			Group: group, Topic: topic, Entries: []*pb.AckMessageEntry{{ReceiptHandle: changed.GetReceiptHandle()}, {ReceiptHandle: s.receipts[1]}},
		})
		return fmt.Sprint(changed.GetStatus().GetCode(), acked.GetStatus().GetCode(), errors.Join(err, ackErr)) + s.blocked("FIFO"), "OK OK <nil>"
	}},
	{"dead letter", needsArchive, func(s *scene) (string, string) {
		got := s.settle("Dead", client.DeadLetterRequest)
		if s.first > 0 && !s.logStandsIn {
			return got + s.letters("Dead"), "in flight 0"
		}
		return got + s.letters("Dead"), "in flight 00 1"
	}},
	{"send-back", needsArchive, func(s *scene) (string, string) {
		back := SendBack(s.t, s.ids[0], "Back", func(h *remoting.SendBackRequest) { h.DelayLevel = -1 })
		if s.notFound(remoting.ReqConsumerSendMsgBack, back) != nil {
			return s.letters("Back"), s.sendBack
		}
		return "refused", s.sendBack
	}},

	{"first offset", needsArchive, func(s *scene) (string, string) {
		return s.ask(remoting.ReqGetMinOffset, &remoting.QueueRequest{Topic: "T"}).Ext.Value("offset"), fmt.Sprint(s.readFrom())
	}},
	{"earliest time", needsArchive, func(s *scene) (string, string) {
		return s.ask(remoting.ReqGetEarliestMsgStoreTime, &remoting.QueueRequest{Topic: "T"}).Ext.Value("timestamp"), fmt.Sprint(s.times[s.readFrom()])
	}},
	{"topicStatus", reported, func(s *scene) (string, string) {
		o := Body(s.t, s.ask(remoting.ReqGetTopicStatsInfo, &remoting.TopicRequest{Topic: "T"}), new(remoting.TopicStats)).OffsetTable[queueOfT]
		return fmt.Sprint(o.MinOffset, o.MaxOffset, s.whose(o.LastUpdateTimestamp, 0)), fmt.Sprint(s.reportedFirst(), 6, 5)
	}},
	{"topic summary", reported, func(s *scene) (string, string) {
		var all []summarywire.Topic
		s.check(json.Unmarshal(s.OK(remoting.ReqSummarizeTopics, nil, []byte(`["T"]`)).Body, &all))
		return fmt.Sprint(all[0].Messages, s.whose(all[0].LastTimestamp, 0)), fmt.Sprint(6-s.reportedFirst(), 5)
	}},
	{"consumerProgress", reported, func(s *scene) (string, string) {
		o := Body(s.t, s.ask(remoting.ReqGetConsumeStats, &remoting.ConsumeStatsRequest{ConsumerGroup: "At3", Topic: "T"}), new(remoting.ConsumeStats)).OffsetTable[queueOfT]
		got := fmt.Sprint(o.BrokerOffset, " ", s.whose(o.LastTimestamp, 0))
		if s.first > 2 { // the last message that the group has consumed has ended
			return got, "6 ?"
		}
		return got, "6 2"
	}},
	{"time span", reported, func(s *scene) (string, string) {
		span := Body(s.t, s.ask(remoting.ReqQueryConsumeTimeSpan, &remoting.TopicGroupRequest{Topic: "T", Group: "At1"}), new(remoting.TimeSpans)).Spans[0]
		first := s.reportedFirst()
		return fmt.Sprintln(s.whose(span.MinTimeStamp, -1), s.whose(span.MaxTimeStamp, -1), s.whose(span.ConsumeTimeStamp, -1), s.whoseAge(span.DelayTime, -1)),
			fmt.Sprintln(first, 5, first, max(first, 1))
	}},
	{"group summary", reported, func(s *scene) (got, want string) {
		var all []summarywire.Group
		s.check(json.Unmarshal(s.AskFields(remoting.ReqSummarizeGroups, "", "ages", "true").Body, &all))
		for _, g := range all {
			if g.Name == "At1" {
				got = fmt.Sprintln(g.Lag, s.whoseAge(g.Age, 0))
			}
		}
		next := max(s.reportedFirst(), 1)
		return got, fmt.Sprintln(6-next, next)
	}},
	{"lag metrics", reported, func(s *scene) (string, string) {
		of, next := s.gauges("At1"), max(s.reportedFirst(), 1)
		return fmt.Sprintln(of["rocketmq_consumer_lag_messages"], s.whoseAge(of["rocketmq_consumer_lag_latency_milliseconds"], 0)), fmt.Sprintln(6-next, next)
	}},
	{"lag with a filter", reported, func(s *scene) (string, string) {
		old := s.HeartbeatOf("At1", "T")
		old.ClientID, old.Consumers[0].Subscriptions[0].SubString = "filtering", "old"
		old.Consumers[0].Subscriptions[0].Tags, old.Consumers[0].Subscriptions[0].Codes = []string{"old"}, []int32{int32(message.HashTags("old"))}
		s.OK(remoting.ReqHeartBeat, nil, remoting.EncodeBody(old))
		return fmt.Sprint(s.gauges("At1")["rocketmq_consumer_lag_messages"]), fmt.Sprint(4 - max(s.reportedFirst(), 1))
	}},

	{"offset by time", needsArchive, func(s *scene) (string, string) {
		search := &remoting.SearchOffsetRequest{Topic: "T", Timestamp: s.times[1]}
		return s.ask(remoting.ReqSearchOffsetByTimestamp, search).Ext.Value("offset"), fmt.Sprint(max(s.readFrom(), 1))
	}},
	{"reset by time", needsArchive, func(s *scene) (string, string) { return s.reset(s.times[1], -1), fmt.Sprint(max(s.readFrom(), 1)) }},
	{"reset by offset", needsArchive, func(s *scene) (string, string) {
		if s.readFrom() > 1 {
			return s.reset(0, 1), "refused"
		}
		return s.reset(0, 1), "1"
	}},
	{"reset into the log", noArchive, func(s *scene) (string, string) { return s.reset(s.times[5], -1) + s.reset(0, 4), "54" }},

	{"query by key", needsArchive, func(s *scene) (string, string) { return s.query("k0", false, 0), s.ifFound("0 ") + "4" }},
	{"query by unique key", needsArchive, func(s *scene) (string, string) { return s.query("U0", true, 0), s.ifFound("0") }},
	{"query within the log", noArchive, func(s *scene) (string, string) { return s.query("k0", false, s.times[4]), "4" }},
	{"query by id", needsArchive, func(s *scene) (got, want string) {
		_, at, _ := message.ParseOffsetID(s.ids[0])
		if resp := s.notFound(remoting.ReqViewMessageByID, &remoting.ViewMessageRequest{Topic: "T", Offset: int64(at)}); resp != nil {
			got = s.bodies(resp.Body)
		}
		return got, s.ifFound("0")
	}},
	{"query by offset", needsArchive, func(s *scene) (string, string) {
		content := Body(s.t, s.ask(remoting.ReqQueryConsumeQueue, &remoting.QueryQueueRequest{Topic: "T", Count: 1}), new(remoting.QueueContent))
		got := fmt.Sprint(content.MinQueueIndex)
		for _, u := range content.Units {
			got += fmt.Sprint(" at ", u.PhysicOffset)
		}
		_, at, _ := message.ParseOffsetID(s.ids[s.readFrom()])
		return got, fmt.Sprint(s.readFrom(), " at ", at)
	}},
	{"peek", needsArchive, func(s *scene) (string, string) {
		peek := &remoting.PeekMessageRequest{ConsumerGroup: "At1", Topic: "T", MaxMsgNums: 1}
		return s.bodies(s.ask(remoting.ReqPeekMessage, peek, remoting.CodePullNotFound).Body), fmt.Sprint(max(s.readFrom(), 1))
	}},
	{"pull", needsArchive, func(s *scene) (got, want string) {
		for next := int64(0); next < 6; {
			resp := s.ask(remoting.ReqPullMessage, PullHeader("T", 0, next), remoting.CodePullRetryImmediately, remoting.CodePullOffsetMoved)
			got, next = strings.TrimSpace(got+" "+s.bodies(resp.Body)), Decode(s.t, resp, new(remoting.PullMessageResponse)).NextBeginOffset
		}
		if s.logStandsIn {
			return got, "0 1 2 3 4 5"
		}
		return got, "0 1 2 3 4 5"[2*s.first:]
	}},
}

var queueOfT = remoting.MessageQueue{Topic: "T", BrokerName: "broker-a"}

// A scene is a broker whose messages are in one state.
type scene struct {
	*rig
	messageState
	t      *testing.T
	memory *memfs.FS
	disk   *faultfs.FS

	ids      []string // by offset
	times    []int64
	held     map[string][]popwire.Handle // by group
	receipts []string                    // of the gRPC group FIFO

	uninformed  bool  // the broker has not heard from the archive since its start
	logStandsIn bool  // the archive fails, so a compaction topic is served from the log, without compaction
	failure     error // of the current request
}

func newScene(t *testing.T, state messageState) *scene {
	s := &scene{t: t, messageState: state, memory: memfs.New(), held: make(map[string][]popwire.Handle)}
	s.disk = faultfs.New(s.memory)
	s.rig = startRig(t, withLMQs, func(o *Options) {
		o.FS, o.Logger, o.Store.CommitLogFileSize, o.Store.Reserved, o.Store.CleanInterval = s.disk, nil, 4096, time.Minute, -1
		s.check(errors.Join(o.Set("archiveLocation", "/share/archive"), o.Set("compactionScheduleInternal", "1000")))
	})
	s.createWith("T", state.attributes)
	s.send("old", "k0", "k1", "k2", "k3")
	if state.archived {
		s.outliveTheLog(t)
	}
	s.popAll()
	for group, offset := range map[string]int64{"At1": 1, "At3": 3, "Reset": 6} {
		s.UpdateGroup(group, func(*remoting.GroupConfig) {})
		s.Commit(group, "T", 0, offset)
	}
	if state.end != nil {
		state.end(s)
	}
	s.send("new", "k0", "k1")
	s.check(s.b.store.Sync(t.Context()))
	time.Sleep(40 * time.Second) // compaction runs, and the cache forgets what was popped
	return s
}

func (s *scene) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// send stores a message with each key. Ten seconds between them let an age tell its message.
func (s *scene) send(tag string, keys ...string) {
	for _, key := range keys {
		time.Sleep(10 * time.Second)
		n := len(s.ids)
		s.times = append(s.times, time.Now().UnixMilli())
		s.ids = append(s.ids, s.Send("T", 0, fmt.Sprint(n), message.PropTags, tag, message.PropKeys, key, message.PropUniqKey, name("U", n)).MsgID)
	}
}

// popAll lets a group for each way of settling take messages 0 and 1, and a lite group one of its own.
func (s *scene) popAll() {
	invisible := 10 * time.Hour
	for _, group := range []string{"Plain", "Ordered", "Batch", "OrderedBatch", "Change", "OrderedChange", "Dead"} {
		h := PopHeader("T", 2)
		h.ConsumerGroup, h.Order, h.InvisibleTime = group, strings.HasPrefix(group, "Ordered"), invisible.Milliseconds()
		for _, m := range s.Pop(h) {
			s.held[group] = append(s.held[group], m.Handle)
		}
		if len(s.held[group]) != 2 {
			s.t.Fatalf("%s has popped %v", group, s.held[group])
		}
	}

	s.UpdateGroup("FIFO", func(g *remoting.GroupConfig) { g.ConsumeMessageOrderly = true })
	s.Commit("FIFO", "T", 0, 0)
	ctx, service := s.dialGRPC()
	stream, err := service.ReceiveMessage(ctx, &pb.ReceiveMessageRequest{
		Group: &pb.Resource{Name: "FIFO"}, MessageQueue: &pb.MessageQueue{Topic: &pb.Resource{Name: "T"}}, BatchSize: 2, InvisibleDuration: durationpb.New(invisible),
	})
	s.check(err)
	for len(s.receipts) < 2 {
		resp, err := stream.Recv()
		s.check(err)
		if m := resp.GetMessage(); m != nil {
			s.receipts = append(s.receipts, m.SystemProperties.GetReceiptHandle())
		}
	}

	s.createWith("L", "+message.type=LITE")
	s.OK(remoting.ReqUpdateAndCreateSubscriptionGroup, nil, []byte(`{"groupName":"Lite","attributes":{"+lite.bind.topic":"L"}}`))
	s.Send("L", 0, "lite", message.PropLiteTopic, "a")
	s.OK(remoting.ReqLiteSubscriptionCtl, nil, []byte(`{"subscriptionSet":[{"action":"PARTIAL_ADD","clientId":"x","group":"Lite","topic":"L","liteTopicSet":["a"]}]}`))
	resp := s.OK(remoting.ReqPopLiteMessage, &remoting.PopLiteRequest{ClientID: "x", ConsumerGroup: "Lite", Topic: "L", MaxMsgNum: 1, InvisibleTime: invisible.Milliseconds()}, nil)
	s.held["Lite"] = []popwire.Handle{{
		PopTime: Decode(s.t, resp, new(remoting.PopLiteResponse)).PopTime, Invisible: invisible.Milliseconds(), ReviveQueue: popwire.OrderedQueue, Broker: "broker-a",
	}}
}

func (s *scene) dialGRPC() (context.Context, pb.MessagingServiceClient) {
	b := s.b
	l := freePort(s.t, b.opts.Network)
	b.serveInBackground(func() error { return b.server.Serve(l) })
	return dialGRPC(s.t, b.opts.Network, l.Addr().String(), false)
}

func (s *scene) purge() {
	s.OK(remoting.ReqPurgeTopic, &remoting.PurgeTopicRequest{Topic: "T", Before: s.times[2]}, nil)
	s.OK(remoting.ReqPurgeTopic, &remoting.PurgeTopicRequest{Topic: "L", Before: math.MaxInt64}, nil)
}

// shortenLife gives T the broker's time, which its archived messages have outlived. No group waits for them.
func (s *scene) shortenLife() {
	for _, group := range s.b.offsets.Groups("T") {
		s.letUnreadExpire(group)
	}
	s.createWith("T", "-reserve.time")
}

// cleanByForce lets a full disk remove the log of the messages in flight.
func (s *scene) cleanByForce() {
	for range 8 {
		s.Send("Ballast", 0, strings.Repeat(" ", 1000))
	}
	s.check(s.b.store.Sync(s.t.Context()))
	forceCleaning(s.t, s.b)
	s.memory.SetUsage(&vfs.Usage{Total: 100, Used: 88, Free: 12})
	defer s.memory.SetUsage(nil)
	for range 3 { // the checkpoints of the pops are timers, which have to move forward first
		_, err := s.b.store.Clean(s.t.Context(), store.CleanOptions{AnyHour: true})
		s.check(err)
		time.Sleep(2 * time.Second)
	}
}

// askAll makes all requests. With the location up, each that reads the archive is the first after a restart.
func (s *scene) askAll(c condition) {
	back := make(chan struct{})
	defer close(back)
	rule := c.location(back)
	rule.Match = func(c faultfs.Call) bool { return strings.HasPrefix(c.Name, "/share") }
	s.disk.Inject(rule)
	s.uninformed = c.restart && c.down
	s.logStandsIn = c.down && s.lingers
	for i, req := range stateRequests {
		if c.restart && (i == 0 || !c.down && s.attributes != "" && req.needs != noArchive) {
			s.restart()
			if s.lingers { // until the archive has responded, the log stands in as if the location were down
				time.Sleep(time.Second)
			}
		}
		s.failure = nil
		got, want := s.try(req)
		switch {
		case s.failure != nil && c.down && req.needs == needsArchive:
		case s.failure != nil:
			s.t.Errorf("%s: %v", req.name, s.failure)
		case got != want && !(c.down && req.needs == reported && equalButUnknown(got, want)):
			s.t.Errorf("%s: got %q, want %q", req.name, got, want)
		}
	}
}

func equalButUnknown(got, want string) bool {
	return slices.EqualFunc(strings.Fields(got), strings.Fields(want), func(g, w string) bool { return g == w || g == "?" })
}

// try ends a request at its first failure; see scene.fail.
func (s *scene) try(req stateRequest) (got, want string) {
	defer func() {
		if p := recover(); p != nil && p != any(s.failure) {
			panic(p)
		}
	}()
	return req.ask(s)
}

func (s *scene) fail(err error) {
	if s.failure = err; err != nil {
		panic(err)
	}
}

// ask returns a response that is a success or has one of the codes.
func (s *scene) ask(code int32, h remoting.Header, also ...int32) *remoting.Command {
	resp, err := s.Invoke(s.t.Context(), remoting.NewRequest(code, h))
	if s.fail(err); !slices.Contains(also, resp.Code) {
		s.fail(resp.Err())
	}
	return resp
}

// notFound is ask for a request that names a position. It returns nil for SYSTEM_ERROR, which
// clients and proxies take for "there is no such message".
func (s *scene) notFound(code int32, h remoting.Header) *remoting.Command {
	if resp := s.ask(code, h, remoting.CodeSystemError); resp.Code == remoting.CodeSuccess {
		return resp
	}
	return nil
}

// readFrom is where the queue begins for a request that does not fail.
func (s *scene) readFrom() int {
	if s.uninformed && s.logStandsIn {
		return 0
	}
	return s.first
}

func (s *scene) reportedFirst() int {
	if s.uninformed {
		return 0
	}
	return s.first
}

// ifFound returns text if queries find message 0.
func (s *scene) ifFound(text string) string {
	if s.first == 0 || s.lingers {
		return text
	}
	return ""
}

// whose returns the offset of the message with a store time, or "?" for the protocol's unknown time.
func (s *scene) whose(ms, unknown int64) any {
	if ms == unknown {
		return "?"
	}
	for i, stored := range s.times {
		if stored <= ms && ms < stored+5000 { // an age may be as old as a report's wait
			return i
		}
	}
	return time.UnixMilli(ms)
}

func (s *scene) whoseAge(ms, unknown int64) any {
	if ms == unknown {
		return "?"
	}
	return s.whose(time.Now().UnixMilli()-ms, unknown)
}

func prolong(group, topic string, h popwire.Handle) *remoting.Command {
	return client.ChangeRequest(group, topic, h, time.Hour)
}

// settle sends a request for each message that a group holds.
func (s *scene) settle(group string, request func(group, topic string, h popwire.Handle) *remoting.Command) string {
	for _, h := range s.held[group] {
		s.fail(s.Settle(request(group, "T", h)))
	}
	return fmt.Sprint("in flight ", s.b.ops.Pops().InFlight(group, "T", 0).Count)
}

func (s *scene) batchAck(group string) string {
	ack := BatchAckOf(s.held[group][0], "Aw==") // bits 0 and 1
	ack.ConsumerGroup, ack.ReviveQid = group, s.held[group][0].ReviveQueue
	s.OK(remoting.ReqBatchAckMessage, nil, remoting.EncodeBody(&remoting.BatchAcks{Acks: []remoting.BatchAck{ack}}))
	return fmt.Sprint("in flight ", s.b.ops.Pops().InFlight(group, "T", 0).Count)
}

// blocked returns "" if an ordered group has passed the messages that it held.
func (s *scene) blocked(group string) string {
	if offset, err := s.Offset(group, "T", 0); offset != 2 {
		return fmt.Sprintf(", blocked at %d: %v", offset, err)
	}
	return ""
}

func (s *scene) letters(group string) string {
	s.dispatched()
	return strings.Join(s.Bodies(message.DLQPrefix+group, 0, 0), " ")
}

func (s *scene) bodies(records []byte) string {
	var all []string
	for _, m := range Records(s.t, records) {
		all = append(all, string(m.Body))
	}
	return strings.Join(all, " ")
}

// reset returns the offset to which the group Reset is moved.
func (s *scene) reset(ms, offset int64) string {
	h := &remoting.ResetOffsetRequest{Topic: "T", Group: "Reset", Timestamp: ms, IsForce: true, Offset: offset}
	resp := s.ask(remoting.ReqInvokeBrokerToResetOffset, h, remoting.CodeSystemError)
	if strings.Contains(resp.Remark, "not in consume queue range") {
		return "refused"
	}
	s.fail(resp.Err())
	to, err := s.Offset("Reset", "T", 0)
	s.check(err)
	return fmt.Sprint(to)
}

func (s *scene) query(key string, unique bool, from int64) string {
	h := &remoting.QueryMessageRequest{Topic: "T", Key: key, MaxNum: 8, BeginTimestamp: from, EndTimestamp: math.MaxInt64, UniqueKeyQuery: unique}
	return s.bodies(s.ask(remoting.ReqQueryMessage, h, remoting.CodeQueryNotFound).Body)
}

// gauges returns the metrics of a group in T by name.
func (s *scene) gauges(group string) map[string]int64 {
	registry := prometheus.NewRegistry()
	registry.MustRegister(s.b.Collector())
	families, err := registry.Gather()
	s.check(err)
	values := make(map[string]int64)
	for _, f := range families {
		for _, m := range f.Metric {
			labels := make(map[string]string)
			for _, label := range m.Label {
				labels[label.GetName()] = label.GetValue()
			}
			if labels["consumer_group"] == group && labels["topic"] == "T" {
				values[f.GetName()] = int64(m.GetGauge().GetValue())
			}
		}
	}
	return values
}
