package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/sending"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// replayer sends exported messages to brokers.
type replayer struct {
	c *client.Client
	p *client.Producer
	s *sending.Sender

	sendsDelayed bool
}

// errSkipped is the result for a record that is no user's message, and is left out on purpose.
var errSkipped = errors.New("skipped")

// replayGroup is the producer group of import.
const replayGroup = "gantry_import"

func (a *app) replay(cf *clientFlags) (*replayer, error) {
	c, err := a.connect(cf)
	if err != nil {
		return nil, err
	}
	p, err := client.NewProducer(c, client.ProducerOptions{Group: replayGroup})
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	s := sending.NewSender(admin.New(c), p)
	s.Note = a.note
	return &replayer{c: c, p: p, s: s}, nil
}

func (r *replayer) close() error { return errors.Join(r.p.Close(), r.c.Close()) }

// brokerProps are properties that a broker has given a message for a purpose
// that is fulfilled: with them it would be delayed, or committed, once more.
var brokerProps = []string{
	message.PropDelay, message.PropTimerDelaySec, message.PropTimerDelayMS, message.PropTimerDeliverMS, "TIMER_OUT_MS", "TIMER_ENQUEUE_MS", "TIMER_DEQUEUE_MS",
	"TIMER_ROLL_TIMES", "TIMER_DELAY_LEVEL", message.PropRealTopic, message.PropRealQueueID, message.PropTransactionPrepared, message.PropProducerGroup,
	"__transactionId__", "TRANSACTION_CHECK_TIMES", message.PropCRC32, message.PropInnerMultiQueueOffset, message.PropCluster, "MSG_REGION", "TRACE_ON", "MIN_OFFSET", "MAX_OFFSET",
}

// asSent returns the message for which a timer or a record of a delay level waits, and the property that
// delays it. It returns nil for any other record.
func asSent(m *message.Ext) (sent *message.Ext, name, value string) {
	if m.Topic != message.ScheduleTopic && m.Topic != message.TimerTopic {
		return nil, "", ""
	}
	props := m.Properties.Map()
	switch {
	case m.Topic == message.ScheduleTopic:
		name, value = message.PropDelay, props[message.PropDelay]
	case m.Topic == message.TimerTopic:
		name, value = message.PropTimerDeliverMS, cmp.Or(props[message.PropTimerDeliverMS], props["TIMER_OUT_MS"])
	}
	queue, err := strconv.ParseInt(props[message.PropRealQueueID], 10, 32)
	if value == "" || props[message.PropRealTopic] == "" || err != nil {
		return nil, "", ""
	}
	sent = new(*m)
	sent.Topic, sent.QueueID = props[message.PropRealTopic], int32(queue)
	return sent, name, value
}

// prepare changes an exported message into the one to send. One that no sender could have sent is a lineError, or errSkipped.
func (r *replayer) prepare(ctx context.Context, exported *message.Ext) error {
	m := exported
	delayed, delayName, delay := asSent(m)
	if delayed != nil && !r.sendsDelayed && isRedelivery(delayed.Topic) {
		return skippedRetry{delayed.Topic, "--delayed also sends retries that were waiting"}
	}
	if delayed != nil && !r.sendsDelayed {
		return lineError{fmt.Errorf("topic %s is a broker's own; --delayed sends this message to %s", m.Topic, delayed.Topic)}
	}
	switch m = cmp.Or(delayed, m); {
	case isDelayed(m) || looksLikeSystemTopic(m.Topic):
		return lineError{fmt.Errorf("topic %s is a broker's own", m.Topic)}
	case !m.SysFlag.Queued():
		return lineError{errors.New("the message was not committed")}
	case m.SysFlag&message.InnerBatch != 0:
		return lineError{errors.New("a batch of a batch topic cannot be sent as one message")}
	}
	if isRedelivery(m.Topic) {
		// Only a broker creates a retry topic, when the group first needs it there.
		if _, err := r.c.Route(ctx, m.Topic); admin.HasCode(err, remoting.CodeTopicNotExist) {
			return skippedRetry{m.Topic, "retries are sent only if the cluster has that topic"}
		}
	}
	out := m.Message
	out.PreparedTransactionOffset = 0
	out.SysFlag &= compressionFlags | message.MultiTags
	out.Properties = out.Properties.DeleteFunc(func(name string) bool { return slices.Contains(brokerProps, name) })
	if delayed != nil {
		out.Properties = out.Properties.Set(delayName, delay)
	}
	exported.Message = out
	return nil
}

// put is importer.put for prepared messages.
func (r *replayer) put(ctx context.Context, list []*record) (reach int) {
	unsent := func(yield func(int, sending.Outgoing) bool) {
		for at, rec := range list {
			if rec.waits() && !yield(at, sending.Outgoing{Message: rec.m.Message, HadQueue: rec.m.QueueID >= 0}) {
				return
			}
		}
	}
	r.s.SendByQueue(ctx, unsent, func(at int, o sending.Outcome) {
		if errors.Is(o.Err, context.Canceled) && !o.IsDoubtful { // it has not left
			return
		}
		rec := list[at]
		rec.err, rec.wasPut, rec.isDoubtful = importError(o, &rec.m), true, o.IsDoubtful
		reach = max(reach, at+1)
	})
	return reach
}

// importError returns a lineError if a send has failed for its message alone.
func importError(o sending.Outcome, m *message.Ext) error {
	switch {
	case o.Err == nil && o.Status != client.SendOK:
		return fmt.Errorf("the message is stored but not acknowledged: %v", o.Status)
	case o.Err == nil:
		return nil
	case o.IsOfBatch:
	case errors.Is(o.Err, client.ErrBodyTooLarge), admin.HasCode(o.Err, remoting.CodeMessageIllegal),
		admin.HasCode(o.Err, remoting.CodeSystemError) && len(m.Body) == 0:
		return lineError{o.Err}
	}
	return o.Err
}

// compressionFlags are the bits of the system flag that say how the body is
// compressed.
const compressionFlags message.SysFlag = 0x701
