package registrar

import (
	"context"
	"fmt"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/remoting"
)

// maxWithdrawn bounds the topics that wait for a name server which does not respond.
const maxWithdrawn = 100_000

// Withdraw takes deleted topics out of the routes, and waits at most Env.Patience for that. A name
// server keeps a topic that a registration lacks, and a tool removes only the names that it knows.
//
// A name server may forget the topic for the whole cluster, as Java's does, until the brokers
// that still have it register again. So call Withdraw only for topics whose routes no client needs.
func (r *Registrar) Withdraw(ctx context.Context, topics []string) {
	if !r.started.Load() || len(topics) == 0 {
		return
	}
	for _, s := range r.servers() {
		r.addWithdrawn(s, topics)
	}
	r.registerAndWait(ctx, func(*nameServer) bool { return true })
}

func (r *Registrar) addWithdrawn(s *nameServer, topics []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s.withdrawn = append(s.withdrawn, topics[:min(len(topics), maxWithdrawn-len(s.withdrawn))]...)
}

// registerAndWithdraw is one round. It withdraws after it has registered, so that no earlier
// registration brings a topic back. What fails is left to the next round.
func (r *Registrar) registerAndWithdraw(s *nameServer) error {
	r.mu.Lock()
	topics := s.withdrawn
	s.withdrawn = nil
	r.mu.Unlock()
	err := r.registerWith(s)
	if err == nil && len(topics) > 0 {
		err = base.Parallel(r.ctx, singleTopicsInFlight, len(topics), func(_, i int) error { return r.withdrawTopic(s, topics[i]) })
	}
	if err != nil {
		r.addWithdrawn(s, topics)
	}
	return err
}

func (r *Registrar) withdrawTopic(s *nameServer, topic string) error {
	if _, isBack := r.env.Topics.Get(topic); isBack {
		return nil
	}
	ctx, cancel := context.WithTimeout(r.ctx, settings.RegisterTimeout.Of(r.env.Settings()))
	defer cancel()
	req := remoting.NewRequest(remoting.ReqDeleteTopicInNamesrv, &remoting.DeleteTopicRequest{Topic: topic, ClusterName: r.env.ClusterName})
	req.Ext.Set(ownfield.OnlyBroker, r.env.BrokerName)
	resp, err := r.invoke(ctx, s.addr, req)
	if err != nil {
		return fmt.Errorf("withdraw topic %s from %s: %w", topic, s.addr, err)
	}
	if err := resp.Err(); err != nil { // repeating it would make the name server count as failing for ever
		r.env.Log.Warn("name server keeps a deleted topic; remove it with deleteTopic", "addr", s.addr, "topic", topic, "err", withAdvice(err))
	}
	return nil
}
