//go:build interop

package differ

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

const (
	inTopic  = "In"  // is only read
	outTopic = "Out" // is only written
	// Own names the one topic and the one group to which the user of Trespass has rights.
	Own = "Own"
	// secret is in the messages of inTopic, and in the id of the administrator's client.
	secret   = "secret"
	clientID = "client"
	// unique begins the names that are new in each trial.
	unique = "Trial"
)

type stored struct {
	at     message.PhysicalOffset
	size   int32
	time   int64
	offset int64
}

// furnish creates what all scenes work on.
func (b *Broker) furnish() error {
	b.connect()
	for _, topic := range []string{inTopic, outTopic, Own} {
		b.createTopic(topic)
	}
	for queue, count := range []int{3, 6} {
		for i := range count {
			time.Sleep(3 * time.Millisecond) // a search by time needs different times
			body := fmt.Sprintf("%s %d/%d", secret, queue, i)
			m, _ := b.send(inTopic, int32(queue), 0, body, "TAGS", "abc"[i%3:][:1], "KEYS", "key", "UNIQ_KEY", fmt.Sprintf("%032d", 10*queue+i))
			b.stored[queue] = append(b.stored[queue], m)
		}
	}
	b.sendHalf() // so that 0 is the offset of no half message that a scene ends
	b.await("the index", func() bool {
		h := &remoting.QueryMessageRequest{Topic: inTopic, Key: "key", MaxNum: 32, EndTimestamp: 1 << 62}
		return len(records(b.ask(remoting.ReqQueryMessage, h, nil).Body)) == 9
	})
	return b.err
}

// skipAsJava makes Gantry serve each request by its own filter. The scenes give a group different
// filters to see which one counts, and by default its queues would then wait.
func (b *Broker) skipAsJava() error {
	b.skips = true
	b.letSkip(members)
	b.letSkip(b.visited())
	return b.err
}

func (b *Broker) letSkip(name string) {
	if b.skips {
		group := remoting.NewGroupConfig(name)
		group.Attributes = map[string]string{"+subscription.conflict": "skip"}
		b.must(remoting.ReqUpdateAndCreateSubscriptionGroup, nil, remoting.EncodeBody(&group))
	}
}

func (b *Broker) createTopic(name string) {
	b.must(remoting.ReqUpdateAndCreateTopic, &remoting.CreateTopicRequest{
		Topic: name, DefaultTopic: "TBW102", ReadQueueNums: 2, WriteQueueNums: 2, Perm: 6, TopicFilterType: remoting.FilterTypeSingle,
	}, nil)
	b.await("the route of "+name, func() bool { return b.isRouted(name) })
}

func (b *Broker) isRouted(topic string) bool {
	c, err := dial(b.Namesrv) // a name server closes idle connections
	if err != nil {
		b.fail("%w", err)
		return false
	}
	defer c.Close()
	return b.askOn(c, remoting.ReqGetRouteInfoByTopic, &remoting.RouteInfoRequest{Topic: topic}, nil).Code == 0
}

func (b *Broker) send(topic string, queue int32, flags message.SysFlag, body string, properties ...string) (stored, *remoting.Command) {
	resp := b.must(remoting.ReqSendMessage, &remoting.SendMessageRequest{
		ProducerGroup: "Senders", Topic: topic, DefaultTopic: "TBW102", DefaultTopicQueueNums: 2, QueueID: queue, SysFlag: int32(flags),
		BornTimestamp: 1, Properties: string(message.NewProperties(properties...)), MaxReconsumeTimes: -1,
	}, []byte(body))
	var h remoting.SendMessageResponse
	if err := remoting.DecodeHeader(resp.Ext, &h); err != nil {
		b.fail("a send to %s: %w", topic, err)
	}
	_, at, err := message.ParseOffsetID(h.MsgID)
	if err != nil {
		b.fail("a send to %s: %w", topic, err)
	}
	m := b.recordAt(at)
	return stored{at, m.StoreSize, m.StoreTimestamp, h.QueueOffset}, resp
}

func (b *Broker) sendHalf() stored {
	m, _ := b.send(outTopic, 1, message.TxPrepared, secret, "TRAN_MSG", "true", "PGROUP", "Senders", "UNIQ_KEY", "HALF")
	return m
}

func (b *Broker) recordAt(at message.PhysicalOffset) message.Ext {
	found := records(b.must(remoting.ReqViewMessageByID, &remoting.ViewMessageRequest{Topic: outTopic, Offset: int64(at)}, nil).Body)
	if len(found) != 1 {
		b.fail("the log has no valid record at %d", at)
		return message.Ext{}
	}
	return found[0]
}

