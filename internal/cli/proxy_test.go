package cli

import (
	"context"
	"crypto/hmac"
	"crypto/sha1"
	"crypto/tls"
	"encoding/hex"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"github.com/spf13/cobra"

	"github.com/gantrymq/gantry/internal/base/certs/certstest"
	"github.com/gantrymq/gantry/internal/settings"
)

// dialGRPC returns a connection that the caller closes. A nil config means no TLS.
func (b *bench) dialGRPC(addr string, config *tls.Config) *grpc.ClientConn {
	transport := insecure.NewCredentials()
	if config != nil {
		transport = credentials.NewTLS(config)
	}
	dial := func(ctx context.Context, addr string) (net.Conn, error) { return b.network.Dial(ctx, "tcp", addr) }
	conn, err := grpc.NewClient("passthrough:///"+addr, grpc.WithContextDialer(dial), grpc.WithTransportCredentials(transport))
	if err != nil {
		b.t.Fatal(err)
	}
	return conn
}

// signedCall returns the context of a gRPC call of a user, or without one for "".
func signedCall(t testing.TB, user string) context.Context {
	date := time.Now().UTC().Format("20060102T150405Z")
	ctx := metadata.AppendToOutgoingContext(t.Context(), "x-mq-client-id", "test", "x-mq-date-time", date)
	if user != "" {
		mac := hmac.New(sha1.New, []byte(user+"-hush"))
		mac.Write([]byte(date))
		ctx = metadata.AppendToOutgoingContext(ctx, "authorization", "MQv2-HMAC-SHA1 Credential="+user+", SignedHeaders=x-mq-date-time, Signature="+hex.EncodeToString(mac.Sum(nil)))
	}
	return ctx
}

// sendByGRPC sends an ordinary message by a signedCall, and returns the status.
func (b *bench) sendByGRPC(addr, user, topic string) pb.Code {
	b.t.Helper()
	return b.statusOfSend(addr, user, topic).GetCode()
}

func (b *bench) statusOfSend(addr, user, topic string) *pb.Status {
	b.t.Helper()
	conn := b.dialGRPC(addr, nil)
	defer conn.Close()
	resp, err := pb.NewMessagingServiceClient(conn).SendMessage(signedCall(b.t, user), &pb.SendMessageRequest{Messages: []*pb.Message{{
		Topic: &pb.Resource{Name: topic}, Body: []byte("x"), SystemProperties: &pb.SystemProperties{MessageId: "1"},
	}}})
	if err != nil {
		b.t.Fatal(err)
	}
	return resp.Status
}

// startProxy runs a proxy for a server with a file rmq-proxy.json in dir.
func (r *running) startProxy(dir, members string) *running {
	r.b.t.Helper()
	file := filepath.Join(dir, "rmq-proxy.json")
	if err := os.WriteFile(file, []byte(`{"namesrvAddr": "`+r.at.NameServer+`", `+members+"}"), 0o600); err != nil {
		r.b.t.Fatal(err)
	}
	return r.b.server("proxy", "--config", file, "--listen", "127.0.0.1:0", "--data", dir)
}

// usersOfBrokers are the members of a file with which a proxy copies the users of the brokers.
const usersOfBrokers = `
	"authenticationEnabled": true, "authenticationMetadataProvider": "org.apache.rocketmq.proxy.auth.ProxyAuthenticationMetadataProvider",
	"authorizationEnabled": true, "authorizationMetadataProvider": "org.apache.rocketmq.proxy.auth.ProxyAuthorizationMetadataProvider",
	"innerClientAuthenticationCredentials": "{\"accessKey\":\"root\", \"secretKey\":\"root-hush\"}"`

