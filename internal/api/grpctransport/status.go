package grpctransport

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"google.golang.org/grpc/codes"

	"github.com/gantrymq/gantry/internal/base"
)

// An Error is a gRPC status other than OK.
type Error struct {
	Code codes.Code
	Text string
}

func (e *Error) Error() string { return e.Text }

// Errorf returns an Error.
func Errorf(code codes.Code, format string, args ...any) error {
	return &Error{code, fmt.Sprintf(format, args...)}
}

// CodeOf returns the code with which err ends a call.
func CodeOf(err error) codes.Code {
	if err == nil {
		return codes.OK
	}
	switch e, ok := errors.AsType[*Error](err); {
	case ok:
		return e.Code
	case errors.Is(err, context.DeadlineExceeded):
		return codes.DeadlineExceeded
	case errors.Is(err, context.Canceled):
		return codes.Canceled
	case errors.Is(err, base.ErrNoMemory):
		return codes.ResourceExhausted
	}
	return codes.Unknown
}

var (
	// ErrBusy rejects a call for which the server has no room at present.
	ErrBusy = Errorf(codes.ResourceExhausted, "running calls take all the memory that a server has for them; try again later")
	// ErrUnknownMethod rejects a call whose path is not in Options.Methods.
	ErrUnknownMethod = Errorf(codes.Unimplemented, "the method is not served")
	// ErrAborted says that the peer has reset the call, its deadline has passed, or its connection has closed.
	ErrAborted = Errorf(codes.Canceled, "the call has ended")

	errCompressed   = Errorf(codes.Unimplemented, "compressed requests are not supported")
	errShortRequest = Errorf(codes.Internal, "the request cannot be decoded: it ends before its message does")
	errLongRequest  = Errorf(codes.Internal, "the request cannot be decoded: it has more than one message")
	errPanic        = Errorf(codes.Internal, "internal error; see the server's log")
)

// maxStatusText bounds the text of a status, so that the trailers fit into one frame.
const maxStatusText = 2 << 10

// encodeStatusText escapes a text for the header grpc-message. A client decodes that as UTF-8, and HTTP/2
// forbids a space at either end.
func encodeStatusText(text string) string {
	var escaped []byte
	text = strings.ToValidUTF8(text[:min(len(text), maxStatusText)], "?")
	for i, b := range []byte(text) {
		if b < ' ' || b > '~' || b == '%' || b == ' ' && (i == 0 || i == len(text)-1) {
			escaped = fmt.Appendf(escaped, "%%%02X", b)
		} else {
			escaped = append(escaped, b)
		}
	}
	return string(escaped)
}
