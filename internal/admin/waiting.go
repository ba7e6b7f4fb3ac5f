package admin

import (
	"context"
	"encoding/json"

	"github.com/gantrymq/gantry/internal/rpc/waitwire"
	"github.com/gantrymq/gantry/remoting"
)

// Delayed returns the messages that wait for a timer or a delay level, the soonest first. A Java
// broker only counts its timers. Gaps in the result say what a broker does not tell.
func (a *Admin) Delayed(ctx context.Context, q waitwire.Query) (waitwire.Delays, error) {
	return listWaiting(ctx, a, remoting.ReqListDelayed, q, a.delayedOnJava)
}

// OpenTransactions returns the transactions that have no outcome yet, the oldest first. Those of a
// Java broker are read from its half and op topics.
func (a *Admin) OpenTransactions(ctx context.Context, q waitwire.Query) (waitwire.Transactions, error) {
	return listWaiting(ctx, a, remoting.ReqListTransactions, q, a.transactionsOnJava)
}

// InFlight returns the popped messages that are not acknowledged, the oldest first, and their
// queues. A Java broker does not tell, and is named in the Gaps of the result.
func (a *Admin) InFlight(ctx context.Context, q waitwire.Query) (waitwire.Flights, error) {
	return listWaiting(ctx, a, remoting.ReqListInFlight, q, func(_ context.Context, b Broker, _ waitwire.Query) (waitwire.Flights, error) {
		return waitwire.Flights{Gaps: gap(b, waitwire.GapInFlight)}, nil
	})
}

func gap(b Broker, reason string) []waitwire.Gap {
	return []waitwire.Gap{{BrokerName: b.Name, Reason: reason}}
}

// listWaiting merges the responses of all brokers, or of those of q.Topic. It calls otherwise for a
// broker that does not know the request.
func listWaiting[T any, P interface {
	*T
	Merge(T, int)
}](ctx context.Context, a *Admin, code int32, q waitwire.Query, otherwise func(context.Context, Broker, waitwire.Query) (T, error)) (all T, err error) {
	ask := func(b Broker) ([]T, error) {
		var part T
		resp, err := a.Invoke(ctx, b.Addr, q.Request(code))
		if HasCode(err, remoting.CodeRequestCodeNotSupported) {
			part, err = otherwise(ctx, b, q)
		} else if err == nil {
			err = badAnswer(b.Addr, code, json.Unmarshal(resp.Body, &part))
		}
		if err != nil {
			return nil, err
		}
		return []T{part}, nil
	}
	var parts []T
	if q.Topic == "" {
		parts, err = fromLeaders(ctx, a, ask)
	} else {
		parts, err = fromTopicBrokers(ctx, a, q.Topic, ask)
	}
	for _, part := range append(parts, all) { // the empty part makes the lists of no brokers empty, not nil
		P(&all).Merge(part, q.Limit())
	}
	return all, err
}
