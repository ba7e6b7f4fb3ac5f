package grpctransport

import (
	"context"
	"fmt"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/testkit/tier"
)

// These tests send the same frames to this server and to grpc-go's, and compare what a client sees.
//
// Four things are not compared. The texts of errors differ, and so do the moments of WINDOW_UPDATE.
// grpc-go repeats the subtype of a request's content type, which no client looks at. And whether it
// sends a reset without an error depends on a race between its handler and the end of the request.

// serveLibrary starts grpc-go's server with the methods of the rig, and with limits like the transport's.
func (r *rig) serveLibrary() (addr string) {
	unary := func(name string, f func(context.Context, []byte) ([]byte, error)) grpc.MethodDesc {
		return grpc.MethodDesc{MethodName: name, Handler: func(_ any, ctx context.Context, decode func(any) error, _ grpc.UnaryServerInterceptor) (any, error) {
			var request []byte
			if err := decode(&request); err != nil {
				return nil, err
			}
			response, err := f(ctx, request)
			return &response, err
		}}
	}
	echo := func(_ context.Context, request []byte) ([]byte, error) { return request, nil }
	s := grpc.NewServer(
		grpc.MaxHeaderListSize(MaxHeaderSize), grpc.MaxConcurrentStreams(MaxStreams), grpc.MaxRecvMsgSize(MaxRequestSize),
		grpc.StaticStreamWindowSize(int32(r.memory.window)), grpc.StaticConnWindowSize(int32(r.memory.connWindow)),
		grpc.ConnectionTimeout(handshakeTimeout), grpc.NumStreamWorkers(128), grpc.ForceServerCodec(bytesCodec{}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: minPingInterval, PermitWithoutStream: true}),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: keepAlive, Timeout: keepAlive}),
	)
	s.RegisterService(&grpc.ServiceDesc{ServiceName: "t", Methods: []grpc.MethodDesc{
		unary("Echo", echo), unary("Run", echo),
		unary("Hold", func(ctx context.Context, _ []byte) ([]byte, error) {
			<-ctx.Done()
			time.Sleep(time.Millisecond) // the reset at the deadline comes first
			return nil, ctx.Err()
		}),
		unary("Fill", func(_ context.Context, request []byte) ([]byte, error) { return fill(request), nil }),
		unary("Fail", func(_ context.Context, request []byte) ([]byte, error) {
			return nil, status.Error(codes.NotFound, string(request))
		}),
	}, Streams: []grpc.StreamDesc{{StreamName: "Duplex", ClientStreams: true, ServerStreams: true, Handler: func(_ any, stream grpc.ServerStream) error {
		for {
			var message []byte
			if err := stream.RecvMsg(&message); err == io.EOF {
				return nil
			} else if err != nil {
				return err
			}
			if err := stream.SendMsg(&message); err != nil {
				return err
			}
		}
	}}}}, nil)
	l, err := r.home.Listen("10.0.0.1:8083")
	must(r.t, err)
	go s.Serve(l)
	r.cleanups = append(r.cleanups, s.Stop)
	return l.Addr().String()
}

// view describes all that a peer has seen.
func (p *peer) view() string {
	all := p.flush()
	var parts []string
	for id := uint32(1); id <= p.lastID; id++ {
		s, words := p.streamSoFar(id), []string(nil)
		if code := s.fields[":status"]; code != "200" && code != "" {
			words = append(words, "HTTP "+code)
		} else if len(s.data) > 0 {
			words = append(words, fmt.Sprintf("%d bytes (%02x)", len(s.data), byte(crc32.ChecksumIEEE(s.data))))
		} else if code != "" && !s.ended {
			words = append(words, "headers")
		}
		if s.ended {
			words = append(words, s.outcome())
		}
		if s.reset != "" && s.reset != http2.ErrCodeNo.String() {
			words = append(words, s.reset)
		}
		if words != nil {
			parts = append(parts, fmt.Sprint(id, ": ", strings.Join(words, ", ")))
		}
	}
	if len(all.pings)+all.pingAcks > 0 {
		parts = append(parts, fmt.Sprint(len(all.pings), " pings, ", all.pingAcks, " acks"))
	}
	if all.settingAcks != 1 {
		parts = append(parts, fmt.Sprint(all.settingAcks, " acks of settings"))
	}
	if fault := p.fault(); fault != "" {
		parts = append(parts, "GOAWAY "+fault)
	}
	if all.closed {
		parts = append(parts, "closed")
	}
	return strings.Join(parts, "; ")
}

