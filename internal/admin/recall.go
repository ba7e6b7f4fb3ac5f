package admin

import (
	"context"
	"slices"

	"github.com/gantrymq/gantry/remoting"
)

// Recall cancels the timer with a recall handle, at the broker of that name.
func (a *Admin) Recall(ctx context.Context, topic, broker, handle string) error {
	brokers, err := a.TopicBrokers(ctx, topic)
	if err != nil {
		return err
	}
	if brokers = slices.DeleteFunc(brokers, func(b Broker) bool { return b.Name != broker }); len(brokers) == 0 {
		return NotFoundf("broker %q, which has the timer, is not among the brokers of topic %q", broker, topic)
	}
	return OnMasters(brokers, func(b Broker) error { return a.recallAt(ctx, b, topic, handle) })
}

func (a *Admin) recallAt(ctx context.Context, b Broker, topic, handle string) error {
	req := remoting.NewRequest(remoting.ReqRecallMessage, &remoting.RecallMessageRequest{ProducerGroup: producerGroup, Topic: topic, RecallHandle: handle})
	req.Ext.Set("bname", b.Name) // a relay finds the broker by it
	_, err := a.Invoke(ctx, b.Addr, req)
	return err
}
