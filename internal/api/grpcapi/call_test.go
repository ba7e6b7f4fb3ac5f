package grpcapi

import (
	"crypto/hmac"
	"crypto/sha1"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	headers "google.golang.org/grpc/metadata"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/message"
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

func TestEveryCallIsChecked(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig, _ *testClient) {
		file := filepath.Join(t.TempDir(), "plain_acl.yml")
		must(0, os.WriteFile(file, []byte(accounts), 0o600))
		r.opts.Access = must(access.Open(access.Config{ACL: true, Home: filepath.Dir(file), ACLFile: file}, access.Env{Log: slog.New(slog.DiscardHandler)}))
		c := r.restart()
		producer, consumer := c.as("producer", "password"), c.as("consumer", "password")
		producer.send("m")
		h := consumer.expect("m/1").handle()
		produce := func(c *testClient) []pb.Code {
			return []pb.Code{c.trySend(c.message("x")).Status.Code, c.end("x", 0), c.recall("x")}
		}
		consume := func(c *testClient) []pb.Code {
			_, answer := c.subscribe(0)
			return []pb.Code{answer.Status.Code, c.assignment().Status.Code, c.receive().code, c.ack(h), c.change(h, 0), c.giveUp(h)}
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
