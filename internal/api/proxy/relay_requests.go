package proxy

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/base/malformed"
	"github.com/gantrymq/gantry/internal/rpc/handler"
	"github.com/gantrymq/gantry/internal/rpc/ownreq"
	"github.com/gantrymq/gantry/remoting"
)

// This file decides which brokers get a request of a relay's client.

// longPolls are the requests that may wait at a broker for messages.
var longPolls = []int32{remoting.ReqPullMessage, remoting.ReqLitePullMessage, remoting.ReqPopMessage, remoting.ReqNotification}

// mux lists the requests that the relay serves. Those of administrators and of servers are not
// among them: they name no broker, and some change what a broker believes about a connection.
func (r *Relay) mux() *remoting.Mux {
	m := remoting.NewMux()
	m.Handle(r.route, remoting.ReqGetRouteInfoByTopic)
	m.Handle(r.toOne, longPolls...)
	m.Handle(r.toOne, remoting.ReqSendMessage, remoting.ReqSendMessageV2, remoting.ReqSendBatchMessage, remoting.ReqConsumerSendMsgBack,
		remoting.ReqSendReplyMessage, remoting.ReqSendReplyMessageV2, remoting.ReqEndTransaction, remoting.ReqRecallMessage,
		remoting.ReqAckMessage, remoting.ReqBatchAckMessage, remoting.ReqChangeMessageInvisibleTime, remoting.ReqPeekMessage, remoting.ReqPollingInfo,
		remoting.ReqUpdateConsumerOffset, remoting.ReqQueryConsumerOffset, remoting.ReqLockBatchMQ, remoting.ReqUnlockBatchMQ,
		remoting.ReqGetMaxOffset, remoting.ReqGetMinOffset, remoting.ReqSearchOffsetByTimestamp, remoting.ReqGetEarliestMsgStoreTime,
		remoting.ReqQueryMessage, remoting.ReqQueryAssignment, remoting.ReqGetTopicConfig, ownreq.RecallDelayed.Code)
	m.Handle(r.toAll(firstSuccess), remoting.ReqUnregisterClient, remoting.ReqCheckClientConfig, remoting.ReqGetConsumerConnectionList)
	m.Handle(r.toAll(mergeHeartbeats), remoting.ReqHeartBeat)
	m.Handle(r.toAll(mergeMembers), remoting.ReqGetConsumerListByGroup)
	m.Handle(refuseTool, remoting.ReqGetBrokerClusterInfo, remoting.ReqGetAllTopicListFromNameServer)
	return m
}

// refuseTool answers the requests with which tools begin. Their sender has the wrong address, which
// the doctor must not report as a malformed request.
func refuseTool(context.Context, *remoting.Conn, *remoting.Command) (*remoting.Command, error) {
	return remoting.NewResponse(remoting.CodeRequestCodeNotSupported, "this is a relay, which serves only producers and consumers: give the tool a name server"), nil
}

// keepsOrder chooses the requests that enter their lanes on the goroutine that reads them. An
// unlock must not overtake the oneway commit before it. The others wait for a name server.
func keepsOrder(req *remoting.Command) bool {
	return req.Code != remoting.ReqGetRouteInfoByTopic && req.Code != remoting.ReqQueryAssignment
}

// detach returns a request for other connections. Its body may lie in the buffer of the client's.
func detach(req *remoting.Command) *remoting.Command {
	req.Body = bytes.Clone(req.Body)
	return copyOf(req)
}

// toOne passes a request to the broker that it is meant for.
func (r *Relay) toOne(ctx context.Context, client *remoting.Conn, req *remoting.Command) (*remoting.Command, error) {
	reply := func(resp *remoting.Command) {
		if resp != nil && handler.IsClientsSend(req) { // some brokers, such as Java's, report an unsafe send as a success
			handler.FailUnsafeSend(resp)
		}
		_ = client.Reply(req, resp) // the client may be gone
	}
	name, err := r.brokerFor(ctx, req)
	var l *lane
	if err == nil {
		l, err = client.Value().(*session).lane(ctx, name)
	}
	switch {
	case malformed.Of(err) != nil && isUnknownOutcome(req): // it has no effect and no response
		return nil, nil
	case malformed.Of(err) != nil && identifiesItsTransaction(req): // another relay has passed on the check
		return r.toAll(firstSuccess)(ctx, client, req)
	case malformed.Of(err) != nil: // asking again would not help
		return nil, err
	case err != nil:
		reply(remoting.Response(err))
	default:
		l.add(&errand{req: detach(req), done: reply})
	}
	return remoting.Later, nil
}

// identifiesItsTransaction reports whether req is the outcome of a check with the message's own id in both fields, as
// Apache's Go client sends it. Gantry's brokers compare that id, so all may get the request: only the one that has asked takes it.
func identifiesItsTransaction(req *remoting.Command) bool {
	var h remoting.EndTransactionRequest
	return req.Code == remoting.ReqEndTransaction && remoting.DecodeHeader(req.Ext, &h) == nil && h.FromTransactionCheck && handler.UniqKeyOf(&h) != ""
}

// brokerFor returns the name of the broker that a request is meant for.
func (r *Relay) brokerFor(ctx context.Context, req *remoting.Command) (string, error) {
	if req.Code == remoting.ReqQueryAssignment {
		return r.assigningBroker(ctx, req)
	}
	if name := r.brokerNamedBy(req); name != "" {
		return name, nil
	}
	return r.onlyBroker(ctx)
}

