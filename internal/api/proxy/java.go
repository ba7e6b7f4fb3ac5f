package proxy

import (
	"cmp"
	"context"
	"errors"
	"math"
	"time"

	"github.com/gantrymq/gantry/internal/api/gateway"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/remoting"
)

// This file has what takes the place of Gantry's own requests at a Java broker.

// createBySend has a Java broker create a topic, by a send to a queue that cannot exist.
// It creates the topic before it checks the queue, and stores nothing.
// An administrator's request would need more rights, would ignore autoCreateTopicEnable, and
// could overwrite a topic that was just created.
func (b remote) createBySend(ctx context.Context, topic string, queues int32) error {
	req := remoting.NewRequest(remoting.ReqSendMessage, &remoting.SendMessageRequest{
		ProducerGroup: topic, Topic: topic, DefaultTopic: metadata.TemplateTopic, DefaultTopicQueueNums: queues, QueueID: math.MaxInt32,
	})
	req.Body = []byte{0} // without one, a Java broker fails before it looks at the topic
	_, refused := b.call(ctx, req)
	if _, err := b.topicConfig(ctx, topic); err != nil {
		return cmp.Or(refused, err)
	}
	return nil
}

// errNoRenewals says that a broker does not know GANTRY_RENEW_POP.
var errNoRenewals = errors.New("the broker does not renew whole pops")

// lacksRenewals reports whether the server at addr has lately rejected GANTRY_RENEW_POP. It is
// asked again after idleLimit, because an upgrade keeps the address.
func (c *Cluster) lacksRenewals(addr string) bool {
	refused, ok := c.noRenewals.Load(addr)
	return ok && time.Since(refused.(time.Time)) < idleLimit
}

// renewEach changes the invisible time of each message, which gives each a new handle.
func (b remote) renewEach(ctx context.Context, held gateway.Held, d time.Duration) (renewed []popwire.Handle, _ error) {
	for i, h := range held.Handles {
		changed, err := b.ChangeInvisible(ctx, gateway.Receipt{Group: held.Group, Topic: held.Topic, Lite: held.Lite, Handle: h}, d)
		if err == nil {
			renewed = append(renewed, changed)
		} else if !gateway.IsVoid(err) {
			return append(renewed, held.Handles[i:]...), err
		}
	}
	return renewed, nil
}

// errWouldInherit says that a broker cannot be told the address of a relayed client.
var errWouldInherit = errors.New("it has access control and would judge clients by the relay's address; upgrade a Java broker to 5.1.4")