// viewsOf runs a script against each server, from the same moment within a second.
func viewsOf(t *testing.T, script func(p *peer, look func())) (ours, theirs []string) {
	viewsAt := func(addr func(*rig) string) (views []string) {
		withRig(t, 0, func(t *testing.T, r *rig) {
			p := newPeer(t, r.dial(addr(r)))
			p.greet()
			p.listen()
			p.flush()
			look := func() { views = append(views, p.view()) }
			script(p, look)
			p.flush()
			pass(2 * lingerTime)
			look()
		})
		return views
	}
	return viewsAt(func(*rig) string { return serverAddr }), viewsAt((*rig).serveLibrary)
}

func calling(path string, more ...string) func(*peer) {
	return func(p *peer) { p.call(path, "abc", more...) }
}

func sending(path string, ends bool, data []byte) func(*peer) {
	return func(p *peer) { p.data(p.begin(path), ends, data) }
}

// afterOpen sends a frame when stream 1 has its headers, and afterEnd when it has its response.
func afterOpen(send func(*peer)) func(*peer) {
	return func(p *peer) {
		p.stream(p.begin(runPath))
		send(p)
	}
}

func afterEnd(send func(*peer)) func(*peer) {
	return func(p *peer) {
		p.stream(p.call(runPath, "abc"))
		send(p)
	}
}

func raw(kind http2.FrameType, flags http2.Flags, id uint32, payload ...byte) func(*peer) {
	return func(p *peer) { p.WriteRawFrame(kind, flags, id, payload) }
}

func withFields(fields ...string) func(*peer) {
	return func(p *peer) {
		p.headers(p.nextID(), false, fields)
		p.data(1, true, framed("abc"))
	}
}

func setting(id http2.SettingID, value uint32) func(*peer) {
	return func(p *peer) {
		p.WriteSettings(http2.Setting{ID: id, Val: value})
		p.flush()
		p.call(runPath, "abc")
	}
}

