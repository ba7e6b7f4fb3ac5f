package broker

import (
	"net"
	"sync"
	"testing"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"

	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vnet/memnet"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// confirms has, for each protocol, a send to T that reports whether it was confirmed.
var confirms = map[string]func(t *testing.T, from *memnet.Host, addr, text string) bool{
	"remoting": func(t *testing.T, from *memnet.Host, addr, text string) bool {
		p := NewPeer(t, "", func() (net.Conn, error) { return from.Dial(t.Context(), "tcp", addr) }, nil)
		defer p.Close()
		return p.Call(remoting.ReqSendMessageV2, SendHeader("T", 0), []byte(text)).Code == remoting.CodeSuccess
	},
	"gRPC": func(t *testing.T, from *memnet.Host, addr, text string) bool {
		ctx, service := dialGRPC(t, from, addr, false)
		resp, _ := service.SendMessage(ctx, &pb.SendMessageRequest{Messages: []*pb.Message{
			{Topic: &pb.Resource{Name: "T"}, SystemProperties: &pb.SystemProperties{MessageId: text}, Body: []byte(text)},
		}})
		return resp.GetStatus().GetCode() == pb.Code_OK
	},
}

func TestFormerHomeConfirmsOnlyItsOwnClients(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	for name, send := range confirms {
		t.Run(name, func(t *testing.T) {
			withSites(t, func(t *testing.T, s *twoSites) {
				east, west := s.startPairs("grpcServerPort=0")
				former := east[0].b.Addr()
				healLink, healThird := s.cut("east", "west"), s.cut("east", "third")
				for range 20 {
					east[0].sendLocally("busy")
					time.Sleep(time.Second)
				}
				west[0].must(s.promote("west"))
				master := masterOf(west)
				time.Sleep(5 * time.Second)
				if !send(t, s.net.Host("10.1.0.2"), former, "own") {
					t.Error("the east refuses a new client of its own")
				}
				healLink()
				healThird()
				newcomer := s.net.Host("10.2.0.2")
				master.until("a confirmed send", func() bool { return send(t, newcomer, former, "two") })
				master.awaitBodies("one", "two")
			})
		})
	}
}

func TestLostSiteKeepsItsLogUntilItHasSetItAside(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	withSharingSites(t, "", func(t *testing.T, s *sharingSites) {
		s.east.leaveToArchive(s.west)
		healLink := s.cut("east", "west")
		s.east.fill(3)
		healThird := s.promoteWest()
		first, end := s.east.b.store.Range()
		wantWholeLog := func(when string) {
			_, err := s.east.b.store.Clean(t.Context(), store.CleanOptions{AnyHour: true})
			if now, _ := s.east.b.store.Range(); now != first || err != nil {
				t.Fatalf("%s, its log begins at %d and not at %d: %v", when, now, first, err)
			}
		}
		wantWholeLog("while the east is cut off")
		s.east.stop()
		s.east = s.startAt("east")
		wantWholeLog("after a restart")
		healLink()
		healThird()
		s.west.fill(6)
		time.Sleep(30 * time.Second)
		s.east.expireTo(int64(end))
	})
}

func TestSilentNameServerOfTheStandbyDelaysNoOtherChange(t *testing.T) {
	withSites(t, func(t *testing.T, s *twoSites) {
		east, _ := s.startPairs("")
		s.cut("east", "west")
		var creation sync.WaitGroup
		defer creation.Wait()
		creation.Go(func() { east[0].CreateTopic("New", 1) })
		time.Sleep(siteRoundTrip)
		began := time.Now()
		east[0].UpdateGroup("G", func(*remoting.GroupConfig) {})
		if took := time.Since(began); took > siteRoundTrip {
			t.Errorf("the change of a group takes %v", took)
		}
	})
}
