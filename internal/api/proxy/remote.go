package proxy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/api/gateway"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/messaging/lite"
	"github.com/gantrymq/gantry/internal/messaging/membership"
	"github.com/gantrymq/gantry/internal/messaging/ops"
	"github.com/gantrymq/gantry/internal/messaging/throttle"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/internal/rpc/ownreq"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/internal/rpc/remark"
	"github.com/gantrymq/gantry/internal/storage/timer"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// remote is the gateway.Broker for a master in another process.
type remote struct {
	cluster    *Cluster
	client     *remoting.Client
	name, addr string
}

// errorKinds maps response codes to the errors that the gRPC server knows.
var errorKinds = map[int32]error{
	remoting.CodeTopicNotExist:             ops.ErrNoTopic,
	remoting.CodeSubscriptionGroupNotExist: ops.ErrNoGroup,
	remoting.CodeSubscriptionParseFailed:   membership.ErrBadSubscription,
	remoting.CodeNoPermission:              ops.ErrForbidden,
	remoting.CodeInvalidParameter:          ops.ErrInvalid,
	remoting.CodeIllegalOperation:          ops.ErrInvalid,
	remoting.CodeMessageIllegal:            ops.ErrIllegalMessage,
	remoting.CodeNoMessage:                 ops.ErrNoSuchOffset,
	remoting.CodeSubscriptionNotExist:      membership.ErrNotSubscribed,
	remoting.CodeLMQQuotaExceeded:          ops.ErrTooManyLMQs,
	remoting.CodeLiteQuotaExceeded:         lite.ErrTooManySubscriptions,
	remoting.CodeFlowControl:               throttle.ErrOverLimit,
	remoting.CodeSystemBusy:                store.ErrBusy,
}

// systemErrors are the errors that have no response code of their own.
var systemErrors = []struct {
	remark string
	kind   error
}{
	{remark.TooFewInSync, ops.ErrTooFewInSync},
	{remark.NoRoom, ops.NotStored(store.CreateMappedFileFailed)},
	{remark.NoSQL, ops.ErrNoSQL},
	{remark.NoTimers, ops.ErrNoTimers},
}

// storedUnsafely has the codes of a send that is stored all the same.
var storedUnsafely = map[int32]error{
	remoting.CodeFlushDiskTimeout:  gateway.ErrSyncTimeout,
	remoting.CodeSlaveNotAvailable: ops.ErrNoSlave,
	remoting.CodeFlushSlaveTimeout: ops.ErrSlaveTimeout,
}

// withKind gives the error in a server's answer its kind.
func withKind(err error) error {
	for _, row := range systemErrors {
		if remark.IsSystemError(err, row.remark) {
			return &ops.Error{Kind: row.kind, Text: err.Error()}
		}
	}
	if remark.IsSystemError(err, remark.CannotBegin) {
		return &ops.Error{Kind: ops.ErrCannotBegin, Text: err.Error()}
	}
	if code, _ := client.Code(err); code == remoting.CodeNoPermission && strings.Contains(err.Error(), remark.Draining) {
		return &ops.Error{Kind: ops.ErrDraining, Text: err.Error()}
	}
	if code, ok := client.Code(err); ok && errorKinds[code] != nil {
		return &ops.Error{Kind: errorKinds[code], Text: err.Error()}
	}
	return err
}

// call returns an answer and the error in it. The answer is nil if none came.
func (b remote) call(ctx context.Context, req *remoting.Command) (*remoting.Command, error) {
	resp, err := b.forward(ctx, b.client, req)
	if err != nil {
		return nil, err
	}
	return resp, withKind(resp.Err())
}

// ask sends a look-up of the proxy's own and decodes the body of its response. Only the master's
// response counts, so it returns a gateway.ErrNoMaster if the broker is none.
func (b remote) ask(ctx context.Context, req *remoting.Command, body remoting.Body) error {
	req.Ext.Set(ownfield.Direct, "true")
	resp, err := b.request(ctx, req, lookUpTimeout)
	if resp != nil && resp.Code == remoting.CodeServiceNotAvailable {
		return b.lost(err)
	}
	if errors.Is(err, ops.ErrForbidden) { // callers continue with the other brokers, so clients do not see this error
		b.cluster.rejections.Note(b.cluster.opts.Client.Logger, slog.LevelWarn, b.name,
			"a broker rejects the requests of this server; give it the brokers' innerClientAuthenticationCredentials", "broker", b.name, "err", err)
	}
	if err != nil {
		return err
	}
	return remoting.DecodeBody(resp.Body, body)
}

