package grpcapi

import (
	"context"
	"crypto/hmac"
	"crypto/sha1"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	headers "google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/base/proxied"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

func (c testClient) as(user, secret string) *testClient {
	date := time.Now().Format("20060102T150405Z")
	mac := hmac.New(sha1.New, []byte(secret))
	mac.Write([]byte(date))
	c.ctx = headers.AppendToOutgoingContext(c.ctx, "x-mq-date-time", date,
		"authorization", fmt.Sprintf("MQv2-HMAC-SHA1 Credential=%s, SignedHeaders=x-mq-date-time, Signature=%X", user, mac.Sum(nil)))
	return &c
}

const accounts = `accounts:
- accessKey: producer
  secretKey: password
  topicPerms: [T=PUB]
  groupPerms: [G=SUB]
- accessKey: consumer
  secretKey: password
  topicPerms: [T=SUB]
  groupPerms: [G=SUB]
`

// useAccounts turns access control on from the next restart, and returns its file.
func (r *rig) useAccounts(text string) string {
	file := filepath.Join(r.t.TempDir(), "plain_acl.yml")
	must(0, os.WriteFile(file, []byte(text), 0o600))
	r.opts.Access = must(access.Open(access.Config{ACL: true, Home: filepath.Dir(file), ACLFile: file}, access.Env{Log: slog.New(slog.DiscardHandler)}))
	return file
}

func TestEveryCallIsChecked(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig, _ *testClient) {
		file := r.useAccounts(accounts)
		c := r.restart()
		producer, consumer := c.as("producer", "password"), c.as("consumer", "password")
		producer.send("m")
		h := consumer.expect("m/1").handle()
		produce := func(c *testClient) []pb.Code {
			return []pb.Code{c.trySend(c.message("x")).Status.Code, c.end("x", 0), c.recall("x")}
		}
		consume := func(c *testClient) []pb.Code {
			_, answer := c.subscribe(0)
			return []pb.Code{answer.Status.Code, c.assignment().Status.Code, c.receive().code, c.ack(h), c.change(h, 0), c.giveUp(h), c.addLite("a")}
		}
		all := func(want pb.Code, got ...[]pb.Code) {
			t.Helper()
			for i, code := range slices.Concat(got...) {
				equal(t, fmt.Sprint("call ", i), code, want)
			}
		}
		for _, stranger := range []*testClient{c, c.as("consumer", "guessed"), c.as("nobody", "password")} {
			all(pb.Code_UNAUTHORIZED, produce(stranger), consume(stranger), []pb.Code{stranger.beat(), stranger.route().Status.Code})
			stranger.terminate()
		}
		equal(t, "members", r.members("G"), "client")
		light := c.message("x")
		light.UserProperties = map[string]string{message.PropInnerMultiDispatch: "%LMQ%other"}
		all(pb.Code_FORBIDDEN, produce(consumer), consume(producer), consume(consumer.in("O", "T")),
			[]pb.Code{consumer.in("O", "T").beat(), consumer.in("G", "U").route().Status.Code, producer.trySend(light).Status.Code})
		all(pb.Code_OK, []pb.Code{producer.route().Status.Code, consumer.route().Status.Code, consumer.ack(h)})

		stream, settings := consumer.subscribe(0)
		equal(t, "settings", settings.Status.Code, pb.Code_OK)
		must(0, os.WriteFile(file, []byte(strings.ReplaceAll(accounts, "password", "replaced")), 0o600))
		must(0, r.opts.Access.Reload())
		must(0, stream.Send(settings))
		equal(t, "an open stream after a change of the secret", must(stream.Recv()).Status.Code, pb.Code_UNAUTHORIZED)
	})
}

func TestLongNamespaceIsNotRepeated(t *testing.T) {
	withRig(t, func(t *testing.T, _ *rig, c *testClient) {
		for length, want := range map[int]pb.Code{255: pb.Code_OK, 2000: pb.Code_ILLEGAL_TOPIC} {
			topic := &pb.Resource{Name: "T", ResourceNamespace: strings.Repeat("n", length)}
			equal(t, "route", must(c.QueryRoute(c.ctx, &pb.QueryRouteRequest{Topic: topic})).Status.Code, want)
		}
	})
}

// dialAs connects through a load balancer that names addr in a PROXY preamble.
func (r *rig) dialAs(addr string) *testClient {
	return r.dial("client", grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
		conn, err := r.listener.DialContext(ctx)
		if err == nil {
			_, err = fmt.Fprintf(conn, "PROXY TCP4 %s 192.0.2.99 7 8081\r\n", addr)
		}
		return conn, err
	}))
}

// Behind a load balancer, address rules must see the client's address.
func TestAddressRulesSeeTheAddressInThePreamble(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig, _ *testClient) {
		r.useAccounts("globalWhiteRemoteAddresses: [192.0.2.1]\n" + accounts)
		r.opts.Proxy = remoting.ProxyRequired
		c := r.restart()
		_, err := c.Heartbeat(c.ctx, new(pb.HeartbeatRequest))
		equal(t, "without a preamble", status.Code(err), codes.Unavailable)
		equal(t, "from elsewhere", r.dialAs("192.0.2.2").route().Status.Code, pb.Code_UNAUTHORIZED)
		equal(t, "from the white address", r.dialAs("192.0.2.1").route().Status.Code, pb.Code_OK)
	})
}

// A connFrom has the address of a peer.
type connFrom struct {
	net.Conn
	addr string
}

func (c connFrom) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.ParseIP(c.addr), Port: 7} }

func TestAddressRulesSeeTheAddressInAHeader(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig, _ *testClient) {
		r.useAccounts("globalWhiteRemoteAddresses: [192.0.2.1, 10.0.0.1]\n" + accounts)
		r.opts.TrustedProxies = proxied.Networks{netip.MustParsePrefix("10.0.0.0/8")}
		r.restart()
		from := func(peer string, pairs ...string) *testClient {
			c := r.dial("client", grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) {
				near, far := net.Pipe()
				go r.server.ServeConn(connFrom{far, peer})
				return near, nil
			}))
			c.ctx = headers.AppendToOutgoingContext(c.ctx, pairs...)
			return c
		}
		for _, name := range []string{"x-forwarded-for", "x-real-ip"} {
			equal(t, name+", white", from("10.0.0.2", name, "192.0.2.1").route().Status.Code, pb.Code_OK)
			equal(t, name+", white proxy", from("10.0.0.1", name, "192.0.2.2").route().Status.Code, pb.Code_UNAUTHORIZED)
			equal(t, name+", no proxy", from("192.0.2.2", name, "192.0.2.1").route().Status.Code, pb.Code_UNAUTHORIZED)
			equal(t, name+", malformed", from("10.0.0.1", name, "unknown").route().Status.Code, pb.Code_BAD_REQUEST)
		}
		c := from("10.0.0.2", "x-forwarded-for", "192.0.2.1")
		c.send("m")
		equal(t, "born host", c.expect("m/1").messages[0].SystemProperties.BornHost, "192.0.2.1")
	})
}
