package remoting

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/base/malformed"
)

// This file reports the requests that are rejected for their form. The fault travels with the
// response, so it is noted wherever that is given, and also if the request is oneway.

// SetFault says that the response is to a request whose form has a fault, if err is one: an error
// of a decoder, or one that this module has marked. Response does so by itself.
func (c *Command) SetFault(err error) {
	if c.fault = malformed.Of(err); c.fault != nil {
		return
	}
	if e, ok := errors.AsType[*FieldError](err); ok {
		c.fault = &malformed.Error{Field: e.Name, Err: err}
	} else if errors.Is(err, errNoBody) || errors.As(err, new(scanError)) {
		c.fault = &malformed.Error{Field: "body", Err: err}
	}
}

// maxClientID bounds what a connection keeps of a client id, in bytes.
const maxClientID = 255

// SetClientID gives the id by which the log names the peer when it rejects a request.
func (c *Conn) SetClientID(id string) {
	id = base.Clip(id, maxClientID)
	if old := c.clientID.Load(); old == nil || *old != id {
		c.clientID.Store(new(strings.Clone(id)))
	}
}

// secretRequests have passwords or keys, which the text of an error could quote.
var secretRequests = map[string]bool{
	"AUTH_CREATE_USER": true, "AUTH_UPDATE_USER": true, "UPDATE_AND_CREATE_ACL_CONFIG": true,
	"UPDATE_BROKER_CONFIG": true, "UPDATE_NAMESRV_CONFIG": true, "UPDATE_CONTROLLER_CONFIG": true,
}

// noteMalformed records the fault of a request.
func (c *Conn) noteMalformed(req *Command, fault *malformed.Error) {
	r := malformed.Refusal{
		Language: req.Language.String(), Version: fmt.Sprintf("%d (%s)", req.Version, VersionName(req.Version)), Field: fault.Field, Reason: fault.Error(),
		Topic: cmp.Or(malformed.TopicOf(fault), req.Ext.Value("topic"), SendTopic(req)), Group: req.Ext.Value("consumerGroup"),
	}
	if _, known := findCode(requestCodes, req.Code); known {
		r.Request = RequestName(req.Code)
	}
	if secretRequests[r.Request] {
		r.Reason = "not shown, since it may quote a secret; the response has it"
	}
	c.record(r)
}

// noteBadFrame records the frame for which a connection was closed, and reports whether there was one.
func (c *Conn) noteBadFrame(cause error) bool {
	if _, ok := errors.AsType[*FrameError](cause); !ok || c.client {
		return false
	}
	c.record(malformed.Refusal{Field: "frame", Reason: cause.Error()})
	return true
}

func (c *Conn) record(r malformed.Refusal) {
	if c.client {
		return
	}
	r.Protocol, r.Request, r.Remote = malformed.Remoting, cmp.Or(r.Request, malformed.Unknown), c.RemoteAddr()
	if id := c.clientID.Load(); id != nil {
		r.Client = *id
	}
	c.ep.accept.malformed.Note(c.ep.log, r)
}
