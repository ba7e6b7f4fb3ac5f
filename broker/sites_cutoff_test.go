package broker

import (
	"net"
	"testing"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"

	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/vnet/memnet"
	"github.com/gantrymq/gantry/remoting"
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