// topicConfigRequest asks for a topic. Each broker has one of its own name.
func topicConfigRequest(topic string) *remoting.Command {
	return remoting.NewRequest(remoting.ReqGetTopicConfig, &remoting.GetTopicConfigRequest{Topic: topic})
}

func groupConfigRequest(group string) *remoting.Command {
	return remoting.NewRequest(remoting.ReqGetSubscriptionGroupConfig, &remoting.GroupRequest{Group: group})
}

func (b remote) topicConfig(ctx context.Context, topic string) (config remoting.TopicConfig, err error) {
	err = b.ask(ctx, topicConfigRequest(topic), &config)
	return config, err
}

func (b remote) heartbeat(ctx context.Context, of *gateway.Client, hb *remoting.Heartbeat) error {
	req := remoting.NewRequest(remoting.ReqHeartBeat, nil)
	req.Language, req.Body = of.Language(), remoting.EncodeBody(hb)
	req.Ext.Set(ownfield.Protocol, "grpc")
	req.Ext.Set(ownfield.ClientKind, of.Kind())
	req.Ext.Set(ownfield.ClientVersion, of.Version())
	if user := of.Key().User.Name; user != "" {
		req.Ext.Set(ownfield.ClientUser, user)
	}
	if len(hb.Consumers) > 0 { // a client has one group
		order := of.OrderOf(hb.Consumers[0].GroupName)
		if order == gateway.Ordered {
			req.Ext.Set(ownfield.Ordered, "true")
		}
		setGroupByKey(req, order == gateway.OrderedByKey, order == gateway.OrderedByTopic)
	}
	_, err := b.request(ctx, req, requestTimeout)
	return err
}

func (b remote) Send(ctx context.Context, m *message.Message) (gateway.Sent, error) {
	// A Java broker would ignore the start time.
	if err := timer.AdoptStartTime(m, func() int64 { return time.Now().UnixMilli() }); err != nil {
		return gateway.Sent{}, &ops.Error{Kind: ops.ErrIllegalTimer, Text: err.Error()}
	}
	return b.send(ctx, m, false)
}

func (b remote) SendBatch(ctx context.Context, m *message.Message) (gateway.Sent, error) {
	return b.send(ctx, m, true)
}

func (b remote) send(ctx context.Context, m *message.Message, isBatch bool) (gateway.Sent, error) {
	h := remoting.SendMessageRequest{
		ProducerGroup: m.Topic, Topic: m.Topic, DefaultTopic: m.Topic, QueueID: m.QueueID, SysFlag: int32(m.SysFlag), Flag: m.Flag,
		BornTimestamp: m.BornTimestamp, Properties: string(m.Properties), ReconsumeTimes: m.ReconsumeTimes, MaxReconsumeTimes: -1, Batch: isBatch,
	}
	req := remoting.NewRequest(remoting.ReqSendMessage, &h)
	req.Body = m.Body
	if gateway.Follows(ctx) {
		req.Ext.Set(ownfield.Follows, "true")
	}
	if len(m.Body) > base.LargeRequest {
		end, err := b.cluster.large.begin(len(m.Body))
		if err != nil {
			return gateway.Sent{}, err
		}
		defer end()
		b.client = b.cluster.large.client
	}
	resp, err := b.call(ctx, req)
	if err != nil && (resp == nil || storedUnsafely[resp.Code] == nil) {
		if _, timed := m.Properties.Get(message.PropTimerDeliverMS); timed && resp != nil && resp.Code == remoting.CodeMessageIllegal {
			err = &ops.Error{Kind: ops.ErrIllegalTimer, Text: resp.Remark}
		}
		return gateway.Sent{}, err
	}
	var stored remoting.SendMessageResponse
	if bad := remoting.DecodeHeader(resp.Ext, &stored); bad != nil {
		return gateway.Sent{}, cmp.Or(err, bad)
	}
	sent := gateway.Sent{QueueOffset: message.QueueOffset(stored.QueueOffset), RecallHandle: stored.RecallHandle, Unsafe: storedUnsafely[resp.Code]}
	sent.Checked, sent.Differs = resp.Ext.Value(ownfield.Duplicate) != "", resp.Ext.Value(ownfield.Differs) == "true"
	if resp.Ext.Value(ownfield.Duplicate) == "true" {
		sent.Duplicate, sent.ID, sent.QueueID = true, stored.TransactionID, stored.QueueID
	}
	first, _, _ := strings.Cut(stored.MsgID, ",") // a batch has an id for each message
	_, sent.At, err = message.ParseOffsetID(first)
	return sent, err
}

