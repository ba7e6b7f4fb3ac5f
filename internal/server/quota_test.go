package server

import (
	"fmt"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/testkit/tier"
)

// withSmallQuota runs a test at the edge of the broker a, and at that of a proxy. The quota of each server has
// room for about 300 messages in flight, and for 16 receives that wait.
func withSmallQuota(t *testing.T, test func(*webSite)) {
	limit := func(o *Options) {
		o.Memory = base.NewBudget(64 << 20).WithQuota(base.NewQuota(384 << 10))
		for _, use := range []base.Use{base.ForConnections, base.ForTopics} { // these would take all of it
			o.Memory.Quota().Meter(use, fmt.Sprint("credit ", use)).Add(-1 << 30)
		}
	}
	for _, edge := range []string{"broker", "proxy"} {
		t.Run(edge, func(t *testing.T) {
			withWebSite(t, func(s *webSite) {
				s.serve("a", limit)
				if edge == "proxy" {
					s.changeProxy = func(o *Options) {
						takingMessages(o)
						limit(o)
					}
					s.edge, s.url = s.startProxy(), "http://"+relayIP
				}
				s.topicT("", "a")
				test(s)
			})
		})
	}
}

func TestStuckGroupThatFillsTheQuotaStopsNoOther(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	withSmallQuota(t, func(s *webSite) {
		const jobs = 500
		s.call(200, "PUT", "/groups/Working", `{"order":"key"}`)
		s.drain("Working", "")
		s.drain("Stuck", "")
		var sent []string
		for i := range jobs {
			sent = append(sent, fmt.Sprint(i))
			s.post(200, "T/messages?messageGroup=customer", sent[i])
		}
		held := s.takeAll("T", "Stuck")
		if len(held) < 100 || len(held) >= jobs {
			s.t.Fatalf("the stuck group holds %d of %d messages", len(held), jobs)
		}
		s.same(held, sent[:len(held)])
		s.same(s.drain("Working", ""), sent)

		// What was withheld has stayed unread, so it comes when the group works again.
		time.Sleep(time.Minute)
		got := map[string]bool{}
		for _, body := range s.drain("Stuck", "") {
			got[body] = true
		}
		s.same(len(got), jobs)
	})
}

func TestWorkerWithTooManyReceivesIsToldToWait(t *testing.T) {
	withSmallQuota(t, func(s *webSite) {
		const receives = 20
		replies := make(chan webReply, receives)
		for range receives {
			go func() { replies <- s.try("T/groups/Greedy/receive?wait=10s", "") }()
			time.Sleep(100 * time.Millisecond)
			synctest.Wait()
		}
		rejected := len(replies)
		if waiting := receives - rejected; waiting < 3 || waiting > 6 {
			s.t.Fatalf("%d receives wait, want at most three eighths of the 16 that fit", waiting)
		}
		for range rejected {
			r := <-replies
			s.same(fmt.Sprint(r.status, " ", r.header.Get("Retry-After")), fmt.Sprint(http.StatusTooManyRequests, " 1"))
		}
		time.AfterFunc(time.Second, func() { s.try("T/messages", "m") })
		s.same(s.one("wait=5s").Body, "m")
		for range receives - rejected {
			s.same((<-replies).status, http.StatusOK)
		}
	})
}
