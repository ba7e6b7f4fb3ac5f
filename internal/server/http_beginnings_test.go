package server

import (
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/rpc/remark"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/store"
)

// A receive over HTTP is a gRPC receive, so this covers both edges.
func TestReceiveOfANewGroupIsRejectedWithoutTheReplicas(t *testing.T) {
	for _, edge := range []string{"broker", "proxy"} {
		t.Run(edge, func(t *testing.T) {
			withWebSite(t, func(s *webSite) {
				s.serve("a", nil, "brokerRole=SYNC_MASTER", "inSyncReplicas=2")
				s.topicT("", "a")
				if edge == "proxy" {
					s.serveProxy()
				}
				if r := s.post(503, "T/groups/G/receive?wait=5s", ""); !strings.Contains(r.Error, remark.CannotBegin) {
					s.t.Errorf("the error is %q", r.Error)
				}
			})
		})
	}
}

// A receive reads one broker. A further group then consumes at both, and must not take the other one from the first group.
func TestOnlyGroupGetsAnOldTopicAtAllBrokers(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	for _, edge := range []string{"broker", "proxy"} {
		t.Run(edge, func(t *testing.T) {
			withWebSite(t, func(s *webSite) {
				s.serve("a", nil, "fileReservedTime=0")
				s.serve("b", nil, "fileReservedTime=0")
				s.topicT("", "a", "b")
				if edge == "proxy" {
					s.serveProxy()
				}
				for range 4 { // two for each broker, in two files
					s.post(200, "T/messages", strings.Repeat("x", 1200<<10))
				}
				time.Sleep(time.Minute)
				for name, p := range s.brokers {
					_, err := p.Servers().Broker.Store().Clean(s.ctx, store.CleanOptions{AnyHour: true})
					if first, _, _ := p.Servers().Broker.Store().QueueRange("T", 0); err != nil || first != 1 {
						s.t.Fatalf("T begins at %d on %s: %v", first, name, err)
					}
				}
				s.sendJobs(10)
				s.one("max=1&invisible=1h")
				time.Sleep(time.Second)
				if further := len(s.drain("Further", "")); further >= 12 {
					s.t.Errorf("a further group got all %d messages", further)
				}
				s.same(len(s.drain("G", "")), 11)
			})
		})
	}
}