// record returns the message at a position that a client has named.
func (b remote) record(ctx context.Context, topic string, at message.PhysicalOffset) (message.Ext, error) {
	resp, err := b.call(ctx, remoting.NewRequest(remoting.ReqViewMessageByID, &remoting.ViewMessageRequest{Topic: topic, Offset: int64(at)}))
	if resp != nil && resp.Code == remoting.CodeSystemError {
		err = &ops.Error{Kind: ops.ErrNoMessage, Text: resp.Remark}
	}
	if err != nil {
		return message.Ext{}, err
	}
	return message.Decode(resp.Body)
}

// Halves implements gateway.Broker.
func (b remote) Halves(ctx context.Context, id string) ([]byte, error) {
	const most = 32
	resp, err := b.call(ctx, remoting.NewRequest(remoting.ReqQueryMessage, &remoting.QueryMessageRequest{
		Topic: message.HalfTopic, Key: id, MaxNum: most, EndTimestamp: math.MaxInt64, UniqueKeyQuery: true, IndexType: "U",
	}))
	switch {
	case err == nil:
		return resp.Body, nil
	case resp != nil && resp.Code == remoting.CodeQueryNotFound:
		return nil, nil
	}
	return nil, err
}

// EndTransaction compares topic and message id first, which the request does not.
// The position comes from the client, and after a failover it may hold the half
// message of another transaction.
func (b remote) EndTransaction(ctx context.Context, o gateway.Outcome) error {
	half, err := b.record(ctx, o.Topic, o.At)
	if err != nil {
		return err
	}
	if topic, _ := half.Properties.Get(message.PropRealTopic); topic != o.Topic || half.UniqKey() != o.MessageID {
		return fmt.Errorf("broker %s has no half message %s: %w", b.name, o.MessageID, ops.ErrNoMessage)
	}
	h := remoting.EndTransactionRequest{
		Topic: o.Topic, ProducerGroup: o.Topic, TranStateTableOffset: int64(o.QueueOffset), CommitLogOffset: int64(o.At),
		CommitOrRollback: remoting.TransactionRollback, FromTransactionCheck: o.FromCheck, MsgID: o.MessageID, TransactionID: o.MessageID,
	}
	if o.Commit {
		h.CommitOrRollback = remoting.TransactionCommit
	}
	resp, err := b.call(ctx, remoting.NewRequest(remoting.ReqEndTransaction, &h))
	switch {
	case resp == nil:
	case resp.Code == remoting.CodeIllegalOperation:
		return &ops.Error{Kind: ops.ErrBeingChecked, Text: resp.Remark}
	case resp.Code == remoting.CodeSlaveNotAvailable: // as a slave responds
		return b.lost(err)
	}
	return err
}

func (b remote) Recall(ctx context.Context, topic, handle string) (string, error) {
	resp, err := b.call(ctx, remoting.NewRequest(remoting.ReqRecallMessage, &remoting.RecallMessageRequest{ProducerGroup: topic, Topic: topic, RecallHandle: handle}))
	if err != nil {
		return "", err
	}
	var recalled remoting.RecallMessageResponse
	err = remoting.DecodeHeader(resp.Ext, &recalled)
	return recalled.MsgID, err
}

// settle sends a request about a popped message, which is one of liteTopic unless that is empty.
func (b remote) settle(ctx context.Context, liteTopic string, req *remoting.Command) (*remoting.Command, error) {
	if liteTopic != "" {
		req.Ext.Set("liteTopic", liteTopic)
	}
	resp, err := b.call(ctx, req)
	switch {
	case err == nil:
		return resp, client.DecodeAck(resp)
	case resp != nil && resp.Code == remoting.CodeMessageIllegal:
		return nil, &ops.Error{Kind: ops.ErrNoQueue, Text: resp.Remark}
	}
	return nil, err
}

// Ack passes on an expired handle too: another server may have renewed it.
func (b remote) Ack(ctx context.Context, r gateway.Receipt) error {
	_, err := b.settle(ctx, r.Lite, client.AckRequest(r.Group, r.Topic, r.Handle))
	if err != nil {
		return err
	}
	if errors.Is(b.checkHandle(ctx, r), popwire.ErrStaleHandle) { // no other error undoes the ack
		return popwire.ErrStaleHandle
	}
	return nil
}

// clockSkew is by how many ms the clock of another broker may be behind.
const clockSkew = 1000

func (b remote) ChangeInvisible(ctx context.Context, r gateway.Receipt, d time.Duration) (popwire.Handle, error) {
	req := client.ChangeRequest(r.Group, r.Topic, r.Handle, d)
	if !r.GivesBack {
		req.Ext.Set(ownfield.Extends, "true")
	}
	return b.change(ctx, r, req)
}