// With {"authenticationEnabled": true} the proxy stored a message without credentials.
func TestProxyHasTheUsersOfTheBrokers(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s := newBench(t).serve("--config", writeFile(t, "broker.conf", usersConf+"brokerClusterName=Shop"))
		for _, command := range []string{
			"send Orders --body x", "send Wages --body x", "admin createUser -c Shop -u ann -p ann-hush", "admin createAcl -c Shop -s User:ann -r Topic:Orders -a Pub -d Allow",
		} {
			s.must(exitOK, signedBy("root", command)...)
		}
		proxy := s.startProxy(t.TempDir(), `"rocketMQClusterName": "Shop", "grpcThreadPoolNums": 8, "enableAclRpcHookForClusterMode": true, `+usersOfBrokers)
		for _, tc := range []struct {
			user, topic string
			want        pb.Code
		}{{"", "Orders", pb.Code_UNAUTHORIZED}, {"bob", "Orders", pb.Code_UNAUTHORIZED}, {"ann", "Wages", pb.Code_FORBIDDEN}, {"ann", "Orders", pb.Code_OK}} {
			if got := s.b.sendByGRPC(proxy.at.GRPC, tc.user, tc.topic); got != tc.want {
				t.Errorf("%+v: %v\n%s", tc, got, proxy.stderr)
			}
		}
	})
}

func TestProxyFileIsHonoured(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		dir := t.TempDir()
		s := newBench(t).serve("--set", "aclEnable=true", "--set", "aclFile="+writeFile(t, "acl.yml", accountsYAML))
		s.must(exitOK, signedBy("manager", "admin updateTopic -c DefaultCluster -t Ordered -a +message.type=FIFO")...)
		t.Setenv("ROCKETMQ_HOME", "")
		rewrite(t, filepath.Join(dir, "tools.yml"), "{accessKey: manager, secretKey: manager-hush}")
		rewrite(t, filepath.Join(dir, "plain_acl.yml"), accountsYAML)
		cert, key := certstest.Write(t)
		members := `"enableACL": true, "enableAclRpcHookForClusterMode": true, "tlsTestModeEnable": false, ` +
			`"tlsCertPath": "` + filepath.ToSlash(cert) + `", "tlsKeyPath": "` + filepath.ToSlash(key) + `", "enableTopicMessageTypeCheck": `
		for check, want := range map[string]pb.Code{"true": pb.Code_MESSAGE_PROPERTY_CONFLICT_WITH_TYPE, "false": pb.Code_OK} {
			proxy := s.startProxy(dir, members+check)
			if got := s.b.sendByGRPC(proxy.at.GRPC, "manager", "Ordered"); got != want {
				t.Errorf("enableTopicMessageTypeCheck=%s: %v, want %v\n%s", check, got, want, proxy.stderr)
			}
			if got := s.b.sendByGRPC(proxy.at.GRPC, "", "Ordered"); got != pb.Code_UNAUTHORIZED || proxy.at.TLS != "optional" {
				t.Errorf("without a user: %v; TLS is %s", got, proxy.at.TLS)
			}
		}
	})
}

func TestProxyFileRefused(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		for text, want := range map[string]string{
			`{"authenticationEnabled": true}`:          "need a user",
			`{"authenticationEnable": true}`:           "did you mean authenticationEnabled?",
			`{"proxyMode": "LOCAL"}`:                   "gantry broker",
			`{"renewMaxTimeMillis": 32768}`:            "renewMaxTimeMillis=32768",
			`{"enableAclRpcHookForClusterMode": true}`: "tools.yml",
		} {
			got := newBench(t).start("proxy", "--config", writeFile(t, "rmq-proxy.json", text), "--namesrv", "127.0.0.1:1", "--listen", "127.0.0.1:0", "--data", t.TempDir()).wait()
			if got.code != exitUsage || !strings.Contains(got.stderr, want) {
				t.Errorf("%s: exit code %d: %s", text, got.code, got.stderr)
			}
		}
	})
}

func TestProxyTakesTheLimitsOfCalls(t *testing.T) {
	src, err := settings.Read(writeFile(t, "rmq-proxy.json", `{"minInvisibleTimeMillsForRecv": 3000, "maxUserPropertySize": 32768}`))
	if err != nil {
		t.Fatal(err)
	}
	f, o := &serverFlags{cmd: &cobra.Command{Use: "proxy"}, grpcListen: "127.0.0.1:0", namesrv: "127.0.0.1:1"}, new(serverOptions)
	if err := f.proxySettings(o, src); err != nil {
		t.Fatal(err)
	}
	if got := o.Proxy.Gateway.Limits; got.MinInvisible != 3*time.Second || got.PropertiesSize != 32768 || got.Properties != 128 {
		t.Errorf("%+v", got)
	}
}
