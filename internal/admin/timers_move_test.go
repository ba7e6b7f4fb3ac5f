package admin_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/admin/admintest"
	"github.com/gantrymq/gantry/message"
)

func TestTimerThatIsMovedBackIsDelivered(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := admintest.Start(t)
		delivered := func() (n message.QueueOffset) {
			for _, q := range append(c.A.Store().TopicQueues("T"), c.B.Store().TopicQueues("T")...) {
				n += q.MaxOffset
			}
			return n
		}
		c.PutDelayed(c.B, "timer", message.PropTimerDelaySec, "180")
		before := delivered()
		for i, from := range []string{"broker-b", "broker-a", "broker-b", "broker-a"} {
			if ended, err := c.MoveTimers(t.Context(), "T", from); err != nil || ended.Count != 1 {
				t.Errorf("move %d, from %s: %+v, %v", i, from, ended, err)
			}
			time.Sleep(2 * time.Second)
		}
		time.Sleep(3 * time.Minute)
		if n := delivered() - before; n != 1 {
			t.Errorf("the timer was delivered %d times", n)
		}
	})
}
