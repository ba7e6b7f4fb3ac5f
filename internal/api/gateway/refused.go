package gateway

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"path"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/messaging/ops"
	"github.com/gantrymq/gantry/internal/messaging/throttle"
	"github.com/gantrymq/gantry/internal/rpc/refused"
)

// A Request describes a request that has failed, for the log and the doctor. What the client
// says about itself has not been authenticated.
type Request struct {
	Protocol string // as in malformed.Kind
	LogAs    string // the message of its line in the log
	Method   string // as in Options.Observe
	Purpose  Purpose

	Topic, Group                           string
	Remote                                 netip.AddrPort
	ClientID, Language, Version, RequestID string
	Client                                 *Client // nil unless the sender has been identified as one
	// HasLeft says that the client no longer waits for a response.
	HasLeft bool
}

// A Purpose tells apart the requests whose failures mean different things to the doctor.
type Purpose uint8

// The values of Purpose.
const (
	ForOther Purpose = iota
	ForSend
	ForRoute
	ForAssignment
	ForFarewell
)

// Observe counts a request that has ended.
func (gw *Gateway) Observe(method string, outcome Kind, began time.Time) {
	if gw.opts.Observe != nil {
		gw.opts.Observe(method, string(outcome), time.Since(began))
	}
}

// NoteFailure logs the error of a request, and records it for the doctor.
func (gw *Gateway) NoteFailure(req *Request, err error) {
	gw.logRefusal(req, KindOf(err), TextOf(err))
	if fault := FaultOf(err); fault != nil {
		gw.NoteMalformed(req, fault)
	} else {
		gw.noteRefused(req, err)
	}
}

// logRefusal warns of the rejections that keep a client from starting, because clients hide the
// cause or put it into a log of their own. Access control logs a failed login itself.
func (gw *Gateway) logRefusal(req *Request, kind Kind, text string) {
	attrs := []any{"method", req.Method, "remote", req.Remote, "request", fmt.Sprintf("%.100s", req.RequestID), "code", string(kind), "err", text}
	asksForQueues := req.Purpose == ForRoute || req.Purpose == ForAssignment
	keepsFromStarting := asksForQueues || slices.Contains(startKinds, kind)
	// The text of a failed login has the user's name, which may be a secret in the wrong field.
	if !keepsFromStarting || kind == Unauthorized {
		gw.log.Debug(req.LogAs, attrs...)
		return
	}
	var topic string
	if asksForQueues && req.Topic != "" {
		topic = fmt.Sprintf("%.255s", req.Topic)
		attrs = append(attrs, "topic", topic)
	}
	gw.refusals.Note(gw.log, slog.LevelWarn, fmt.Sprint(req.Remote.Addr(), topic, text), req.LogAs, attrs...)
}

// refusalKinds has the rejections of a send that do not pass by themselves.
var refusalKinds = map[Kind]refused.Kind{
	TopicNotFound:                   refused.NoTopic,
	Forbidden:                       refused.Closed,
	Unsupported:                     refused.Rejected,
	MessagePropertyConflictWithType: refused.Rejected,
	LiteTopicQuotaExceeded:          refused.Rejected,
}

// barringKinds are the rejections of other calls that do not pass by themselves.
var barringKinds = []Kind{Forbidden, ConsumerGroupNotFound, Unsupported, LiteSubscriptionQuotaExceeded}

// noteRefused records a request that has failed, unless its form has a fault.
func (gw *Gateway) noteRefused(req *Request, err error) {
	if e, ok := errors.AsType[*entriesError](err); ok && e.cause != nil {
		err = e.cause
	}
	kind, isSend := KindOf(err), req.Purpose == ForSend
	n := refused.Refusal{
		Request: path.Base(req.Method), Client: req.ClientID, Remote: req.Remote, Reason: TextOf(err),
		Topic: req.Topic, Group: req.Group, Producer: isSend, Consumer: req.Group != "",
	}
	switch {
	case req.Purpose == ForFarewell:
		return
	case n.Deny(err): // producers and consumers alike begin by asking for a route, so that tells neither
	case errors.Is(err, access.ErrDenied), errors.Is(err, access.ErrUnauthenticated): // by the gate of a relay, or by the HTTP port
		n.Kind = refused.Barred
	case isSend && errors.Is(err, throttle.ErrOverLimit):
		n.Kind = refused.OverLimit
	case isSend:
		n.Kind = cmp.Or(refusalKinds[kind], refused.Unavailable)
	case req.Purpose == ForRoute && refusalKinds[kind] != "":
		// The official clients do not start without the route, so one request is enough to report.
		n.Kind, n.Producer = refusalKinds[kind], req.Client == nil || !req.Client.receiving.Load()
	case req.Purpose == ForAssignment && kind == ConsumerGroupNotFound:
		n.Kind = refused.NoGroup
	case slices.Contains(barringKinds, kind):
		n.Kind = refused.Barred
	case req.HasLeft, kind == InvalidReceiptHandle, errors.Is(err, ops.ErrBadRecall):
		return // the client has left, or has come too late
	default:
		n.Kind = refused.Failed
	}
	gw.opts.Refused.Note(n)
}

// noteNoQueue records a client whose route has no queue to send to. A producer then fails by itself,
// without a request.
func (gw *Gateway) noteNoQueue(c Caller, topic string) {
	c.Client.mu.Lock()
	consumes, publishes := c.Client.roles.group != "", len(c.Client.roles.publishes) > 0
	c.Client.mu.Unlock()
	if publishes || !consumes {
		gw.opts.Refused.Note(refused.Refusal{Kind: refused.NoQueue, Topic: topic, Client: c.Client.key.ID, Remote: c.From, Producer: publishes})
	}
}

// startKinds are the rejections that logRefusal warns of in any call.
var startKinds = []Kind{
	TopicNotFound, ConsumerGroupNotFound, IllegalTopic, IllegalConsumerGroup,
	ClientIDRequired, UnrecognizedClientType,
}
