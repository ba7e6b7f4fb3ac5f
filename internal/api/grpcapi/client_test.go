package grpcapi

import (
	"testing"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	headers "google.golang.org/grpc/metadata"

	"github.com/gantrymq/gantry/remoting"
)

func TestTwoClientsWithOneID(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig, c *testClient) {
		twin := r.dial("client")
		c.send("own")
		h := c.expect("own/1", push).handle()
		c.send("twin's")
		twin.expect("twin's/1", push)
		twin.terminate()
		c.expect("twin's/2", push)
		c.work(3 * time.Minute)
		c.expect(nothing)
		equal(t, "ack", c.ack(h), pb.Code_OK)
		equal(t, "members", r.members("G"), "client")
	})
}

// The C# client names its language in a header, and none in its settings.
func TestSettingsWithoutLanguageKeepThatOfTheHeader(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig, c *testClient) {
		c.ctx = headers.AppendToOutgoingContext(c.ctx, "x-mq-language", "DOTNET")
		c.subscribe(pb.Language_LANGUAGE_UNSPECIFIED)
		equal(t, "language", r.server.conns.clients()[0].Language(), remoting.LanguageDotNet)
	})
}
