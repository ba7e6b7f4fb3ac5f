package remoting

import (
	"bytes"
	"context"
	"net"
	"sync"
	"testing"
	"time"
)

// The large bodies do not fit into the socket at once, so Flush has to leave their rest to another goroutine.
func TestFlushWritesQueuedReplies(t *testing.T) {
	type deferred struct {
		conn *Conn
		req  *Command
	}
	sizes := []int{0, 100, 3 << 20, 7, copiedBody + 1, 2 << 20}
	requests := make(chan deferred, len(sizes))
	mux := NewMux()
	mux.Handle(func(_ context.Context, c *Conn, req *Command) (*Command, error) {
		requests <- deferred{c, req}
		return Later, nil
	}, ReqPullMessage)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server, err := NewServer(ServerOptions{Options: Options{Mux: mux}})
	if err != nil {
		t.Fatal(err)
	}
	go server.Serve(l)
	defer server.Shutdown(context.Background())
	client := NewClient(ClientOptions{Timeout: time.Minute})
	defer client.Close()

	bodyOf := func(i byte) []byte { return bytes.Repeat([]byte{i}, sizes[i]) }
	var calls sync.WaitGroup
	defer calls.Wait()
	for i := range byte(len(sizes)) {
		calls.Go(func() {
			req := NewRequest(ReqPullMessage, nil)
			req.Body = []byte{i}
			if resp, err := client.Invoke(t.Context(), l.Addr().String(), req); err != nil || !bytes.Equal(resp.Body, bodyOf(i)) {
				t.Errorf("request %d has not got its body: %v", i, err)
			}
		})
	}
	for n := range sizes {
		d := <-requests
		resp := NewResponse(CodeSuccess, "")
		resp.Body = bodyOf(d.req.Body[0])
		if err := d.conn.QueueReply(d.req, resp); err != nil {
			t.Error(err)
		}
		if n%2 == 1 {
			d.conn.Flush()
		}
	}
}
