package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// What upstream's producers do by default.
const (
	sendRetries    = 2    // further tries of a failed send, on another broker if there is one
	compressAbove  = 4096 // bytes of a body
	newTopicQueues = 4    // on each broker, of a topic that its first send creates
)

// ProducerOptions are the options of a Producer. Zero fields have the defaults.
type ProducerOptions struct {
	// Group is the producer group. Brokers ask any member of it about
	// transactions. A client has one producer of a group.
	Group string
	// Check returns the state of the transaction of a half message when the broker
	// asks. nil leaves that to other members of the group.
	Check func(ctx context.Context, m *message.Ext) TransactionState
}

// A Producer sends messages.
type Producer struct {
	c       *Client
	opts    ProducerOptions
	maxBody int            // of a message or batch, before compression
	wg      sync.WaitGroup // one-way sends, checks of transactions
	once    sync.Once

	told        atomic.Int64 // when tellNameServer last did, in ms
	onewayBytes atomic.Int64 // sent since the write backlog was last checked

	mu struct {
		sync.Mutex
		closed bool
	}
}

// NewProducer returns a producer of a group. The caller has to call Close, or
// close the client.
func NewProducer(c *Client, opts ProducerOptions) (*Producer, error) {
	if opts.Group == "" {
		return nil, errors.New("producer options: no group")
	}
	p := &Producer{c: c, opts: opts, maxBody: message.DefaultMaxMessageSize}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.closed {
		return nil, ErrClosed
	}
	if c.mu.producers[opts.Group] != nil {
		return nil, fmt.Errorf("the client has a producer of group %s", opts.Group)
	}
	c.mu.producers[opts.Group] = p
	c.changedLocked()
	return p, nil
}

// Close waits for what was sent by SendAsync, and tells the brokers that the
// producer is gone. It may be called more than once.
func (p *Producer) Close() error {
	p.once.Do(func() {
		p.mu.Lock()
		p.mu.closed = true
		p.mu.Unlock()
		p.wg.Wait()
		p.c.mu.Lock()
		delete(p.c.mu.producers, p.opts.Group)
		p.c.changedLocked()
		p.c.mu.Unlock()
		p.c.unregister(context.Background(), &remoting.UnregisterClientRequest{ProducerGroup: p.opts.Group}) // bounded by timeouts
	})
	return nil
}

// enter counts a goroutine that Close waits for, unless the producer is closed.
func (p *Producer) enter() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.mu.closed {
		p.wg.Add(1)
	}
	return !p.mu.closed
}

// SendStatus says how durable a message is that a broker has taken.
type SendStatus int

// The send statuses (upstream: SendStatus).
const (
	SendOK            SendStatus = iota
	FlushDiskTimeout             // not synced to disk in time
	FlushSlaveTimeout            // not copied to a replica in time
	SlaveNotAvailable            // there is no replica
)

var sendStatusNames = [...]string{"SEND_OK", "FLUSH_DISK_TIMEOUT", "FLUSH_SLAVE_TIMEOUT", "SLAVE_NOT_AVAILABLE"}

func (s SendStatus) String() string {
	if s >= 0 && int(s) < len(sendStatusNames) {
		return sendStatusNames[s]
	}
	return fmt.Sprintf("SendStatus(%d)", int(s))
}

// sendStatuses has the codes with which a broker has taken a message.
var sendStatuses = map[int32]SendStatus{
	remoting.CodeSuccess:           SendOK,
	remoting.CodeFlushDiskTimeout:  FlushDiskTimeout,
	remoting.CodeFlushSlaveTimeout: FlushSlaveTimeout,
	remoting.CodeSlaveNotAvailable: SlaveNotAvailable,
}

// SendResult says where a message is.
type SendResult struct {
	Status SendStatus
	// MsgID is the unique key of the message, OffsetMsgID its offset id. Of a
	// batch they have those of all messages, with commas.
	MsgID       string
	OffsetMsgID string
	Queue       remoting.MessageQueue
	// QueueOffset is the offset in the queue; of a batch, that of the first
	// message; of half messages, that in their own queue.
	QueueOffset   int64
	TransactionID string
	Region        string
	// RecallHandle cancels a timer. It is "" for other messages.
	RecallHandle string
	// Duplicate says that the topic had the message already. The other fields then describe the first copy.
	Duplicate bool
	// Tries is how many brokers were asked.
	Tries int
}

