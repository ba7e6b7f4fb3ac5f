package client

import (
	"errors"

	"github.com/gantrymq/gantry/internal/rpc/call"
)

var (
	// ErrClosed: the client, producer or consumer has been closed.
	ErrClosed = errors.New("client: closed")
	// ErrNoQueue: the route of a topic names no queue that may be used for
	// what was asked.
	ErrNoQueue = errors.New("no queue with the permission")
	// ErrBodyTooLarge: a message was not sent because of its size.
	ErrBodyTooLarge = errors.New("the body is too large")
	// ErrNoBroker: the route of a topic does not name the broker, or no
	// address of it.
	ErrNoBroker = errors.New("no address of the broker")
)

// Code returns the response code in err, if a server answered with one.
func Code(err error) (code int32, ok bool) {
	if code = call.Code(err); code == call.NoResponse {
		return 0, false
	}
	return code, true
}

// hasCode reports whether err is an answer with code.
func hasCode(err error, code int32) bool {
	return call.Code(err) == code
}
