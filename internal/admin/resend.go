package admin

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// A Resender sends dead letters of one group again. The dead letters stay where they
// are. A Resender remembers what it learns about the group, so it serves one action
// on one goroutine.
type Resender struct {
	a       *Admin
	group   string
	toTopic bool
	targets map[[2]string]string // retry topic by broker address and origin topic
}

// Resender returns a Resender that gives messages to the group alone, through its
// retry topic. With toTopic it sends them to their origin topic instead, where every
// group gets them.
func (a *Admin) Resender(group string, toTopic bool) *Resender {
	return &Resender{a, group, toTopic, make(map[[2]string]string)}
}

// Resend sends d again and returns the topic that it went to.
func (r *Resender) Resend(ctx context.Context, d DeadLetter) (topic string, err error) {
	origin := OriginTopic(&d.Ext)
	if origin == "" {
		return "", fmt.Errorf("dead letter %s does not name its topic: it has no property %s", d.MsgID(), propRetryTopic)
	}
	if r.toTopic {
		return origin, confirmed(r.a.Send(ctx, FreshCopy(&d.Ext, origin)))
	}
	key := [2]string{d.Queue.Addr, origin}
	if r.targets[key] == "" {
		if r.targets[key], err = r.retryTopic(ctx, d.Queue.Addr, origin); err != nil {
			return "", err
		}
	}
	if topic = r.targets[key]; topic != metadata.RetryTopic(r.group) {
		return topic, confirmed(r.a.SendTo(ctx, FreshCopy(&d.Ext, topic), d.Queue.BrokerName, 0))
	}
	// A send to this topic would go straight to the dead letters while the group holds
	// queue locks. Giving the message back with a higher limit does not.
	return topic, r.a.Do(ctx, d.Queue.Addr, remoting.ReqConsumerSendMsgBack, &remoting.SendBackRequest{
		Group: r.group, Offset: int64(d.PhysicalOffset), DelayLevel: 1, MaxReconsumeTimes: d.ReconsumeTimes + 1,
		OriginTopic: origin, OriginMsgID: d.UniqKey(),
	}, nil)
}

func confirmed(sent client.SendResult, err error) error {
	if err == nil && sent.Status != client.SendOK {
		return fmt.Errorf("the copy is stored but not confirmed: %v", sent.Status)
	}
	return err
}

// retryTopic returns the retry topic that the group reads on the broker at addr.
func (r *Resender) retryTopic(ctx context.Context, addr, origin string) (string, error) {
	groups, err := r.a.GroupConfigs(ctx, addr)
	if err != nil {
		return "", err
	}
	config, classic := groups.Groups[r.group], metadata.RetryTopic(r.group)
	if _, lite := metadata.LiteGroupOf(&config); lite {
		return "", fmt.Errorf("lite group %q reads no retry topic; send its dead letters to their topic instead", r.group)
	}
	readers, err := r.a.GroupsAt(ctx, addr, classic)
	if err != nil {
		return "", err
	}
	if config.RetryQueueNums > 0 && slices.Contains(readers, r.group) {
		return classic, nil
	}
	for _, topic := range popwire.RetryTopics(r.group, origin) {
		if _, err := r.a.QueuesAt(ctx, addr, topic); err == nil && !config.ConsumeMessageOrderly {
			return topic, nil
		} else if ignoreNotFound(err) != nil {
			return "", err
		}
	}
	online, err := r.a.ConsumersAt(ctx, addr, r.group)
	if err != nil {
		return "", err
	}
	if len(online) > 0 || config.RetryQueueNums <= 0 || config.ConsumeMessageOrderly {
		return "", fmt.Errorf("group %q reads no retry topic; send its dead letters to their topic instead", r.group)
	}
	return classic, nil
}

// FreshCopy returns m as a new message for topic. It keeps the unique key and drops
// the properties that would delay it, redirect it or make it a half message.
func FreshCopy(m *message.Ext, topic string) *message.Message {
	c := &message.Message{Topic: topic, Flag: m.Flag, SysFlag: m.SysFlag, Body: m.Body}
	for name, value := range m.Properties.All() {
		if !strings.HasPrefix(name, "TIMER_") && !strings.HasPrefix(name, "INNER_") && !slices.Contains(deliveryProperties, name) {
			c.Properties = c.Properties.Set(name, value)
		}
	}
	c.Properties = c.Properties.Set(message.PropWait, "true") // retries are stored without waiting
	return c
}

var deliveryProperties = []string{
	message.PropDelay, message.PropStartDeliverTime, message.PropRealTopic, message.PropRealQueueID,
	message.PropTransactionPrepared, message.PropProducerGroup, message.PropPopCheckPoint, message.PropCRC32, message.PropDupInfo,
	propRetryTopic, "RECONSUME_TIME", "MAX_RECONSUME_TIMES", "1ST_POP_TIME", "TRANSACTION_CHECK_TIMES",
}
