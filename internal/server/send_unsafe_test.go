package server

import (
	"context"
	"strings"
	"testing"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"

	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/remoting"
)

// Java's broker responds with codes that clients take for a success.
func TestRelayFailsAnUnsafeSendOfAnotherBroker(t *testing.T) {
	for _, code := range []int32{remoting.CodeFlushDiskTimeout, remoting.CodeSlaveNotAvailable, remoting.CodeFlushSlaveTimeout} {
		withSite(t, func(s *site) {
			s.startProxy()
			mux := remoting.NewMux()
			mux.Handle(func(_ context.Context, _ *remoting.Conn, req *remoting.Command) (*remoting.Command, error) {
				if req.Code == remoting.ReqGetBrokerConfig {
					return remoting.NewResponse(remoting.CodeSuccess, ""), nil
				}
				return remoting.NewResponse(code, ""), nil
			}, remoting.ReqGetBrokerConfig, remoting.ReqSendMessage, remoting.ReqEndTransaction)
			s.startStandIn("10.0.0.3", "a", remoting.ServerOptions{Options: remoting.Options{Mux: mux}})
			conn := s.connect(nil)
			resp, err := conn.Invoke(s.t.Context(), requestTo("a", remoting.ReqSendMessage, &remoting.SendMessageRequest{Topic: "T"}))
			if s.must(err); resp.Code != remoting.CodeServiceNotAvailable || !strings.HasPrefix(resp.Remark, remoting.ResponseName(code)) {
				t.Errorf("after %d a send gets %v", code, resp)
			}
			resp, err = conn.Invoke(s.t.Context(), requestTo("a", remoting.ReqEndTransaction, &remoting.EndTransactionRequest{CommitOrRollback: remoting.TransactionCommit}))
			if s.must(err); resp.Code != code {
				t.Errorf("after %d a commit gets %v", code, resp)
			}
		})
	}
}

// A proxy that took such a failure for the loss of its master would repeat the send until its deadline.
func TestUnsafeSendFailsWithItsCauseAtEachEdge(t *testing.T) {
	for name, c := range map[string]struct {
		settings []string
		syncTime time.Duration
		code     pb.Code
		status   int
		stored   int64
	}{
		"no slave":  {[]string{"brokerRole=SYNC_MASTER", "inSyncReplicas=2"}, 0, pb.Code_HA_NOT_AVAILABLE, 503, 0},
		"slow disk": {[]string{"flushDiskType=SYNC_FLUSH", "syncFlushTimeout=100"}, time.Second, pb.Code_MASTER_PERSISTENCE_TIMEOUT, 504, 2},
	} {
		for _, edge := range []string{"broker", "proxy"} {
			t.Run(name+" at the "+edge, func(t *testing.T) {
				withWebSite(t, func(s *webSite) {
					var disk *faultfs.FS
					s.serve("a", func(o *Options) {
						disk = faultfs.New(o.Broker.FS)
						o.Broker.FS = disk
					}, c.settings...)
					s.topicT("", "a")
					s.endpoint = brokerIPs["a"] + ":8081"
					if edge == "proxy" {
						s.serveProxy()
						s.endpoint = relayIP + ":8081"
					}
					defer disk.Inject(faultfs.Rule{
						Ops:   faultfs.OpSync | faultfs.OpMapFlush,
						Match: func(call faultfs.Call) bool { return strings.Contains(call.Name, "commitlog/") },
						Hook:  func(faultfs.Call) { time.Sleep(c.syncTime) },
					}).Remove()
					s.post(c.status, "T/messages", "m")
					a := s.app("producer")
					m := &pb.Message{Topic: named("T"), Body: []byte("m"), SystemProperties: &pb.SystemProperties{MessageId: "id"}}
					resp, err := a.SendMessage(a.ctx, &pb.SendMessageRequest{Messages: []*pb.Message{m}})
					if s.must(err); resp.Status.Code != c.code {
						s.t.Errorf("gRPC: %v", resp)
					}
					time.Sleep(time.Minute)
					if end, err := s.operator.MaxOffset(s.ctx, queueAt("a")); err != nil || int64(end) != c.stored {
						s.t.Errorf("the queue has %d messages, %v", end, err)
					}
				})
			})
		}
	}
}
