package doctor

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/api/proxy"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
)

// behindProxy starts a proxy without credentials, and returns a client of it in group G. control may be nil.
func (r *rig) behindProxy(control *access.Control) *grpcMember {
	o := proxy.ServerOptions{Listen: "127.0.0.1:0"}
	o.Cluster.NameServers, o.Cluster.Client.Network, o.GRPC.Access = []string{r.names}, r.network, control
	p := must(proxy.Start(o))(r)
	r.Cleanup(func() { p.Shutdown(context.Background()) })
	return r.dialGRPCAt(p.Addr.String(), "host@1@0@a", "G", "*")
}

func TestAProxyMayLackANewUser(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t).live()
		control := must(access.Open(accessConfig(r), access.Env{Cluster: "DefaultCluster", FS: memfs.New(), Dir: "/proxy"}))(r)
		r.check(control.Prepare())
		m := r.behindProxy(control)
		refuse := func() Report {
			must(m.service.Heartbeat(m.ctx, &pb.HeartbeatRequest{Group: m.group, ClientType: pb.ClientType_PUSH_CONSUMER}))(r)
			time.Sleep(5 * time.Second)
			return r.examineLive()
		}
		for range minRefused - 1 {
			r.expectNote(refuse(), ConsumerDenied, "A proxy says")
		}
		r.expect(refuse(), ConsumerDenied, critical, "A proxy says", "Give the application")
	})
}

func TestAProxyWithoutCredentialsIsNamed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t).live()
		r.topic(r.guarded(), "U", 1, 1)
		m := r.behindProxy(nil)
		for range minRefused {
			must(m.service.SendMessage(m.ctx, &pb.SendMessageRequest{Messages: []*pb.Message{{
				Topic: &pb.Resource{Name: "U"}, Body: []byte("x"), SystemProperties: &pb.SystemProperties{MessageId: "01", MessageType: pb.MessageType_NORMAL},
			}}}))(r)
		}
		r.expect(r.examineLive(), SendsRefused, critical, "The proxy or forwarding broker at", "innerClientAuthenticationCredentials", "not: Give the application")
	})
}
