package ops

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net/netip"
	"strconv"
	"strings"

	"github.com/gantrymq/gantry/internal/base/malformed"
	"github.com/gantrymq/gantry/internal/messaging/traffic"
	"github.com/gantrymq/gantry/internal/rpc/remark"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/internal/storage/timer"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// RecallHandle names a timer message, so that its producer can cancel it (upstream:
// RecallMessageHandle).
type RecallHandle struct {
	Topic, Broker, UniqKey string
	Due                    int64 // the first ms of the timer's slot
}

// String returns the handle as clients get it.
func (h RecallHandle) String() string {
	return base64.URLEncoding.EncodeToString(fmt.Appendf(nil, "v1 %s %s %d %s", h.Topic, h.Broker, h.Due, h.UniqKey))
}

var (
	errRecallTime  = errorf(ErrBadRecall, remark.RecallTooLate)
	errRecallTopic = errorf(ErrBadRecall, "recall failed, topic not match")
)

// ParseRecallHandle reads what String returns. Errors are of kind ErrBadRecall.
func ParseRecallHandle(text string) (RecallHandle, error) {
	plain, err := base64.RawURLEncoding.DecodeString(strings.TrimRight(text, "="))
	words := strings.SplitN(string(plain), " ", 5)
	if err != nil || len(words) < 5 || words[0] != "v1" || words[4] == "" || strings.ContainsAny(words[4], "\x01\x02") {
		return RecallHandle{}, errorf(ErrBadRecall, "recall handle is invalid")
	}
	due, err := strconv.ParseInt(words[3], 10, 64)
	if err != nil {
		return RecallHandle{}, errRecallTime
	}
	return RecallHandle{Topic: words[1], Broker: words[2], Due: due, UniqKey: words[4]}, nil
}

// recallHandle returns the handle of a message, or "" if due is 0.
func (b *Broker) recallHandle(topic, uniqKey string, due int64) string {
	if due == 0 {
		return ""
	}
	return RecallHandle{topic, settings.BrokerName.Of(b.env.Settings()), uniqKey, timer.SlotOf(due, b.timerPrecision) + 1}.String()
}

// RecallRequest cancels a timer message. Handle is the SendResult.RecallHandle of its send.
type RecallRequest struct {
	Topic, Handle, ProducerGroup string
	BornHost                     netip.AddrPort
}

// Recall cancels a timer and returns its unique key. A second recall succeeds too,
// and so does one for a key that no timer has (upstream: RecallMessageProcessor).
func (b *Broker) Recall(ctx context.Context, req RecallRequest) (uniqKey string, err error) {
	h, err := b.admitRecall(req)
	if err != nil {
		return "", err
	}
	m := b.cancellation(h, req.ProducerGroup, req.BornHost)
	_, err = b.replicate(ctx, func() (store.PutResult, error) { return b.put(ctx, m, traffic.Delay) })
	rejection := putError(err)
	if errors.Is(rejection, ErrIllegalTimer) {
		return "", errRecallTime
	}
	return h.UniqKey, cmp.Or(rejection, err) // a recall that is stored but not safe fails too
}

// cancellation returns the record that cancels the timer of a handle.
func (b *Broker) cancellation(h RecallHandle, producerGroup string, from netip.AddrPort) *message.Message {
	m := timer.Cancellation(h.Topic, h.UniqKey, h.Due)
	m.BornTimestamp, m.BornHost, m.StoreHost = b.env.Now(), from, b.env.StoreHost
	m.Properties = m.Properties.Set("BORN_TIMESTAMP", strconv.FormatInt(m.BornTimestamp, 10)).Set(message.PropProducerGroup, producerGroup)
	return m
}

const recallUnavailable = "recall failed, broker service not available"

// admitRecallOf returns an error unless this broker recalls the timers of a topic.
func (b *Broker) admitRecallOf(topic string) error {
	cfg := b.env.Settings()
	_, known := b.env.Topics.Get(topic)
	switch {
	case !settings.Recall.Of(cfg):
		return errorf(ErrForbidden, "recall failed, operation is forbidden")
	case b.checkMaster() != nil:
		return errorf(ErrNotMaster, recallUnavailable)
	case !settings.RecallWhenReadOnly.Of(cfg) && settings.BrokerPermission.Of(cfg)&remoting.PermWrite == 0:
		return errorf(NotStored(store.ServiceNotAvailable), recallUnavailable)
	case !known:
		return errorf(ErrNoTopic, "recall failed, the topic[%s] not exist", topic)
	case !timer.Applies(topic):
		return errRecallTopic
	}
	return nil
}

func (b *Broker) admitRecall(req RecallRequest) (RecallHandle, error) {
	if err := b.admitRecallOf(req.Topic); err != nil {
		return RecallHandle{}, err
	}
	h, err := ParseRecallHandle(req.Handle)
	switch {
	case err != nil:
	case h.Topic != req.Topic:
		err = errRecallTopic
	case h.Broker != settings.BrokerName.Of(b.env.Settings()):
		err = errorf(ErrBadRecall, recallUnavailable)
	case strings.ContainsAny(req.ProducerGroup, "\x01\x02"):
		err = malformed.In("producerGroup", errorf(ErrInvalid, "producerGroup %q has control characters", req.ProducerGroup))
	}
	return h, err
}
