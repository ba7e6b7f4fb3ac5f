package remoting

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/vnet/memnet"
)

// A reply from another goroutine may still use a request when its inline handler has returned.
func TestDeferredInlineRequestIsNotReused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		observing, proceed, opaque := make(chan struct{}), make(chan struct{}), make(chan int32, 1)
		m := NewMux()
		m.Handle(func(_ context.Context, c *Conn, req *Command) (*Command, error) {
			if req.Opaque == 2 {
				close(proceed)
				return nil, nil
			}
			go c.Reply(req, nil)
			<-observing
			return Later, nil
		}, codeEcho)
		s, err := NewServer(ServerOptions{Options: Options{
			Mux: m, Inline: func(*Command) bool { return true },
			Observe: func(_ *Conn, req *Command, _ int32, _ time.Duration) {
				if req.Opaque == 1 {
					close(observing)
					<-proceed
					opaque <- req.Opaque
				}
			},
		}})
		if err != nil {
			t.Fatal(err)
		}
		dialRaw(t, serve(t, memnet.New().Host(), s)).send(request(codeEcho, 1, ""), request(codeEcho, 2, ""))
		if got := receive(t, opaque, "observation"); got != 1 {
			t.Errorf("request 1 has become %d", got)
		}
	})
}