var scripts = map[string]func(*peer){
	"call":                                   calling(echoPath),
	"call in a run":                          calling(runPath),
	"failure":                                calling(failPath),
	"stream":                                 calling(duplexPath),
	"stream of no message":                   sending(duplexPath, true, nil),
	"unknown method":                         func(p *peer) { p.begin("/t/None") },
	"path without a method":                  func(p *peer) { p.begin("/") },
	"large request":                          sending(echoPath, true, framed(pattern(base.LargeRequest+1))),
	"too large a request":                    sending(echoPath, false, prefix(MaxRequestSize+1)),
	"no message":                             sending(echoPath, true, nil),
	"half a prefix":                          sending(echoPath, true, []byte{0, 0}),
	"half a message":                         sending(echoPath, true, framed("abc")[:6]),
	"two messages":                           sending(echoPath, true, slices.Concat(framed("a"), framed("b"))),
	"request without its end":                sending(echoPath, false, framed("abc")),
	"compressed message":                     func(p *peer) { p.data(p.begin(echoPath, "grpc-encoding", "snappy"), true, []byte{1, 0, 0, 0, 0}) },
	"compressed message without an encoding": sending(echoPath, true, []byte{1, 0, 0, 0, 0}),
	"encoding that the message does not use": calling(echoPath, "grpc-encoding", "snappy"),

	"deadline":                              calling(holdPath, "grpc-timeout", "1S"),
	"deadline that is over":                 calling(echoPath, "grpc-timeout", "0n"),
	"deadline in 11000 years":               calling(echoPath, "grpc-timeout", "99999999H"),
	"deadline without a unit":               calling(echoPath, "grpc-timeout", "10"),
	"subtype":                               calling(echoPath, "content-type", "application/grpc+proto"),
	"other content type":                    calling(echoPath, "content-type", "text/plain"),
	"other content type of an open request": func(p *peer) { p.begin(echoPath, "content-type", "text/plain") },
	"GET of an open stream":                 func(p *peer) { p.begin(duplexPath, ":method", "GET") },
	"GET":                                   calling(echoPath, ":method", "GET"),
	"no te":                                 calling(echoPath, "te", "-"),
	"other te":                              calling(echoPath, "te", "gzip"),
	"no scheme":                             calling(echoPath, ":scheme", "-"),
	"no path":                               calling(echoPath, ":path", "-"),
	"no authority":                          calling(echoPath, ":authority", "-"),
	"host":                                  calling(echoPath, ":authority", "-", "host", "a"),
	"two hosts":                             calling(echoPath, "host", "a", "host", "b"),
	"connection":                            calling(echoPath, "connection", "close"),
	"transfer-encoding":                     calling(echoPath, "transfer-encoding", "chunked"),
	"right content-length":                  calling(echoPath, "content-length", "8"),
	"wrong content-length":                  calling(echoPath, "content-length", "9"),
	"binary header":                         calling(echoPath, "x-bin", "AAE"),
	"binary header that is no base64":       calling(echoPath, "x-bin", "!"),
	"name in upper case":                    calling(echoPath, "X", "y"),
	"value with a new line":                 calling(echoPath, "x", "a\nb"),
	"pseudo-header after another":           calling(echoPath, ":status", "200"),
	"two paths":                             withFields(append([]string{":path", runPath}, callFields(runPath)...)...),
	"too many headers":                      calling(echoPath, slices.Repeat([]string{"x", strings.Repeat("y", 1000)}, 20)...),
	"too long a header":                     calling(echoPath, "x", strings.Repeat("#", MaxHeaderSize+1)),
	"headers in two frames": func(p *peer) {
		block := p.encode(callFields(runPath))
		p.beginBlock(block[:10])
		p.WriteContinuation(1, true, block[10:])
		p.data(1, true, framed("abc"))
	},
	"headers with padding and priority": func(p *peer) {
		p.WriteHeaders(http2.HeadersFrameParam{StreamID: p.nextID(), BlockFragment: p.encode(callFields(runPath)), EndHeaders: true, PadLength: 9, Priority: http2.PriorityParam{Weight: 9}})
		p.data(1, true, framed("abc"))
	},
	"trailers": afterOpen(func(p *peer) {
		p.data(1, false, framed("abc"))
		p.headers(1, true, []string{"x", "y"})
	}),
	"more streams than allowed": func(p *peer) {
		for range MaxStreams + 1 {
			p.begin(runPath)
		}
	},

	"even stream":                   func(p *peer) { p.headers(2, true, callFields(runPath)) },
	"stream that is used again":     afterEnd(func(p *peer) { p.headers(1, true, callFields(runPath)) }),
	"broken HPACK":                  raw(http2.FrameHeaders, http2.FlagHeadersEndHeaders, 1, 0xff, 0x7f),
	"frame within a header block":   func(p *peer) { p.beginBlock(nil); p.WritePing(false, [8]byte{}) },
	"CONTINUATION alone":            raw(http2.FrameContinuation, 0, 1),
	"too large a frame":             afterOpen(raw(http2.FrameData, 0, 1, make([]byte, maxFrameSize+1)...)),
	"too much padding":              afterOpen(raw(http2.FrameData, http2.FlagDataPadded, 1, 1)),
	"DATA of the connection":        raw(http2.FrameData, 0, 0, 1),
	"DATA of an idle stream":        raw(http2.FrameData, 0, 1, 1),
	"DATA of a closed stream":       afterEnd(raw(http2.FrameData, 0, 1, 1)),
	"DATA after the request":        func(p *peer) { p.stream(p.call(holdPath, "")); p.WriteData(1, false, []byte{1}) },
	"reset":                         afterOpen(raw(http2.FrameRSTStream, 0, 1, 0, 0, 0, 8)),
	"reset of an idle stream":       raw(http2.FrameRSTStream, 0, 1, 0, 0, 0, 8),
	"reset of a closed stream":      afterEnd(raw(http2.FrameRSTStream, 0, 1, 0, 0, 0, 8)),
	"short reset":                   afterOpen(raw(http2.FrameRSTStream, 0, 1, 0)),
	"window of an idle stream":      raw(http2.FrameWindowUpdate, 0, 1, 0, 0, 0, 1),
	"window of a closed stream":     afterEnd(raw(http2.FrameWindowUpdate, 0, 1, 0, 0, 0, 1)),
	"window update of 0":            afterOpen(raw(http2.FrameWindowUpdate, 0, 1, 0, 0, 0, 0)),
	"too wide a stream":             afterOpen(func(p *peer) { p.WriteWindowUpdate(1, maxWindow) }),
	"too wide a connection":         func(p *peer) { p.WriteWindowUpdate(0, maxWindow) },
	"response beyond the window":    func(p *peer) { p.call(fillPath, "100000") },
	"small window":                  setting(http2.SettingInitialWindowSize, 3),
	"too large a window":            setting(http2.SettingInitialWindowSize, maxWindow+1),
	"no header table":               setting(http2.SettingHeaderTableSize, 0),
	"small header list":             setting(http2.SettingMaxHeaderListSize, 10),
	"too small frames":              setting(http2.SettingMaxFrameSize, 100),
	"unknown setting":               setting(0xfe03, 1),
	"PUSH_PROMISE":                  afterOpen(raw(http2.FramePushPromise, http2.FlagPushPromiseEndHeaders, 1, 0, 0, 0, 2)),
	"PRIORITY":                      raw(http2.FramePriority, 0, 1, 0, 0, 0, 3, 9),
	"stream that depends on itself": raw(http2.FramePriority, 0, 1, 0, 0, 0, 1, 9),
	"unknown frame":                 raw(0xee, 0, 0),
	"GOAWAY":                        func(p *peer) { p.WriteGoAway(0, http2.ErrCodeNo, nil); p.call(runPath, "abc") },
	"short ping":                    raw(http2.FramePing, 0, 0, 1),
	"too many pings": func(p *peer) {
		for range maxEarlyPings + 2 {
			p.WritePing(false, [8]byte{})
		}
	},
	"silence":          func(*peer) { pass(5 * keepAlive) },
	"silence for good": func(p *peer) { p.holdAcks(); pass(2 * keepAlive) },
}

