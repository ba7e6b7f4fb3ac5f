package remoting

import (
	"bytes"
	"context"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/vnet"
)

// The handler overwrites each answer when it is released. The peer reads only when
// all are queued, so that bodies wait behind a full socket.
func TestAnswersAreReleasedAfterUse(t *testing.T) {
	const n = 200
	body := func(opaque int32) []byte {
		return bytes.Repeat([]byte{byte(opaque + 1)}, []int{0, copiedBody, copiedBody + 1, 120 << 10}[opaque%4])
	}
	queued, released := make(chan int32, n), make(chan int32, 2*n)
	m := NewMux()
	m.Handle(func(_ context.Context, _ *Conn, req *Command) (*Command, error) {
		resp := NewResponse(CodePullNotFound, "")
		resp.Body = append(make([]byte, 0, 4*copiedBody), body(req.Opaque)...)
		resp.SetRelease(func() {
			clear(resp.Body)
			*resp = Command{}
			released <- req.Opaque
		})
		return resp, nil
	}, codeEcho)
	s, err := NewServer(ServerOptions{Options: Options{Mux: m, Observe: func(_ *Conn, _ *Command, code int32, _ time.Duration) { queued <- code }}})
	if err != nil {
		t.Fatal(err)
	}
	p := dialRaw(t, serve(t, vnet.OS(), s))
	for i := range int32(n) {
		p.send(request(codeEcho, i, ""))
		if code := receive(t, queued, "answer"); code != CodePullNotFound {
			t.Fatalf("Observe got code %d", code)
		}
	}
	for range n {
		if c := p.read(); c.Code != CodePullNotFound || !bytes.Equal(c.Body, body(c.Opaque)) {
			t.Fatalf("%v was overwritten", c)
		}
	}
	seen := make(map[int32]bool)
	for range n {
		seen[receive(t, released, "release")] = true
	}
	if len(seen) != n || len(released) > 0 {
		t.Errorf("%d of %d answers were released, with %d calls too many", len(seen), n, len(released))
	}
}

// Many small responses wait for a peer that does not read yet.
func TestQueuedResponsesFillOneBufferAfterAnother(t *testing.T) {
	s, err := NewServer(ServerOptions{Options: Options{Mux: NewMux()}})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	near, far := net.Pipe()
	c := newConn(s.ep, near)
	var want []byte
	for i := range 1000 {
		resp := NewResponse(CodeSuccess, strings.Repeat("x", i))
		if err := c.queueLocked(resp); err != nil {
			t.Fatal(err)
		}
		if size := cap(*c.mu.out.tail); size > maxKeptBuffer {
			t.Fatalf("a buffer has grown to %d bytes", size)
		}
		want = append(want, mustFrame(resp)...)
	}
	go func() {
		c.writeAll()
		c.Close()
	}()
	if got, err := io.ReadAll(far); err != nil || !bytes.Equal(got, want) {
		t.Errorf("%d bytes differ from the %d that were queued: %v", len(got), len(want), err)
	}
}