// Names of properties that clients give each other.
const (
	propMsgType       = "MSG_TYPE"
	propCorrelationID = "CORRELATION_ID"
	propReplyTo       = "REPLY_TO_CLIENT"
	propTTL           = "TTL"
	propRetryTopic    = "RETRY_TOPIC"
	propOriginID      = "ORIGIN_MESSAGE_ID"
	msgTypeReply      = "reply"
)

// outgoing is a message, or a batch, ready for sending.
type outgoing struct {
	code   int32
	header remoting.SendMessageRequestV2
	body   []byte
	msgID  string
	choose Selector // nil: any queue

	bornTimes string // of a batch, as in ownfield.BornTimes
}

// size returns the bytes that count against maxInFlightBytes.
func (o *outgoing) size() int64 {
	return int64(len(o.body)+len(o.header.Properties)) + 512
}

// prepare builds the outgoing form of m without changing it. sysFlag is added to
// m's flags for its body.
func (p *Producer) prepare(m *message.Message, sysFlag message.SysFlag) (*outgoing, error) {
	if err := p.checkSize(m.Topic, len(m.Body)); err != nil {
		return nil, err
	}
	props, now := m.Properties, time.Now().UnixMilli()
	id := props.UniqKey()
	if id == "" {
		id = p.c.uniq.Next(now)
		props = props.Set(message.PropUniqKey, id)
	}
	if len(props) > message.MaxPropertiesSize {
		return nil, fmt.Errorf("properties of %d bytes, limit %d", len(props), message.MaxPropertiesSize)
	}
	out := &outgoing{code: remoting.ReqSendMessageV2, body: m.Body, msgID: id}
	kept := m.SysFlag & (message.Compressed | message.MultiTags)
	if c := m.SysFlag.CompressionType(); c != message.CompressionNone && c != message.CompressionUnknown {
		kept = kept.WithCompression(c)
	} else if c == message.CompressionNone && len(m.Body) > compressAbove {
		small, err := deflate(m.Body)
		if err != nil {
			return nil, fmt.Errorf("compress body: %w", err)
		}
		if len(small) < len(m.Body) {
			out.body, kept = small, kept.WithCompression(message.CompressionZlib)
		}
	}
	if IsReply(m) {
		out.code = remoting.ReqSendReplyMessageV2
	}
	out.header = p.header(m, props, kept|sysFlag, now)
	return out, nil
}

// IsReply reports whether m goes out as a reply.
func IsReply(m *message.Message) bool {
	kind, _ := m.Properties.Get(propMsgType)
	return kind == msgTypeReply
}

func (p *Producer) checkSize(topic string, body int) error {
	switch {
	case topic == "":
		return errors.New("message without a topic")
	case body > p.maxBody:
		return fmt.Errorf("%w: it has %d bytes, and the limit is %d", ErrBodyTooLarge, body, p.maxBody)
	}
	return nil
}

func (p *Producer) header(m *message.Message, props message.Properties, sysFlag message.SysFlag, now int64) remoting.SendMessageRequestV2 {
	h := remoting.SendMessageRequest{
		ProducerGroup: p.opts.Group, Topic: m.Topic, DefaultTopic: defaultTopic, DefaultTopicQueueNums: newTopicQueues,
		SysFlag: int32(sysFlag), BornTimestamp: cmp.Or(m.BornTimestamp, now), Flag: m.Flag, Properties: string(props),
		ReconsumeTimes: m.ReconsumeTimes, MaxReconsumeTimes: -1,
	}
	return remoting.SendMessageRequestV2{SendMessageRequest: h}
}

// batchItemCost is about what a message takes in a batch beyond its body and its properties, with an id.
const batchItemCost = 64

