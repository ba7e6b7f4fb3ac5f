package admintest

import (
	"testing"

	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/remoting"
)

// AnnounceGRPC sends the heartbeat by which a proxy represents its client "app", of version 5.2.0,
// at a broker. The client is a simple consumer of topic in group, and a producer of topic.
func AnnounceGRPC(t testing.TB, c *client.Client, addr, group, topic string) {
	req := remoting.NewRequest(remoting.ReqHeartBeat, nil)
	req.Body = remoting.EncodeBody(&remoting.Heartbeat{
		ClientID: "app", Producers: []remoting.ProducerData{{GroupName: topic}},
		Consumers: []remoting.ConsumerData{{
			GroupName: group, Type: remoting.ConsumeActively, Model: remoting.Clustering, Subscriptions: []remoting.Subscription{{Topic: topic, SubString: "*"}},
		}},
	})
	req.Ext.Set(ownfield.Protocol, "grpc")
	req.Ext.Set(ownfield.ClientKind, remoting.KindSimpleConsumer)
	req.Ext.Set(ownfield.ClientVersion, "5.2.0")
	resp, err := c.Invoke(t.Context(), addr, req)
	must(t, err)
	must(t, resp.Err())
}
