package doctor

import (
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/broker"
	"github.com/gantrymq/gantry/remoting"
)

func TestClockThatWasAheadIsNamedUntilItIsCorrected(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		var wrongBy atomic.Int64
		b := r.startBroker("broker-b", func(o *broker.Options) {
			o.Now = func() int64 { return time.Now().Add(time.Duration(wrongBy.Load())).UnixMilli() }
		})
		r.topic(b, "B", 1, 1)
		wrongBy.Store(int64(30 * 24 * time.Hour))
		r.check(r.Do(r.Context(), b.Addr(), remoting.ReqSendMessage, &remoting.SendMessageRequest{ProducerGroup: "senders", Topic: "B"}, []byte("x")))
		r.expect(r.examine(nil), WrongClock, "It is ahead by 30 d")

		wrongBy.Store(int64(-time.Hour))
		if _, err := r.CorrectStoreTimes(r.Context(), b.Addr(), time.Now()); err == nil || !strings.Contains(err.Error(), "correct the wrong one") {
			t.Errorf("a correction to a clock that is behind: %v", err)
		}
		wrongBy.Store(0)
		r.expect(r.examine(nil), WrongClock, "For the next 30 d", "correctStoreTimes -b "+b.Addr())
		if ahead := must(r.CorrectStoreTimes(r.Context(), b.Addr(), time.Now()))(r); ahead.Round(time.Hour) != 30*24*time.Hour {
			t.Errorf("the times were ahead by %v", ahead)
		}
		r.expectHealthy(r.examine(nil))
	})
}
