// Package remotingtest is the client with which tests send remoting requests to a broker.
// Its methods fail the test instead of returning errors.
package remotingtest

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// Limit is how long a test waits for something that has to happen.
const Limit = 20 * time.Second

// A Peer is a client of the broker.
type Peer struct {
	T      testing.TB
	ID     string
	Client *remoting.Client
	Pushes chan *remoting.Command                    // requests of the broker
	Answer func(*remoting.Command) *remoting.Command // to those requests; nil: success
	closed sync.Once
}

// pushed are the requests that brokers send.
var pushed = []int32{
	remoting.ReqCheckTransactionState, remoting.ReqNotifyConsumerIDsChanged, remoting.ReqResetConsumerClientOffset,
	remoting.ReqGetConsumerStatusFromClient, remoting.ReqGetConsumerRunningInfo, remoting.ReqConsumeMessageDirectly,
	remoting.ReqPushReplyMessageToClient,
}

// NewPeer returns a client that connects with dial and signs with sign, which may be nil.
// The caller closes it.
func NewPeer(t testing.TB, id string, dial func() (net.Conn, error), sign func(*remoting.Command) *remoting.Command) *Peer {
	p := &Peer{T: t, ID: id, Pushes: make(chan *remoting.Command, 1024)}
	mux := remoting.NewMux()
	mux.Handle(func(_ context.Context, _ *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
		select {
		case p.Pushes <- cmd:
		default: // the test does not read them
		}
		if p.Answer != nil {
			return p.Answer(cmd), nil
		}
		return remoting.NewResponse(remoting.CodeSuccess, ""), nil
	}, pushed...)
	p.Client = remoting.NewClient(remoting.ClientOptions{
		Options: remoting.Options{Mux: mux, Sign: sign, Limits: remoting.Limits{IdleTimeout: -1}},
		Timeout: Limit,
		Dial:    func(context.Context, string, string) (net.Conn, error) { return dial() },
	})
	return p
}

// Pipe returns a dial func for NewPeer that passes the other end of a pipe to serve. Unlike
// a socket, a pipe can be used in a bubble of package synctest.
func Pipe(serve func(net.Conn)) func() (net.Conn, error) {
	return func() (net.Conn, error) {
		ours, theirs := net.Pipe()
		serve(theirs)
		return ours, nil
	}
}

// Close closes the connection. It may be called twice.
func (p *Peer) Close() { p.closed.Do(func() { p.Client.Close() }) }

// Invoke sends a request and returns its answer, whatever the code.
func (p *Peer) Invoke(ctx context.Context, cmd *remoting.Command) (*remoting.Command, error) {
	return p.Client.Invoke(ctx, "broker", cmd)
}

// Call is Invoke of a request that is made here.
func (p *Peer) Call(code int32, h remoting.Header, body []byte) *remoting.Command {
	p.T.Helper()
	req := remoting.NewRequest(code, h)
	req.Body = body
	return p.respond(req)
}

func (p *Peer) respond(req *remoting.Command) *remoting.Command {
	p.T.Helper()
	resp, err := p.Invoke(p.T.Context(), req)
	if err != nil {
		p.T.Fatalf("%s: %v", remoting.RequestName(req.Code), err)
	}
	return resp
}

// OK is a call that has to succeed.
func (p *Peer) OK(code int32, h remoting.Header, body []byte) *remoting.Command {
	p.T.Helper()
	resp := p.Call(code, h, body)
	if err := resp.Err(); err != nil {
		p.T.Fatalf("%s: %v", remoting.RequestName(code), err)
	}
	return resp
}

// Refused is a call that has to be answered with a code; it returns the remark.
func (p *Peer) Refused(want, code int32, h remoting.Header, body []byte) string {
	p.T.Helper()
	resp := p.Call(code, h, body)
	if resp.Code != want {
		p.T.Fatalf("%s %+v: answer %v, want %s", remoting.RequestName(code), h, resp, remoting.ResponseName(want))
	}
	return resp.Remark
}

// Push waits for a request of the broker with a code; others before it are
// skipped.
func (p *Peer) Push(code int32) *remoting.Command {
	p.T.Helper()
	timeout := time.After(10 * Limit) // producers are asked every 30 s
	for {
		select {
		case cmd := <-p.Pushes:
			if cmd.Code == code {
				return cmd
			}
		case <-timeout:
			p.T.Fatalf("no %s", remoting.RequestName(code))
		}
	}
}

// Later sends a request whose answer comes on the channel: nil when there is none.
func (p *Peer) Later(code int32, h remoting.Header) <-chan *remoting.Command {
	done := make(chan *remoting.Command, 1)
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	go func() {
		defer cancel()
		resp, _ := p.Invoke(ctx, remoting.NewRequest(code, h)) // After a failure the response is nil.
		done <- resp
	}()
	return done
}

// Post sends a request and does not wait for its answer.
func (p *Peer) Post(code int32, h remoting.Header, body []byte) {
	p.T.Helper()
	req := remoting.NewRequest(code, h)
	req.Body = body
	if err := p.Client.InvokeOneway(p.T.Context(), "broker", req); err != nil {
		p.T.Fatal(err)
	}
}

// Await waits for what Later promised.
func Await(t testing.TB, done <-chan *remoting.Command) *remoting.Command {
	t.Helper()
	select {
	case resp := <-done:
		return resp
	case <-time.After(2 * Limit):
		t.Fatal("no answer")
		return nil
	}
}

// Decode fills h from the ext fields of an answer.
func Decode[H remoting.Header](t testing.TB, resp *remoting.Command, h H) H {
	t.Helper()
	if err := remoting.DecodeHeader(resp.Ext, h); err != nil {
		t.Fatalf("%v: %v", resp, err)
	}
	return h
}

// Body fills b from the body of an answer.
func Body[B remoting.Body](t testing.TB, resp *remoting.Command, b B) B {
	t.Helper()
	if err := remoting.DecodeBody(resp.Body, b); err != nil {
		t.Fatalf("%v: %v in %s", resp, err, resp.Body)
	}
	return b
}

// Records decodes the messages of an answer.
func Records(t testing.TB, data []byte) (list []message.Ext) {
	t.Helper()
	for len(data) > 0 {
		n := int(message.Size(data))
		if n <= 0 || n > len(data) {
			t.Fatalf("record of %d bytes, %d are left", n, len(data))
		}
		m, err := message.Decode(data[:n])
		if err != nil {
			t.Fatal(err)
		}
		list, data = append(list, m), data[n:]
	}
	return list
}

// FrameOf encodes a request.
func FrameOf(t testing.TB, code, opaque int32, h remoting.Header, body []byte) []byte {
	t.Helper()
	req := remoting.NewRequest(code, h)
	req.Opaque, req.Body = opaque, body
	frame, err := remoting.AppendFrame(nil, req)
	if err != nil {
		t.Fatal(err)
	}
	return frame
}

// ReadFrame reads and decodes one frame.
func ReadFrame(r io.Reader) (*remoting.Command, error) {
	head := make([]byte, 4)
	if _, err := io.ReadFull(r, head); err != nil {
		return nil, err
	}
	frame := append(head, make([]byte, binary.BigEndian.Uint32(head))...)
	if _, err := io.ReadFull(r, frame[4:]); err != nil {
		return nil, err
	}
	c, _, err := remoting.DecodeFrame(frame)
	return c, err
}