// differences are the scripts at which the servers may differ.
var differences = map[string]struct{ ours, theirs, why string }{
	"no path":              {malformedCall, "1: status 12", malformedByRFC},
	"no scheme":            {malformedCall, served, malformedByRFC},
	"other te":             {malformedCall, served, malformedByRFC},
	"transfer-encoding":    {malformedCall, served, malformedByRFC},
	"wrong content-length": {malformedCall, served, malformedByRFC},

	"DATA of an idle stream":        {protocolError, "", errorByRFC},
	"reset of an idle stream":       {protocolError, "", errorByRFC},
	"window of an idle stream":      {protocolError, "", errorByRFC},
	"stream that depends on itself": {protocolError, "", "RFC 7540 makes it an error, and no client sends it"},
	"PUSH_PROMISE":                  {protocolError, "", errorByRFC},
	"too small frames":              {protocolError, served + "; 2 acks of settings", errorByRFC},
	"too wide a connection":         {"GOAWAY FLOW_CONTROL_ERROR; closed", "", errorByRFC},
	"too wide a stream":             {"1: FLOW_CONTROL_ERROR", "", errorByRFC},
	"DATA of a closed stream":       {served + ", STREAM_CLOSED", served, errorByRFC},

	"DATA of the connection":      {protocolError, "closed", saysWhy},
	"frame within a header block": {protocolError, "closed", saysWhy},
	"CONTINUATION alone":          {protocolError, "closed", saysWhy},
	"too much padding":            {protocolError, "closed", saysWhy},
	"too large a frame":           {"GOAWAY FRAME_SIZE_ERROR; closed", "closed", saysWhy},
	"short reset":                 {"GOAWAY FRAME_SIZE_ERROR; closed", "closed", saysWhy},
	"short ping":                  {"GOAWAY FRAME_SIZE_ERROR; closed", "closed", saysWhy},
	"too large a window":          {"GOAWAY FLOW_CONTROL_ERROR; closed", "closed", saysWhy},
	"broken HPACK":                {"GOAWAY COMPRESSION_ERROR; closed", "closed", saysWhy},

	"trailers":          {served, protocolError, "HTTP/2 allows them, and a proxy may add some"},
	"too long a header": {"1: FRAME_SIZE_ERROR", "closed", "up to maxHeaderBlock only the call fails, as with too many headers"},
	"small header list": {served + "; 2 acks of settings", "1: INTERNAL_ERROR; 2 acks of settings", "the setting is advice, and a client enforces its own limit"},

	"other content type of an open request":  {"", "1: HTTP 415, status 3", "the response follows the end of the request, because some HTTP clients drop an earlier one"},
	"binary header that is no base64":        {served, "1: HTTP 400, status 13", "no method reads binary headers, so they are not decoded"},
	"encoding that the message does not use": {served, "1: status 12", "only a message that is compressed needs its encoding"},
	"compressed message without an encoding": {"1: status 12", "1: status 13", "no compression is supported, and release 0.2.0 said the same"},
}

const (
	served        = "1: 8 bytes (57), status 0"
	malformedCall = "1: PROTOCOL_ERROR"
	protocolError = "GOAWAY PROTOCOL_ERROR; closed"

	malformedByRFC = "RFC 9113 calls the request malformed"
	errorByRFC     = "RFC 9113 makes it an error, which grpc-go ignores"
	saysWhy        = "the peer is told why its connection is closed"
)