// records returns the valid records at the start of data.
func records(data []byte) (all []message.Ext) {
	for len(data) > 0 {
		m, err := message.Decode(data[:min(max(int(message.Size(data)), 0), len(data))])
		if err != nil {
			break
		}
		all, data = append(all, m), data[m.StoreSize:]
	}
	return all
}

// A stage is one trial of a request at one broker.
type stage struct {
	*Broker
	client  *conn    // sends the varied request
	request *request // as it is sent
	name    string   // for a topic, group or client that is new
	mark    stored   // the last record before the request, if the scene watches the log
	cleanUp func()
}

func (s *stage) watchLog() { s.mark, _ = s.send(outTopic, 0, 0, "mark") }

// logged returns what the commit log has gained since watchLog.
func (s *stage) logged() (all []message.Ext) {
	end, _ := s.send(outTopic, 0, 0, "mark")
	for at := s.mark.at + message.PhysicalOffset(s.mark.size); at < end.at && s.err == nil; {
		m := s.recordAt(at)
		all, at = append(all, m), at+message.PhysicalOffset(m.StoreSize)
	}
	return all
}

// brokersOwn are the properties whose presence or value is up to the broker.
var brokersOwn = []string{"CLUSTER", "MSG_REGION", "TRACE_ON", "WAIT", "ORIGIN_MESSAGE_ID", "PUSH_REPLY_TIME", "__transactionId__", "TRAN_PREPARED_QUEUE_OFFSET", message.PropCRC32, "GANTRY_FAILURE"}

// describeProperties reads properties as Java's client does.
func (s *stage) describeProperties(topic string, p message.Properties) string {
	all := p.Map()
	if all[message.PropRealTopic] == topic { // 4.9 leaves these in a committed message
		delete(all, message.PropRealTopic)
		delete(all, message.PropRealQueueID)
	}
	maps.DeleteFunc(all, func(name, content string) bool {
		madeUp := name == message.PropUniqKey && len(content) >= 32 && !strings.Contains(s.request.get("properties", "i")+string(s.request.raw), content)
		return madeUp || content == "" || slices.Contains(brokersOwn, name) || strings.HasPrefix(name, "TIMER_")
	})
	if strings.HasPrefix(topic, message.DLQPrefix) { // 0 and -1 both say that it is not delayed
		delete(all, message.PropDelay)
	}
	if s.choosesQueue() {
		delete(all, message.PropRealQueueID)
	}
	return fmt.Sprintf("%q", all)
}

func (s *stage) choosesQueue() bool { return strings.HasPrefix(s.request.get("queueId", "e"), "-") }

// newMessages describes the messages that the request has stored. It leaves out the broker's
// bookkeeping, and the harmless messages in the topic Own.
func (s *stage) newMessages() string {
	var all []string
	for _, m := range s.logged() {
		topic := m.Topic
		if real, ok := m.Properties.Get(message.PropRealTopic); ok {
			topic = real
		}
		if m.Topic == message.OpHalfTopic || strings.HasPrefix(topic, message.SystemPrefix) || topic == Own && !strings.Contains(string(m.Body), secret) {
			continue
		}
		if s.choosesQueue() {
			m.QueueID = -1
		}
		all = append(all, fmt.Sprintf("%s/%d %q flag=%d sysFlag=%d born=%d tries=%d %s",
			m.Topic, m.QueueID, m.Body, m.Flag, m.SysFlag, m.BornTimestamp, m.ReconsumeTimes, s.describeProperties(m.Topic, m.Properties)))
	}
	return strings.Join(all, "; ")
}

// newAcks lists the messages of the trial's group that the revive topic has gained an ack for.
func (s *stage) newAcks() string {
	var all []string
	for _, m := range s.logged() {
		var ack struct {
			C, T string
			Q    int
			Ao   *int64
			Aol  []int64
		}
		if json.Unmarshal(m.Body, &ack) != nil || ack.C != s.name {
			continue
		}
		if len(ack.Aol) == 0 && ack.Ao != nil {
			ack.Aol = []int64{*ack.Ao}
		}
		for _, offset := range ack.Aol {
			all = append(all, fmt.Sprintf("%s/%d/%d", ack.T, ack.Q, offset))
		}
	}
	slices.Sort(all)
	return fmt.Sprint("acked ", slices.Compact(all))
}

// join makes the client of a connection a producer and a consumer of a group.
func (s *stage) join(c *conn, id, group string) {
	s.mustOn(c, remoting.ReqHeartBeat, nil, remoting.EncodeBody(&remoting.Heartbeat{
		ClientID: id, Producers: []remoting.ProducerData{{GroupName: group}},
		Consumers: []remoting.ConsumerData{{
			GroupName: group, Type: remoting.ConsumePassively, Model: remoting.Clustering,
			Subscriptions: []remoting.Subscription{{Topic: inTopic, SubString: "a || b", Tags: []string{"a", "b"}, Codes: []int32{'a', 'b'}, SubVersion: subVersion}},
		}},
	}))
}