func (b remote) Suspend(ctx context.Context, r gateway.Receipt, d time.Duration) (popwire.Handle, error) {
	req := client.ChangeRequest(r.Group, r.Topic, r.Handle, d)
	req.Ext.Set("suspend", "true")
	return b.change(ctx, r, req)
}

func (b remote) change(ctx context.Context, r gateway.Receipt, req *remoting.Command) (popwire.Handle, error) {
	if err := b.checkHandle(ctx, r); err != nil {
		return popwire.Handle{}, err
	}
	// A Java broker logs a change in the millisecond of the pop so that it reads as an ack.
	base.Sleep(ctx, min(time.Millisecond, time.Until(time.UnixMilli(r.Handle.PopTime+clockSkew))))
	resp, err := b.settle(ctx, r.Lite, req)
	if err != nil {
		return popwire.Handle{}, err
	}
	return client.DecodeChange(resp, r.Handle)
}

// deadLetterTime is the invisible time of a message on its way to the dead letters.
const deadLetterTime = time.Minute

// DeadLetter names the message by its handle, so that the dead letter gets a reason. A Java broker needs its
// position. That must be the position of the handle's message, or a client could have a message of any topic
// copied to its group.
func (b remote) DeadLetter(ctx context.Context, r gateway.Receipt) error {
	if err := b.askDeadLetter(ctx, r); !ownreq.IsUnknown(err) {
		return err
	}
	if r.At < 0 {
		return popwire.ErrStaleHandle
	}
	topic := r.Handle.StoredIn(r.Group, r.Topic)
	m, err := b.record(ctx, topic, r.At)
	if errors.Is(err, ops.ErrNoMessage) || (err == nil && !isMessageOf(r, &m)) {
		return popwire.ErrStaleHandle
	}
	if err == nil && r.IsExpired() {
		// Sending back checks no handle. A change does, and hides the message meanwhile.
		r.Handle, err = b.ChangeInvisible(ctx, r, deadLetterTime)
	}
	if err != nil {
		return err
	}
	if err := b.checkKeepsDeadLetters(ctx, r.Group); err != nil {
		return err
	}
	back := remoting.SendBackRequest{Offset: int64(r.At), Group: r.Group, DelayLevel: -1, OriginMsgID: m.UniqKey(), OriginTopic: r.Topic}
	if _, err := b.call(ctx, withTries(remoting.NewRequest(remoting.ReqConsumerSendMsgBack, &back), r)); err != nil {
		return err
	}
	return b.Ack(ctx, r)
}

// askDeadLetter sends GANTRY_DEAD_LETTER_POPPED.
func (b remote) askDeadLetter(ctx context.Context, r gateway.Receipt) error {
	req := withTries(client.DeadLetterRequest(r.Group, r.Topic, r.Handle), r)
	if r.Reason != "" {
		req.Ext.Set(ownfield.Reason, r.Reason)
	}
	_, err := b.settle(ctx, r.Lite, req)
	return err
}

// withTries adds the tries of r to a request for a dead letter. A Java broker ignores them.
func withTries(req *remoting.Command, r gateway.Receipt) *remoting.Command {
	req.Ext.Set(ownfield.Tries, strconv.Itoa(int(r.Tries)))
	return req
}

// isMessageOf reports whether m is stored in the queue and at the offset that r names.
func isMessageOf(r gateway.Receipt, m *message.Ext) bool {
	topic := r.Handle.StoredIn(r.Group, r.Topic)
	if r.Lite != "" {
		topic = message.LiteQueue(r.Topic, r.Lite)
		queues, _ := m.Properties.LightQueues() // a malformed list has entered no LMQ
		if slices.Contains(queues, message.LightQueue{Name: topic, Offset: r.Handle.Offset}) {
			return true
		}
	}
	return m.Topic == topic && m.QueueID == r.Handle.QueueID && m.QueueOffset == r.Handle.Offset
}

// checkKeepsDeadLetters rejects a group without retry queues: a broker confirms what
// such a group sends back, and stores nothing. An unknown group gets the defaults.
func (b remote) checkKeepsDeadLetters(ctx context.Context, group string) error {
	var g remoting.GroupConfig
	err := b.ask(ctx, groupConfigRequest(group), &g)
	switch {
	case isAbsent(err):
		return nil
	case err == nil && g.RetryQueueNums <= 0:
		return &ops.Error{Kind: ops.ErrForbidden, Text: fmt.Sprintf("broker %s would drop the dead letter; set retryQueueNums of group %s to 1", b.name, group)}
	}
	return err
}
