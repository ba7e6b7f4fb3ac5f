package grpctransport

import (
	"context"
	"fmt"
	"math"
	"net/http"
	"strconv"
	"strings"
	"time"

	"golang.org/x/net/http/httpguts"
	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc/codes"

	"github.com/gantrymq/gantry/internal/base/proxied"
)

// A headerBlock is the headers or the trailers of a stream while they arrive.
type headerBlock struct {
	call      *Call // gets the fields; for trailers it is only a container
	id        uint32
	ends      bool // the stream
	trailers  bool
	encoded   int // bytes
	decoded   int
	malformed bool // by RFC 9113, section 8

	pseudo  uint8 // a bit for each pseudo-header that it has had
	regular bool  // it has had another header

	method, contentType, timeout, length string
	hasTimeout                           bool
	hosts                                int
}

type field struct{ name, value string }

func (c *Conn) beginBlockLocked(f *http2.HeadersFrame) error {
	id := f.StreamID
	b := headerBlock{id: id, ends: f.StreamEnded(), trailers: id <= c.lastID, malformed: f.HasPriority() && f.Priority.StreamDep == id}
	switch {
	case id%2 == 0:
		return connError{http2.ErrCodeProtocol, fmt.Sprintf("a client cannot begin stream %d", id)}
	case b.trailers && c.calls[id] == nil && !c.isIgnoredLocked(id):
		return connError{http2.ErrCodeProtocol, fmt.Sprintf("HEADERS for stream %d, which is closed", id)}
	}
	c.lastID = max(c.lastID, id)
	b.call = newCall(c, id)
	c.in.block = b
	c.in.decoder.SetEmitEnabled(true)
	return nil
}

// continueBlockLocked returns the call that has become ready for its handler, or nil.
func (c *Conn) continueBlockLocked(fragment []byte, last bool) (*Call, error) {
	b := &c.in.block
	b.encoded += len(fragment)
	if b.encoded > maxHeaderBlock {
		return nil, connError{http2.ErrCodeEnhanceYourCalm, fmt.Sprintf("the headers of a call have more than %d bytes", maxHeaderBlock)}
	}
	_, err := c.in.decoder.Write(fragment)
	if err == nil && last {
		err = c.in.decoder.Close()
	}
	switch {
	case err != nil:
		return nil, connError{http2.ErrCodeCompression, err.Error()}
	case !last: // the decoder has the start of a field, and the call those before it
		c.holdScratchLocked(maxFrameSize + 2*b.encoded + min(b.decoded, MaxHeaderSize))
		return nil, nil
	}
	defer func() { *b = headerBlock{} }()
	if b.trailers {
		return c.endTrailersLocked(b), nil
	}
	return c.endHeadersLocked(b), nil
}

// The bits of headerBlock.pseudo.
const (
	hasMethod = 1 << iota
	hasScheme
	hasPath
	hasAuthority

	neededPseudo = hasMethod | hasScheme | hasPath
)

// addField takes a field from the decoder.
func (c *Conn) addField(f hpack.HeaderField) {
	b := &c.in.block
	b.decoded += int(f.Size())
	if b.decoded > MaxHeaderSize {
		c.in.decoder.SetEmitEnabled(false)
		return
	}
	valid := httpguts.ValidHeaderFieldValue(f.Value)
	if f.IsPseudo() {
		valid = b.addPseudo(f) && valid
	} else {
		valid = b.addRegular(f) && valid
	}
	b.malformed = b.malformed || !valid
}

// addPseudo reports whether the field is valid.
func (b *headerBlock) addPseudo(f hpack.HeaderField) bool {
	var bit uint8
	switch f.Name {
	case ":method":
		bit, b.method = hasMethod, f.Value
	case ":scheme":
		bit = hasScheme
	case ":path":
		bit, b.call.path = hasPath, f.Value
	case ":authority":
		bit, b.call.authority = hasAuthority, f.Value
	}
	repeated := b.pseudo&bit != 0
	b.pseudo |= bit
	return bit != 0 && !repeated && !b.regular && (f.Value != "" || bit == hasAuthority)
}

// addRegular reports whether the field is valid.
func (b *headerBlock) addRegular(f hpack.HeaderField) bool {
	b.regular = true
	switch f.Name {
	case "content-type":
		b.contentType = f.Value
	case "grpc-timeout":
		b.timeout, b.hasTimeout = f.Value, true
	case "content-length":
		b.length = f.Value
	case "te":
		return strings.EqualFold(f.Value, "trailers")
	case "connection", "keep-alive", "proxy-connection", "transfer-encoding", "upgrade":
		return false
	case "host":
		b.hosts++
		if b.pseudo&hasAuthority == 0 {
			b.call.authority = f.Value
		}
	case "user-agent":
		b.call.mayBlock = sharesItsThread(f.Value)
		b.call.failsExcess = failsExcessCalls(f.Value)
		b.call.fields = append(b.call.fields, field{f.Name, f.Value})
	default:
		b.call.forwarded = b.call.forwarded || proxied.IsHeader(f.Name)
		b.call.fields = append(b.call.fields, field{f.Name, f.Value})
		return isLowerToken(f.Name)
	}
	return true
}

