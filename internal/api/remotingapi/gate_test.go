package remotingapi

import (
	"bytes"
	"testing"
	"testing/synctest"

	"github.com/gantrymq/gantry/internal/messaging/ops"
	"github.com/gantrymq/gantry/remoting"
)

// TestLargeBodies: bodies that may take a multiple of their length when decoded
// are decoded a few at a time; small ones do not wait for them.
func TestLargeBodies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := New(Env{Ops: new(ops.Broker)})
		for range maxLarge {
			a.large.Acquire(t.Context().Done())
		}
		// The body is no JSON, so the handler ends as soon as it decodes it.
		heartbeat := func(size int) <-chan error {
			done := make(chan error, 1)
			req := remoting.NewRequest(remoting.ReqHeartBeat, nil)
			req.Body = bytes.Repeat([]byte("?"), size)
			go func() {
				_, err := a.heartBeat(t.Context(), nil, req)
				done <- err
			}()
			synctest.Wait()
			return done
		}
		large, small := heartbeat(LargeBody+1), heartbeat(LargeBody)
		if len(large) != 0 || len(small) != 1 {
			t.Fatalf("%d large and %d small bodies are done, want only the small one", len(large), len(small))
		}
		a.large.Release()
		if err := <-large; err == nil {
			t.Error("the large body was not decoded")
		}
		if n := len(a.large); n != maxLarge-1 {
			t.Errorf("%d places are taken, want %d", n, maxLarge-1)
		}
	})
}
