package remotingapi_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/broker"
	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/messaging/ops"
	"github.com/gantrymq/gantry/remoting"
)

// TestHold: the time to wait comes from the request, and each late outcome gets its response.
func TestHold(t *testing.T) {
	tag := func(h *remoting.PullMessageRequest) { h.Subscription = "x" }
	for _, c := range []struct {
		name     string
		header   func(*remoting.PullMessageRequest)
		meantime func(r *rig)
		after    time.Duration
		code     int32
		next     int64
		bodies   string
	}{
		{name: "nothing comes", after: 15 * time.Second, code: remoting.CodePullNotFound},
		{name: "nothing comes, long wish", header: func(h *remoting.PullMessageRequest) { h.SuspendTimeoutMillis = 1 << 62 },
			after: ops.MaxHold, code: remoting.CodePullNotFound},
		{name: "no time to wait", header: func(h *remoting.PullMessageRequest) { h.SuspendTimeoutMillis = 0 }, code: remoting.CodePullNotFound},
		{name: "negative time", header: func(h *remoting.PullMessageRequest) { h.SuspendTimeoutMillis = -1 << 63 }, code: remoting.CodePullNotFound},
		{name: "a message", meantime: func(r *rig) { r.Send("T", 0, "m") }, next: 1, bodies: "m"},
		{name: "another tag", header: tag, meantime: func(r *rig) { r.Send("T", 0, "m", "TAGS", "y") },
			after: 15 * time.Second, code: remoting.CodePullRetryImmediately, next: 1},
		{name: "reset of the offset", meantime: func(r *rig) {
			r.OK(remoting.ReqInvokeBrokerToResetOffset, &remoting.ResetOffsetRequest{Topic: "T", Group: "CG", Timestamp: -1, IsForce: true, QueueID: -1, Offset: -1}, nil)
		}, code: remoting.CodePullOffsetMoved},
		{name: "short polling", header: func(*remoting.PullMessageRequest) {}, meantime: func(*rig) {}, after: time.Second, code: remoting.CodePullNotFound},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := startRig(t, func(o *broker.Options) { o.Config.LongPolling = c.name != "short polling" })
				r.CreateTopic("T", 2)
				h := HoldHeader("T", 0, 0)
				if c.header != nil {
					c.header(h)
				}
				start := time.Now()
				done := r.Later(remoting.ReqPullMessage, h)
				synctest.Wait()
				if c.meantime != nil {
					c.meantime(r)
				}
				resp := Await(t, done)
				if took := time.Since(start); took != c.after {
					t.Errorf("answered after %v, want %v", took, c.after)
				}
				var bodies []string
				for _, m := range Records(t, resp.Body) {
					bodies = append(bodies, string(m.Body))
				}
				got := Decode(t, resp, new(remoting.PullMessageResponse))
				if resp.Code != c.code || got.NextBeginOffset != c.next || strings.Join(bodies, " ") != c.bodies {
					t.Errorf("answer %v, next %d, bodies %q; want %s, %d, %q", resp, got.NextBeginOffset, bodies, remoting.ResponseName(c.code), c.next, c.bodies)
				}
				if n := r.b.Ops.HeldPulls(); n != 0 {
					t.Errorf("%d are held afterwards", n)
				}
			})
		})
	}
}

// TestHoldEnds: held pulls end with their connection, without an answer and
// without a trace, and with the broker.
func TestHoldEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t)
		r.CreateTopic("T", 1)
		p := r.newPeer("c")
		var done []<-chan *remoting.Command
		for range 10 {
			done = append(done, p.Later(remoting.ReqPullMessage, HoldHeader("T", 0, 0)))
		}
		mine := r.Later(remoting.ReqPullMessage, HoldHeader("T", 0, 0))
		synctest.Wait()
		if n := r.b.Ops.HeldPulls(); n != 11 {
			t.Fatalf("%d are held, want 11", n)
		}
		p.Close()
		synctest.Wait()
		for _, d := range done {
			if resp := Await(t, d); resp != nil {
				t.Errorf("answer on a closed connection: %v", resp)
			}
		}
		if n := r.b.Ops.HeldPulls(); n != 1 {
			t.Errorf("%d are held, want 1", n)
		}
		if s := r.b.server.Stats(); s.Held != 1 {
			t.Errorf("the server holds %d requests, want 1", s.Held)
		}

		start := time.Now()
		r.b.stop()
		if resp := Await(t, mine); resp == nil || resp.Code != remoting.CodePullNotFound {
			t.Errorf("at the shutdown: %v", resp)
		}
		if took := time.Since(start); took > 3*time.Second {
			t.Errorf("the shutdown took %v", took)
		}
	})
}

// TestHoldBound: beyond the bound a pull is answered SYSTEM_BUSY, and others of
// the connection continue.
func TestHoldBound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t, func(o *broker.Options) { o.Limits.MaxHeldTotal = 5 })
		r.CreateTopic("T", 1)
		var done []<-chan *remoting.Command
		for range 5 {
			done = append(done, r.Later(remoting.ReqPullMessage, HoldHeader("T", 0, 0)))
			synctest.Wait()
		}
		r.Refused(remoting.CodeSystemBusy, remoting.ReqPullMessage, HoldHeader("T", 0, 0), nil)
		// The held pulls are answered in time, and then there is room.
		for i, d := range done {
			if resp := Await(t, d); resp.Code != remoting.CodePullNotFound {
				t.Errorf("held pull %d: %v", i, resp)
			}
		}
		r.CreateTopic(fmt.Sprint("U", 1), 1)
	})
}
