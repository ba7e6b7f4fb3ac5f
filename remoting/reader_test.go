package remoting

import (
	"bytes"
	"context"
	"io"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
)

// The read buffer grows, moves and shrinks under bodies that the answers share.
func TestInlineBodiesInTheReadBuffer(t *testing.T) {
	var sizes []int
	for range 3 {
		sizes = append(sizes, slices.Repeat([]int{copiedBody + 1, 36 << 10, 1, minReadBuffer}, 20)...)
		sizes = append(sizes, maxReadBuffer, maxReadBuffer+1)
	}
	body := func(i int) string { return strings.Repeat(string(rune('a'+i%26)), sizes[i]) }
	var largestLent, buffer atomic.Int64
	m := NewMux()
	m.Handle(func(_ context.Context, c *Conn, req *Command) (*Command, error) {
		if req.in.lent {
			largestLent.Store(max(largestLent.Load(), int64(len(req.Body))))
		}
		buffer.Store(int64(len(c.in.buf)))
		return &Command{Body: req.Body}, nil
	}, codeEcho)
	s, err := NewServer(ServerOptions{Options: Options{Mux: m, Inline: func(*Command) bool { return true }}})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	ours, theirs := net.Pipe()
	s.ServeConn(ours)
	exchange := func(from, to int) {
		var requests, want []byte
		for i := from; i < to; i++ {
			requests = append(requests, request(codeEcho, int32(i), body(i))...)
			resp := NewResponse(CodeSuccess, "")
			resp.Opaque, resp.Body = int32(i), []byte(body(i))
			want = append(want, mustFrame(resp)...)
		}
		go theirs.Write(requests)
		got := make([]byte, len(want))
		if _, err := io.ReadFull(theirs, got); err != nil || !bytes.Equal(got, want) {
			t.Fatalf("answers %d to %d differ from their requests: %v", from, to, err)
		}
	}
	exchange(0, len(sizes))
	for range 600 {
		exchange(2, 3)
	}
	if largestLent.Load() != maxReadBuffer || buffer.Load() != minReadBuffer {
		t.Errorf("bodies of up to %d bytes were not copied; the buffer ends with %d", largestLent.Load(), buffer.Load())
	}
}

// An inline handler passes each body on to a peer that reads only after the last one.
func TestInlineBodiesArePassedOnIntact(t *testing.T) {
	const n = 20
	body := func(i int32) string { return strings.Repeat(string('a'+i), 2*copiedBody) }
	for name, pass := range map[string]func(to *Conn, held *Command, body []byte) error{
		"InvokeOneway": func(to *Conn, _ *Command, body []byte) error { return to.InvokeOneway(&Command{Body: body}) },
		"Reply":        func(to *Conn, held *Command, body []byte) error { return to.Reply(held, &Command{Body: body}) },
	} {
		t.Run(name, func(t *testing.T) {
			held := make(chan func([]byte) error, n)
			m := NewMux()
			m.Handle(func(_ context.Context, c *Conn, req *Command) (*Command, error) {
				held <- func(body []byte) error { return pass(c, req, body) }
				return Later, nil
			}, codeHold)
			m.Handle(func(_ context.Context, _ *Conn, req *Command) (*Command, error) {
				return new(Command), (<-held)(req.Body)
			}, codeEcho)
			s, err := NewServer(ServerOptions{Options: Options{Mux: m, Inline: func(req *Command) bool { return req.Code == codeEcho }}})
			if err != nil {
				t.Fatal(err)
			}
			defer s.Close()
			connect := func() *rawPeer {
				ours, theirs := net.Pipe()
				s.ServeConn(ours)
				return &rawPeer{t: t, nc: theirs}
			}
			sender, receiver := connect(), connect()
			for i := range int32(n) {
				receiver.send(request(codeHold, i, ""))
				sender.send(request(codeEcho, i, body(i)))
				sender.read()
			}
			for i := range int32(n) {
				if got := receiver.read(); string(got.Body) != body(i) {
					t.Fatalf("body %d begins with %.4q, want %.4q", i, got.Body, body(i))
				}
			}
		})
	}
}