// onlyBroker returns the broker for a request that names none. A broker that is away counts too:
// another that took the commits for its queues would skip its own messages.
func (r *Relay) onlyBroker(ctx context.Context) (string, error) {
	only := func() string {
		if names := slices.Sorted(maps.Keys(r.masters())); len(names) == 1 && !r.cluster.roster.expectsOtherThan(names[0]) {
			return names[0]
		}
		return ""
	}
	_, err := r.cluster.masters.get(ctx, "")
	name := only()
	if name == "" { // the other one may just have been retired
		_, err = r.cluster.masters.getRecent(ctx, "")
		name = only()
	}
	switch {
	case err != nil:
		return "", unavailable("the relay knows no broker: %v", err)
	case name == "":
		return "", malformed.In("bname", remoting.Errorf(remoting.CodeSystemError, "the request names no broker, and there are several: use Java's client 4.9.5 to 4.9.8, or 5.1.0 or later, or give the client the name server"))
	}
	return name, nil
}

// brokerNamedBy returns "" for a request that does not tell its broker.
func (r *Relay) brokerNamedBy(req *remoting.Command) string {
	// Sends of the second version have a letter for each field.
	if name := cmp.Or(req.Ext.Value("bname"), req.Ext.Value("n"), req.Ext.Value("brokerName")); name != "" {
		return name
	}
	switch req.Code {
	case remoting.ReqLockBatchMQ, remoting.ReqUnlockBatchMQ:
		if locks := new(remoting.LockBatch); remoting.DecodeBody(req.Body, locks) == nil && len(locks.Queues) > 0 {
			return locks.Queues[0].BrokerName
		}
	case remoting.ReqBatchAckMessage:
		if acks := new(remoting.BatchAcks); remoting.DecodeBody(req.Body, acks) == nil {
			return acks.BrokerName
		}
	case remoting.ReqEndTransaction:
		return r.checks.askerOf(req)
	}
	return ""
}

// assigningBroker picks a broker of the topic, as a client does. Only those know all members of the group.
func (r *Relay) assigningBroker(ctx context.Context, req *remoting.Command) (string, error) {
	var query remoting.QueryAssignment
	if err := remoting.DecodeBody(req.Body, &query); err != nil {
		return "", err
	}
	route, err := r.cluster.names.Route(ctx, query.Topic)
	if err != nil {
		return "", err
	}
	brokers := slices.DeleteFunc(route.BrokerDatas, func(b remoting.BrokerData) bool { return b.BrokerAddrs[0] == "" })
	if len(brokers) == 0 {
		return "", unavailable("no broker of the topic %.127q has a master", query.Topic)
	}
	return brokers[rand.IntN(len(brokers))].BrokerName, nil
}

// toAll returns a handler that passes a request to every broker, because the client knows them
// all by one address. merge gets the responses that have come in time, and at least one.
func (r *Relay) toAll(merge func([]*remoting.Command) *remoting.Command) remoting.Handler {
	return func(ctx context.Context, client *remoting.Conn, req *remoting.Command) (*remoting.Command, error) {
		s, passed := client.Value().(*session), detach(req)
		s.remember(passed)
		_, err := r.cluster.masters.get(ctx, "")
		names := slices.Sorted(maps.Keys(r.masters()))
		if len(names) == 0 {
			return nil, unavailable("the relay knows no broker: %v", err)
		}
		arrived := make(chan *remoting.Command, len(names))
		for _, name := range names {
			s.laneTo(name).add(&errand{req: passed, isForAll: true, done: func(resp *remoting.Command) { arrived <- resp }})
		}
		r.running.Go(func() { _ = client.Reply(req, merge(collect(arrived))) }) // the client may be gone
		return remoting.Later, nil
	}
}

// collect waits until as many responses have arrived as the channel holds, but not for so long
// that one silent broker makes the client give up on all.
func collect(arrived chan *remoting.Command) (all []*remoting.Command) {
	late := time.NewTimer(lookUpTimeout)
	defer late.Stop()
	for len(all) < cap(arrived) {
		select {
		case resp := <-arrived:
			all = append(all, resp)
		case <-late.C:
			return append(all, remoting.Response(unavailable("a broker has not responded to the relay within %v", lookUpTimeout)))
		}
	}
	return all
}

func firstSuccess(all []*remoting.Command) *remoting.Command {
	return all[max(0, slices.IndexFunc(all, func(resp *remoting.Command) bool { return resp.Code == remoting.CodeSuccess }))]
}

// mergeHeartbeats drops the fields that offer short heartbeats. A client would leave its
// subscriptions out once any broker has them, and a new master needs them from session.greeting.
func mergeHeartbeats(all []*remoting.Command) *remoting.Command {
	resp := firstSuccess(all)
	resp.Ext = nil
	return resp
}

// mergeMembers lists the members that any broker knows. The request names no topic, and a member
// that does not use the relay is known only to the brokers of its topics.
func mergeMembers(all []*remoting.Command) *remoting.Command {
	var ids []string
	for _, resp := range all {
		var list remoting.ConsumerList
		if resp.Code != remoting.CodeSuccess {
			continue
		}
		if err := remoting.DecodeBody(resp.Body, &list); err != nil {
			return remoting.Response(err)
		}
		ids = append(ids, list.ConsumerIDs...)
	}
	resp := firstSuccess(all)
	if resp.Code == remoting.CodeSuccess {
		slices.Sort(ids)
		resp.Body = remoting.EncodeBody(&remoting.ConsumerList{ConsumerIDs: slices.Compact(ids)})
	}
	return resp
}

// unavailable returns the error for a request that no broker has got. Producers try another broker.
func unavailable(format string, args ...any) error {
	return remoting.Errorf(remoting.CodeServiceNotAvailable, format, args...)
}
