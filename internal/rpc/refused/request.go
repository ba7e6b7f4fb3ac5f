package refused

import (
	"cmp"
	"errors"
	"net/netip"

	"github.com/gantrymq/gantry/internal/base/malformed"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/remoting"
)

// This file turns what a remoting server has rejected into a Refusal.

// Connection is the Request of a client that was turned away before its first request.
const Connection = "connection"

// A Denial is an error of access control.
type Denial interface {
	error
	// Explain returns the text for others than the client, and whether the credentials were rejected
	// and not a right.
	Explain() (reason string, login bool)
}

// Deny makes n a rejection by access control if err is one, and reports whether it is.
func (n *Refusal) Deny(err error) bool {
	d, ok := errors.AsType[Denial](err)
	if ok {
		n.Kind = Denied
		n.Reason, n.Login = d.Explain()
	}
	return ok
}

// A role says who sends a request.
type role int

const (
	tools role = iota // and servers
	producers
	consumers
	anyClient
)

func roleOf(code int32) role {
	switch code {
	case remoting.ReqSendMessage, remoting.ReqSendMessageV2, remoting.ReqSendBatchMessage, remoting.ReqSendReplyMessage, remoting.ReqSendReplyMessageV2,
		remoting.ReqEndTransaction, remoting.ReqRecallMessage:
		return producers
	case remoting.ReqPullMessage, remoting.ReqLitePullMessage, remoting.ReqQueryConsumerOffset, remoting.ReqUpdateConsumerOffset, remoting.ReqConsumerSendMsgBack,
		remoting.ReqPopMessage, remoting.ReqPopLiteMessage, remoting.ReqNotification, remoting.ReqQueryAssignment, remoting.ReqLiteSubscriptionCtl,
		remoting.ReqAckMessage, remoting.ReqBatchAckMessage, remoting.ReqChangeMessageInvisibleTime,
		remoting.ReqGetConsumerListByGroup, remoting.ReqCheckClientConfig, remoting.ReqLockBatchMQ, remoting.ReqUnlockBatchMQ:
		return consumers
	case remoting.ReqHeartBeat, remoting.ReqUnregisterClient, remoting.ReqGetMaxOffset, remoting.ReqGetMinOffset, remoting.ReqSearchOffsetByTimestamp:
		return anyClient
	}
	return tools
}

// IsOfApplications reports whether producers and consumers send a request to brokers. Tools send the
// others, and show their user why one is rejected, so such a slip is no matter for the doctor.
func IsOfApplications(code int32) bool { return roleOf(code) != tools }

// IsSend reports whether a request stores a producer's messages.
func IsSend(code int32) bool {
	return code == remoting.ReqSendMessage || code == remoting.ReqSendMessageV2 || code == remoting.ReqSendBatchMessage
}

// Sender describes the sender of a request by its header.
func Sender(req *remoting.Command, remote netip.AddrPort) Refusal {
	n := Refusal{Request: remoting.RequestName(req.Code), Remote: remote, Topic: req.Ext.Value("topic")}
	switch roleOf(req.Code) {
	case producers:
		n.Producer, n.Topic, n.Group = true, cmp.Or(n.Topic, remoting.SendTopic(req)), cmp.Or(req.Ext.Value("a"), req.Ext.Value("producerGroup"))
	case consumers:
		n.Consumer, n.Group = true, cmp.Or(req.Ext.Value("consumerGroup"), req.Ext.Value("group"))
	}
	return n
}

// NoteRequest records what remoting.ServerOptions.OnRefusal is told. It leaves out the requests of
// tools, and the responses that are part of a healthy client's work.
func (r *Record) NoteRequest(c *remoting.Conn, req *remoting.Command, err error) {
	if req == nil {
		r.NoteConnection(c.RemoteAddr(), err)
		return
	}
	isTools := !IsOfApplications(req.Code) && req.Code != remoting.ReqGetRouteInfoByTopic && req.Code != remoting.ReqRegisterBroker
	if isTools || req.Code == remoting.ReqUnregisterClient || malformed.Of(err) != nil {
		return
	}
	n := Sender(req, c.RemoteAddr())
	if n.Deny(err) {
		r.noteDenied(n, req)
	} else if e, ok := errors.AsType[*remoting.Error](err); ok && !mayBeForAnotherBroker(req, e) {
		if n.Kind, n.Reason = kindOf(req.Code, e.Code), e.Remark; n.Kind != "" {
			r.Note(n)
		}
	}
}

// mayBeForAnotherBroker reports whether e is the failure of a check's outcome, which a relay may pass to all brokers.
// One that was meant for this broker leaves an open transaction, which the doctor reports.
func mayBeForAnotherBroker(req *remoting.Command, e *remoting.Error) bool {
	return req.Code == remoting.ReqEndTransaction && req.Ext.Value("fromTransactionCheck") == "true" && e.Code == remoting.CodeSystemError
}

// NoteConnection records a client whose connection was closed before its first request.
func (r *Record) NoteConnection(remote netip.AddrPort, err error) {
	r.Note(Refusal{Kind: Barred, Request: Connection, Remote: remote, Reason: err.Error()})
}

// kindOf returns the kind of rejection that a response is, or "" for an ordinary outcome.
func kindOf(request, response int32) Kind {
	switch response {
	case remoting.CodeQueryNotFound, remoting.CodeNoMessage, remoting.CodeIllegalOperation, remoting.CodeNotLeaderForQueue,
		remoting.CodeFlushDiskTimeout, remoting.CodeFlushSlaveTimeout, remoting.CodeSlaveNotAvailable: // these three have had their effect
		return ""
	}
	switch {
	case IsSend(request):
		return Unavailable
	case request == remoting.ReqGetConsumerListByGroup && response == remoting.CodeSystemError: // monitors ask about groups that are offline
		return ""
	case request == remoting.ReqCheckClientConfig, response == remoting.CodeNoPermission, response == remoting.CodeSubscriptionGroupNotExist, response == remoting.CodeLiteQuotaExceeded:
		return Barred
	}
	return Failed
}

// MaxOfRequest keeps one heartbeat from filling the record.
const MaxOfRequest = 16

// maxRead bounds the body that is decoded for a client which may be a stranger.
const maxRead = 16 << 10

// noteDenied also looks into the bodies that name a consumer's group and topics.
func (r *Record) noteDenied(n Refusal, req *remoting.Command) {
	n.OfProxy = req.Ext.Value(ownfield.Direct) == "true" || req.Ext.Value(ownfield.Protocol) == remoting.ProtocolGRPC
	var hb remoting.Heartbeat
	var query remoting.QueryAssignment
	switch {
	case len(req.Body) > maxRead:
	case req.Code == remoting.ReqQueryAssignment && remoting.DecodeBody(req.Body, &query) == nil:
		n.Topic, n.Group = query.Topic, query.ConsumerGroup
	case req.Code == remoting.ReqHeartBeat && remoting.DecodeBody(req.Body, &hb) == nil:
		n.Client, n.Producer, n.Consumer = hb.ClientID, len(hb.Consumers) == 0, len(hb.Consumers) > 0
	}
	if len(hb.Consumers) == 0 {
		r.Note(n)
	}
	room := MaxOfRequest
	for _, c := range hb.Consumers {
		if len(c.Subscriptions) == 0 { // a short heartbeat
			c.Subscriptions = make([]remoting.Subscription, 1)
		}
		for _, sub := range c.Subscriptions[:min(len(c.Subscriptions), room)] {
			n.Group, n.Topic = c.GroupName, sub.Topic
			r.Note(n)
			room--
		}
	}
}