// prepareBatch makes one request of several messages of a topic.
func (p *Producer) prepareBatch(ms []*message.Message) (*outgoing, error) {
	if len(ms) == 0 {
		return nil, errors.New("empty batch")
	}
	now := time.Now().UnixMilli()
	size := 0
	for _, m := range ms {
		size += len(m.Body) + len(m.Properties) + batchItemCost
	}
	body, bornTimes := make([]byte, 0, min(size, p.maxBody)), make([]byte, 0, len(ms)*len(",1796000000000"))
	ids := make([]string, len(ms))
	for i, m := range ms {
		level, err := m.DelayLevel()
		switch {
		case m.Topic != ms[0].Topic:
			return nil, fmt.Errorf("messages of the topics %s and %s in one batch", ms[0].Topic, m.Topic)
		case m.Properties.WaitStoreOK() != ms[0].Properties.WaitStoreOK():
			return nil, errors.New("messages that wait for the store and that do not in one batch")
		case level != 0 || err != nil || strings.HasPrefix(m.Topic, message.RetryPrefix):
			return nil, errors.New("delayed messages and those of retry topics cannot be in a batch")
		case m.SysFlag.CompressionType() != message.CompressionNone:
			return nil, errors.New("compressed messages cannot be in a batch")
		}
		item := message.BatchItem{Flag: m.Flag, Body: m.Body, Properties: m.Properties}
		if ids[i] = m.UniqKey(); ids[i] == "" {
			ids[i] = p.c.uniq.Next(now)
			item.Properties = item.Properties.Set(message.PropUniqKey, ids[i])
		}
		bornTimes = base.AppendInt(bornTimes, ",", cmp.Or(m.BornTimestamp, now))
		if body, err = message.AppendBatchItem(body, item); err != nil {
			return nil, fmt.Errorf("message %d of the batch: %w", i, err)
		}
		if err := p.checkSize(m.Topic, len(body)); err != nil {
			return nil, fmt.Errorf("batch: %w", err)
		}
	}
	whole := message.Message{Topic: ms[0].Topic, BornTimestamp: ms[0].BornTimestamp}
	var props message.Properties
	if wait, ok := ms[0].Properties.Get(message.PropWait); ok {
		props = message.NewProperties(message.PropWait, wait)
	}
	out := &outgoing{code: remoting.ReqSendBatchMessage, body: body, msgID: strings.Join(ids, ","), bornTimes: string(bornTimes[1:])}
	out.header = p.header(&whole, props, 0, now)
	out.header.Batch = true
	return out, nil
}

// request returns the request that sends o to a queue.
func (o *outgoing) request(q remoting.MessageQueue) *remoting.Command {
	h := o.header
	h.QueueID = q.QueueID
	req := remoting.NewRequest(o.code, &h)
	req.Ext.Set("n", q.BrokerName) // see requestTo; these sends have a letter for each field
	req.Body = o.body
	return req
}

// brokerAvoided is for how long a broker that could not be reached is passed
// over as long as there are others.
const brokerAvoided = 5 * time.Second

func (c *Client) avoidBroker(name string) {
	now := time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.mu.avoid, func(_ string, until time.Time) bool { return now.After(until) })
	c.mu.avoid[name] = now.Add(brokerAvoided)
}

// avoided returns the brokers that are passed over now, mostly none.
func (c *Client) avoided() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.mu.avoid) == 0 {
		return nil
	}
	var names []string
	now := time.Now()
	for n, until := range c.mu.avoid {
		if now.Before(until) {
			names = append(names, n)
		}
	}
	return names
}

// pick returns the next queue to send to: not of a broker that has denied the send, nor of the
// one that the try before failed on, and none that is avoided, unless all are.
func (r *Route) pick(last string, avoided []string, denied denials) (remoting.MessageQueue, error) {
	if len(r.write) == 0 {
		for _, broker := range r.Brokers() {
			if _, err := r.Master(broker); err != nil {
				return remoting.MessageQueue{}, fmt.Errorf("send to topic %s: %s has no master at the moment, so there is %w", r.Topic, broker, ErrNoQueue)
			}
		}
		return remoting.MessageQueue{}, fmt.Errorf("send to topic %s: %w", r.Topic, ErrNoQueue)
	}
	first := int(r.next.Add(1) % uint32(len(r.write)))
	best, penalty := r.write[first], 7
	for i := range r.write {
		q := r.write[(first+i)%len(r.write)]
		n := 0
		if slices.Contains(avoided, q.BrokerName) {
			n++
		}
		if q.BrokerName == last {
			n += 2
		}
		if denied.cover(r, q.BrokerName) {
			n += 4
		}
		if n == 0 {
			return q, nil
		}
		if n < penalty {
			best, penalty = q, n
		}
	}
	return best, nil
}

// denials has, for each broker that has responded to a send with NO_PERMISSION, the address of its
// master. The name alone would rule out a new master, and the address alone all brokers behind a relay.
type denials map[string]string

// cover reports whether the master that a route has for a broker has denied the send.
func (d denials) cover(r *Route, broker string) bool {
	denier, ok := d[broker]
	if !ok {
		return false
	}
	addr, _ := r.Master(broker) // a try reports a missing master
	return addr == denier
}

// NewMessageID returns an id like those that a producer gives its messages.
func (c *Client) NewMessageID() string { return c.uniq.Next(time.Now().UnixMilli()) }