const subVersion = 1000

// members describes the producers and consumers of a group. It is "" if there are none.
func (s *stage) members(group string) (description string) {
	var producers remoting.ProducerConnection
	resp := s.ask(remoting.ReqGetProducerConnectionList, &remoting.ProducerGroupRequest{ProducerGroup: group}, nil)
	// A producer group is no resource of access control: every user may join one.
	if s.Admin.AccessKey == "" && resp.Code == 0 && remoting.DecodeBody(resp.Body, &producers) == nil {
		for _, c := range producers.Connections {
			description += fmt.Sprintf("producer %q %v %d; ", c.ClientID, c.Language, c.Version)
		}
	}
	var consumers remoting.ConsumerConnection
	resp = s.ask(remoting.ReqGetConsumerConnectionList, &remoting.ConsumerGroupRequest{ConsumerGroup: group}, nil)
	if resp.Code != 0 || remoting.DecodeBody(resp.Body, &consumers) != nil {
		return description
	}
	for _, c := range consumers.Connections {
		description += fmt.Sprintf("consumer %q %v %d; ", c.ClientID, c.Language, c.Version)
	}
	description += fmt.Sprintf("%v %v %v", consumers.Type, consumers.Model, consumers.From)
	for _, topic := range slices.Sorted(maps.Keys(consumers.SubscriptionTable)) {
		sub := consumers.SubscriptionTable[topic]
		description += fmt.Sprintf(" %q:%s:%q", topic, sub.ExpressionType, sub.SubString)
	}
	return description
}

// emptyGroup returns a group without members. That is the group of the last trial once the broker
// has noticed that its client has gone, since a new group costs Java much time. But Java never
// removes a client that has no id.
func (s *stage) emptyGroup() string {
	for tries := 1; s.members(s.visited()) != ""; tries++ {
		time.Sleep(time.Duration(tries) * time.Millisecond)
		if tries%16 == 0 {
			s.abandoned++
			s.letSkip(s.visited())
		}
	}
	return s.visited()
}

// visited is the group that the client of a trial joins.
func (b *Broker) visited() string { return fmt.Sprint("Visited", b.abandoned) }

// watched are the queues in which the scenes set and read a group's offsets.
var watched = []remoting.MessageQueue{{Topic: inTopic, QueueID: 0}, {Topic: inTopic, QueueID: 1}, {Topic: Own, QueueID: 1}}

func (s *stage) resetOffsets(group string) {
	for i, q := range watched {
		s.must(remoting.ReqUpdateConsumerOffset, &remoting.UpdateOffsetRequest{ConsumerGroup: group, Topic: q.Topic, QueueID: q.QueueID, CommitOffset: []int64{1, 4, 0}[i]}, nil)
	}
}

func (s *stage) offsets(group string) string {
	var all []string
	for _, q := range watched {
		h := &remoting.QueryOffsetRequest{ConsumerGroup: group, Topic: q.Topic, QueueID: q.QueueID, SetZeroIfNotFound: true}
		all = append(all, s.ask(remoting.ReqQueryConsumerOffset, h, nil).Ext.Value("offset"))
	}
	return fmt.Sprint("offsets ", all)
}

// newGroup creates the group of the trial.
func (s *stage) newGroup() {
	s.must(remoting.ReqUpdateAndCreateSubscriptionGroup, nil, remoting.EncodeBody(new(remoting.NewGroupConfig(s.name))))
	s.cleanUp = s.deleteGroup
}

// deleteGroup and deleteTopic keep the tables small, which Java saves whole with each change.
func (s *stage) deleteGroup() {
	s.ask(remoting.ReqDeleteSubscriptionGroup, &remoting.DeleteGroupRequest{GroupName: s.name, CleanOffset: true}, nil)
}

func (s *stage) deleteTopic() {
	s.ask(remoting.ReqDeleteTopicInBroker, &remoting.TopicRequest{Topic: s.name}, nil)
}

// lock returns the queues of inTopic that a client gets for the trial's group.
func (s *stage) lock(id string) string {
	queues := []remoting.MessageQueue{{Topic: inTopic, BrokerName: "broker-a"}, {Topic: inTopic, BrokerName: "broker-a", QueueID: 1}}
	return lockedQueues(s, s.ask(remoting.ReqLockBatchMQ, nil, remoting.EncodeBody(&remoting.LockBatch{ConsumerGroup: s.name, ClientID: id, Queues: queues})))
}
