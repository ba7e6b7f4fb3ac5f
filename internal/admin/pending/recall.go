package pending

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/rpc/ownreq"
	"github.com/gantrymq/gantry/internal/rpc/remark"
	"github.com/gantrymq/gantry/internal/rpc/waitwire"
	"github.com/gantrymq/gantry/remoting"
)

// Recall cancels the timer with a recall handle, at the broker of that name.
func Recall(ctx context.Context, a *admin.Admin, topic, broker, handle string) error {
	brokers, err := a.TopicBrokers(ctx, topic)
	if err != nil {
		return err
	}
	if brokers = slices.DeleteFunc(brokers, func(b admin.Broker) bool { return b.Name != broker }); len(brokers) == 0 {
		return admin.NotFoundf("broker %q, which has the timer, is not among the brokers of topic %q", broker, topic)
	}
	return admin.OnMasters(brokers, func(b admin.Broker) error { return recallAt(ctx, a, b, topic, handle) })
}

func recallAt(ctx context.Context, a *admin.Admin, b admin.Broker, topic, handle string) error {
	req := remoting.NewRequest(remoting.ReqRecallMessage, &remoting.RecallMessageRequest{ProducerGroup: admin.ProducerGroup, Topic: topic, RecallHandle: handle})
	req.Ext.Set("bname", b.Name) // a relay finds the broker by it
	_, err := a.Invoke(ctx, b.Addr, req)
	return err
}

// FindDelayed returns the delayed messages of a topic, the soonest first: those with a key or an id, or all
// if w has neither. Recalled timers are left out.
func FindDelayed(ctx context.Context, a *admin.Admin, w waitwire.Wanted) (waitwire.Delays, error) {
	if w.Topic != "" && w.Word() == "" {
		return Delayed(ctx, a, w.Query())
	}
	var all waitwire.Delays
	if err := w.Validate(); err != nil {
		return all, err
	}
	parts, err := admin.FromTopicBrokers(ctx, a, w.Topic, func(b admin.Broker) ([]waitwire.Delays, error) {
		return admin.One(ownreq.FindDelayed.Call(ctx, a.Invoke, b.Addr, w))
	})
	for _, part := range append(parts, all) { // the empty part makes empty lists of nil ones
		all.Merge(part, w.Query().Limit())
	}
	return all, err
}

// RecallListed cancels the timers of a topic that FindDelayed has listed, and no others. The result has only counts.
func RecallListed(ctx context.Context, a *admin.Admin, topic string, listed waitwire.Delays) (waitwire.Recalled, error) {
	all := waitwire.Recalled{Gaps: listed.Gaps}
	brokers, err := a.TopicBrokers(ctx, topic)
	if err != nil {
		return all, err
	}
	err = admin.OnMasters(brokers, func(b admin.Broker) error {
		for _, m := range listed.Messages {
			if m.BrokerName != b.Name {
				continue
			}
			if m.RecallHandle == "" {
				all.Left++
				continue
			}
			switch err := recallAt(ctx, a, b, topic, m.RecallHandle); {
			case err == nil:
				all.Count++
			case admin.HasCode(err, remoting.CodeIllegalOperation) && strings.Contains(err.Error(), remark.RecallTooLate):
				all.Left++
			default:
				return err
			}
		}
		return nil
	})
	return all, errors.Join(err, all.Incomplete(), a.CheckVanished(ctx, admin.Reach{Brokers: brokers, Topic: topic}))
}

// RecallDelayed cancels the timers of a topic that have a key or an id, at all its brokers. It returns an
// error if a broker may still have such a timer. The result then says what the other brokers have done,
// and the call may be repeated. Finding nothing is no error.
func RecallDelayed(ctx context.Context, a *admin.Admin, w waitwire.Wanted) (waitwire.Recalled, error) {
	all := waitwire.Recalled{Messages: []waitwire.Delayed{}}
	if err := w.Validate(); err != nil {
		return all, err
	}
	brokers, err := a.TopicBrokers(ctx, w.Topic)
	if err != nil {
		return all, err
	}
	err = admin.OnMasters(brokers, func(b admin.Broker) error {
		w.Broker = b.Name
		part, err := ownreq.RecallDelayed.Call(ctx, a.Invoke, b.Addr, w)
		all.Merge(part, w.Query().Limit())
		return err
	})
	return all, errors.Join(err, all.Incomplete(), a.CheckVanished(ctx, admin.Reach{Brokers: brokers, Topic: w.Topic}))
}
