package remoting

import (
	"errors"
	"log/slog"
	"net"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/base/certs"
	"github.com/gantrymq/gantry/internal/vnet"
)

// errPlain closes a connection without TLS at a server that requires it.
var errPlain = frameErrorf("%v", certs.ErrPlain)

// refusalLogs report the connections that a server closes before their first request, and the
// rejections that it withholds.
type refusalLogs struct {
	handshakes    certs.FailureLog
	others        base.RefusalLog
	sendBacks     base.RefusalLog
	offsetQueries base.RefusalLog
}

// isFailure reports whether a response code says more than that a consumer has found no message.
func isFailure(code int32) bool {
	switch code {
	case CodeSuccess, CodePullNotFound, CodePullRetryImmediately, CodePullOffsetMoved, CodePollingTimeout:
		return false
	}
	return true
}

func (c *Conn) tellRefusal(req *Command, err error) {
	if f := c.ep.accept.onRefusal; f != nil {
		f(c, req, err)
	}
}

// noteHandshake logs why a peer has not got through TLS.
func (c *Conn) noteHandshake(err error) {
	c.logged = true
	c.ep.refusals.handshakes.Note(c.ep.log, c.RemoteAddr(), c.local, err)
	c.tellRefusal(nil, certs.HandshakeFailure(err))
}

// noteRefusal logs why an accepted connection was not opened.
func (c *Conn) noteRefusal(cause error) {
	if errors.Is(cause, errPlain) {
		c.noteHandshake(certs.ErrPlain)
		return
	}
	remote := c.RemoteAddr()
	c.ep.refusals.others.Note(c.ep.log, slog.LevelInfo, remote.Addr().String()+cause.Error(), "connection rejected", "remote", remote, "local", c.local, "err", cause)
	// A peer that says nothing is not rejected. It may be a health check, or a Java client that keeps a
	// connection to each name server and asks only one.
	if _, isNetworks := errors.AsType[*net.OpError](cause); !isNetworks && !errors.Is(cause, ErrHandshakeTimeout) && !errors.Is(cause, ErrIdle) {
		c.tellRefusal(nil, cause)
	}
}

// explain adds to the error that ends a client's connection what it says about TLS.
func (c *Conn) explain(err error) error {
	if !c.client || c.in.frames > 0 {
		return err
	}
	return certs.Unanswered(vnet.OrOS(c.ep.opts.Network), c.nc, c.in.buffered(), err)
}
