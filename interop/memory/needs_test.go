//go:build interop && linux

package memory

import (
	"fmt"
	"testing"
	"time"

	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// live returns the heap and the stacks of s after its garbage and pools were collected.
func (s *server) live() float64 {
	must(s.get("/debug/pprof/heap?gc=1"))
	profile := must(s.get("/debug/pprof/heap?gc=1&debug=1"))
	return figure(profile, "# HeapAlloc =") + figure(profile, "# Stack =")
}

// TestNeeds prints the table of the manual. It fails where a need has about doubled.
func TestNeeds(t *testing.T) {
	small := message.Message{Topic: "T", Body: []byte("m")}
	connect := func(use func(*testing.T, *client) error) func(*testing.T, *server, int) {
		return func(t *testing.T, s *server, n int) {
			inParallel(n, func(int) {
				if err := use(t, newClient(t, s, nil)); err != nil {
					t.Error(err)
				}
			})
		}
	}
	sendMany := func(m message.Message) func(*testing.T, *server, int) {
		return func(t *testing.T, s *server, n int) {
			c := newClient(t, s, nil)
			inParallel(n, func(int) { c.mustSend(t, m) })
		}
	}
	for _, row := range []struct {
		name         string
		n, most      int
		before, make func(t *testing.T, s *server, n int)
	}{
		{name: "remoting connection", n: 2000, most: 24_000, make: connect(func(t *testing.T, c *client) error { return c.send(t.Context(), small) })},
		{name: "gRPC connection", n: 1000, most: 110_000, make: connect(func(t *testing.T, c *client) error { return c.sendGRPC(t.Context(), small) })},
		{name: "queue", n: 10_000, most: 1300, make: func(t *testing.T, s *server, n int) { fillTopics(t, s, 10, int32(n/10)) }},
		{name: "topic of one queue", n: 10_000, most: 4500, make: func(t *testing.T, s *server, n int) { fillTopics(t, s, n, 1) }},
		{name: "message that is popped alone", n: 20_000, most: 700, before: sendMany(small), make: func(t *testing.T, s *server, n int) {
			c := newClient(t, s, nil)
			inParallel(n, func(int) {
				if _, err := c.invoke(t.Context(), pollTimeout, remoting.ReqPopMessage, &remoting.PopMessageRequest{
					ConsumerGroup: "G", Topic: "T", QueueID: -1, MaxMsgNums: 1, InvisibleTime: time.Hour.Milliseconds(), PollTime: pollTime.Milliseconds(),
				}, nil); err != nil {
					t.Error(err)
				}
			})
		}},
		// With fewer, the buffer for one second of the timer log would decide, which grows with the machine's speed.
		{name: "timer", n: 500_000, most: 30, make: func(t *testing.T, s *server, n int) {
			c := newClient(t, s, nil)
			inParallel(n, func(i int) {
				m := small
				m.Properties = message.NewProperties(message.PropTimerDelaySec, fmt.Sprint(3600+i%3600))
				c.mustSend(t, m)
			})
		}},
	} {
		t.Run(row.name, func(t *testing.T) {
			s := serve(t, 0)
			c := newClient(t, s, nil)
			c.createTopics(t, 1, "T")
			c.mustSend(t, small)
			if row.before != nil {
				row.before(t, s, row.n)
			}
			idle := s.live()
			row.make(t, s, row.n)
			each := int(s.live()-idle) / row.n
			t.Logf("RESULT %d bytes each of %d, above %.0f MiB", each, row.n, idle/mib)
			if each > row.most {
				t.Errorf("more than %d bytes", row.most)
			}
		})
	}
}