func TestSameFramesAsAtTheLibrary(t *testing.T) {
	for name, script := range scripts {
		t.Run(name, func(t *testing.T) {
			ours, theirs := viewsOf(t, func(p *peer, _ func()) { script(p) })
			want, differs := differences[name]
			if !differs {
				want.ours, want.theirs = theirs[0], theirs[0]
			}
			if ours[0] != want.ours || theirs[0] != want.theirs {
				t.Errorf("ours: %q; grpc-go: %q; accepted: %q", ours[0], theirs[0], differences[name])
			}
		})
	}
	for name, d := range differences {
		if scripts[name] == nil || d.ours == d.theirs || d.why == "" {
			t.Errorf("%q is no difference", name)
		}
	}
}

// A randomClient interleaves valid calls in frames of any size, under changing windows.
type randomClient struct {
	*peer
	random *rand.Rand
	unsent map[uint32][]byte // of the requests that have not ended
}

func pick[T any](random *rand.Rand, among ...T) T { return among[random.IntN(len(among))] }

func (c randomClient) beginCall() {
	message := func() []byte { return framed(pattern(pick(c.random, 0, 3, 1000, 20000, base.LargeRequest+1))) }
	path, request := pick(c.random, echoPath, runPath, runPath, holdPath, fillPath, failPath, duplexPath), message()
	switch path {
	case fillPath, failPath:
		request = framed(strconv.Itoa(pick(c.random, 0, 100, 70000, 300000)))
	case duplexPath:
		for range c.random.IntN(3) {
			request = append(request, framed(pattern(c.random.IntN(1000)))...)
		}
	}
	c.unsent[c.begin(path, pick(c.random, nil, []string{"x", strconv.Itoa(c.random.IntN(9))}, []string{"x", strings.Repeat("#", 3000)})...)] = request
}

// anyStream returns one of the streams that have begun last.
func (c randomClient) anyStream() uint32 {
	return c.lastID - 2*c.random.Uint32N(min(c.lastID/2+1, 5))
}

func (c randomClient) sendSome(id uint32) {
	rest, isOpen := c.unsent[id]
	for frames := pick(c.random, 1, 10); isOpen && frames > 0; frames-- {
		padding := pick(c.random, nil, nil, make([]byte, 100))
		n := min(len(rest), pick(c.random, 1, 5, 4000, maxFrameSize-101))
		isOpen = n < len(rest) || c.random.IntN(3) == 0
		c.WriteDataPadded(id, !isOpen, rest[:n], padding)
		rest = rest[n:]
	}
	if c.unsent[id] = rest; !isOpen {
		delete(c.unsent, id)
	}
}

func (c randomClient) step() {
	switch id, n := c.anyStream(), c.random.IntN(100); {
	case n < 15:
		c.beginCall()
	case n < 65:
		c.sendSome(id)
	case n < 80:
		c.WriteWindowUpdate(id, pick[uint32](c.random, 1, 1000, 100000))
	case n < 85:
		c.WriteSettings(streamWindow(pick[uint32](c.random, 0, 10, defaultWindow, 1<<20)))
	case n < 90:
		c.WriteRSTStream(id, http2.ErrCodeCancel)
		delete(c.unsent, id)
	case n < 93:
		c.WritePriority(id, http2.PriorityParam{Weight: 1})
	case n < 95:
		c.WriteRawFrame(0xee, 0, id, pattern(10))
	case n < 97:
		c.WritePing(false, [8]byte{})
	default:
		pass(minPingInterval)
	}
}

func TestSameRandomFramesAsAtTheLibrary(t *testing.T) {
	for seed := range tier.Pick[uint64](5, 40) {
		ours, theirs := viewsOf(t, func(p *peer, look func()) {
			c := randomClient{p, rand.New(rand.NewPCG(seed, 0)), make(map[uint32][]byte)}
			p.WriteWindowUpdate(0, 1<<30) // the servers may share a narrow one in different ways
			c.beginCall()
			for i := 0; i < 200 && p.fault() == ""; i++ {
				c.step()
				look()
			}
		})
		for i := range min(len(ours), len(theirs)) {
			if ours[i] != theirs[i] {
				t.Fatalf("seed %d, step %d:\nours:    %s\ngrpc-go: %s", seed, i, ours[i], theirs[i])
			}
		}
	}
}
