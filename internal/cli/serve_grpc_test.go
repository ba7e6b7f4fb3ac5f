package cli

import (
	"strings"
	"testing"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"

	"github.com/gantrymq/gantry/internal/testkit/tier"
)

func TestGRPCTopicOnFirstUse(t *testing.T) {
	tier.Full(t, "it starts several servers")
	for _, c := range []struct{ broker, proxy, cause string }{
		{"autoCreateTopicEnable=true", `"autoCreateTopicEnable": true`, ""},
		{"grpcAutoCreateTopicEnable=false", `"grpcAutoCreateTopicEnable": true`, "grpcAutoCreateTopicEnable is false"},
		{"autoCreateTopicEnable=false", `"grpcAutoCreateTopicEnable": true`, "autoCreateTopicEnable"},
		{"autoCreateTopicEnable=true", `"grpcAutoCreateTopicEnable": false`, "grpcAutoCreateTopicEnable is false"},
	} {
		t.Run(c.broker+" "+c.proxy, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				server := newBench(t).serve("--set", c.broker)
				for topic, r := range map[string]*running{"Direct": server, "Proxied": server.startProxy(t.TempDir(), c.proxy)} {
					want := pb.Code_TOPIC_NOT_FOUND
					if c.cause == "" || r == server && strings.HasSuffix(c.broker, "true") {
						want = pb.Code_OK
					}
					if got := r.b.sendByGRPC(r.at.GRPC, "", topic); got != want {
						t.Errorf("%s: %v, want %v", topic, got, want)
					}
					if log := r.stderr.String(); want != pb.Code_OK && !strings.Contains(log, c.cause) {
						t.Errorf("%s: no %q in\n%s", topic, c.cause, log)
					}
				}
			})
		})
	}
}

// Creating a topic needs the right to send to it, also where a proxy signs with more rights.
func TestGRPCTopicNeedsPub(t *testing.T) {
	tier.Full(t, "it starts several servers")
	inBubble(t, func(t *testing.T) {
		s := newBench(t).serve("--config", writeFile(t, "broker.conf", usersConf))
		for _, command := range []string{
			"admin createUser -c DefaultCluster -u ann -p ann-hush", "admin createAcl -c DefaultCluster -s User:ann -r Topic:New* -a Pub -d Allow",
			"admin createUser -c DefaultCluster -u bob -p bob-hush", "admin createAcl -c DefaultCluster -s User:bob -r Topic:New* -a Sub -d Allow",
		} {
			s.must(exitOK, signedBy("root", command)...)
		}
		proxy := s.startProxy(t.TempDir(), `"rocketMQClusterName": "DefaultCluster", `+usersOfBrokers)
		for topic, r := range map[string]*running{"NewDirect": s, "NewProxied": proxy} {
			for _, step := range []struct {
				user string
				want pb.Code
			}{{"", pb.Code_UNAUTHORIZED}, {"bob", pb.Code_TOPIC_NOT_FOUND}, {"ann", pb.Code_OK}, {"bob", pb.Code_OK}} {
				conn := s.b.dialGRPC(r.at.GRPC, nil)
				resp, err := pb.NewMessagingServiceClient(conn).QueryRoute(signedCall(t, step.user), &pb.QueryRouteRequest{Topic: &pb.Resource{Name: topic}})
				conn.Close()
				if resp.GetStatus().GetCode() != step.want {
					t.Errorf("%s, %+v: %v, %v", topic, step, resp.GetStatus(), err)
				}
			}
			r.awaitLog("no_credentials", "this user may not send to it")
		}
	})
}