func isLowerToken(name string) bool {
	for i := range len(name) {
		if ch := name[i]; 'A' <= ch && ch <= 'Z' || !httpguts.IsTokenRune(rune(ch)) {
			return false
		}
	}
	return name != ""
}

func (c *Conn) endTrailersLocked(b *headerBlock) *Call {
	c.waste++
	switch call := c.calls[b.id]; {
	case call == nil:
	case call.in.ended:
		c.resetLocked(b.id, http2.ErrCodeStreamClosed)
	case b.malformed || b.pseudo != 0 || !b.ends:
		c.resetLocked(b.id, http2.ErrCodeProtocol)
	default:
		return call.receiveLocked(nil, true)
	}
	return nil
}

func (c *Conn) endHeadersLocked(b *headerBlock) *Call {
	call, length := b.call, int64(-1)
	if b.length != "" {
		n, err := strconv.ParseUint(b.length, 10, 63)
		length, b.malformed = int64(n), b.malformed || err != nil
	}
	switch {
	case b.id > c.lastServed:
	case b.decoded > MaxHeaderSize:
		c.resetLocked(b.id, http2.ErrCodeFrameSize)
	case b.malformed || b.pseudo&neededPseudo != neededPseudo:
		c.resetLocked(b.id, http2.ErrCodeProtocol)
	case c.active >= MaxStreams:
		c.resetLocked(b.id, http2.ErrCodeRefusedStream)
	default:
		call.in.length, call.in.window, call.out.window = length, c.server.memory.window, c.peerWindow
		call.began = c.heard
		call.method, call.rejection = c.server.opts.Methods[call.path], b.check()
		c.notePeerLocked(call)
		c.keepsStreams = c.keepsStreams || call.failsExcess
		c.calls[b.id] = call
		c.active++
		c.mostCalls = max(c.mostCalls, len(c.calls))
		call.addCostLocked(callCost + b.decoded)
		if call.isLate(call.began) {
			call.in.ended = b.ends
			call.endUnservedLocked(context.DeadlineExceeded)
			return nil
		}
		return call.receiveLocked(nil, b.ends)
	}
	c.waste++
	return nil
}

// A rejection is the response to a request that is valid HTTP/2 and no gRPC call. Ordinary HTTP clients
// get it when their request has ended, since some drop an earlier one. A gRPC client gets it at once,
// since the request of a stream may never end.
type rejection struct {
	status int // of HTTP
	err    error
	isHead bool // the response must have no body
	atOnce bool
}

// check sets the deadline of the call, or says why the request is none.
func (b *headerBlock) check() *rejection {
	subtype, isGRPC := strings.CutPrefix(b.contentType, contentType)
	isGRPC = isGRPC && (subtype == "" || subtype[0] == '+' || subtype[0] == ';')
	reject := func(status int, code codes.Code, format string, args ...any) *rejection {
		return &rejection{status: status, err: Errorf(code, format, args...), isHead: b.method == http.MethodHead, atOnce: isGRPC}
	}
	switch {
	case !isGRPC:
		return reject(http.StatusUnsupportedMediaType, codes.InvalidArgument, "this port speaks gRPC, but the content type of the request is %.100q", b.contentType)
	case b.hosts > 1 || b.hosts == 0 && b.pseudo&hasAuthority == 0:
		return reject(http.StatusBadRequest, codes.Internal, "a call needs :authority or one host")
	case b.method != http.MethodPost:
		return reject(http.StatusMethodNotAllowed, codes.Internal, "a call has the method POST, not %.100q", b.method)
	case !b.hasTimeout:
		return nil
	}
	timeout, ok := parseTimeout(b.timeout)
	if !ok {
		return reject(http.StatusBadRequest, codes.Internal, "grpc-timeout %.100q is not a number of up to 8 digits and a unit", b.timeout)
	}
	b.call.deadline = b.call.began.Add(timeout)
	return nil
}

var timeoutUnits = [256]time.Duration{'H': time.Hour, 'M': time.Minute, 'S': time.Second, 'm': time.Millisecond, 'u': time.Microsecond, 'n': time.Nanosecond}

// parseTimeout parses the header grpc-timeout. A time that a Duration cannot hold becomes a century or more.
func parseTimeout(text string) (d time.Duration, ok bool) {
	const maxDigits = 8
	if len(text) < 2 || len(text) > maxDigits+1 {
		return 0, false
	}
	unit := timeoutUnits[text[len(text)-1]]
	n, err := strconv.ParseUint(text[:len(text)-1], 10, 63)
	if err != nil || unit == 0 {
		return 0, false
	}
	return min(time.Duration(n), math.MaxInt64/2/unit) * unit, true
}
