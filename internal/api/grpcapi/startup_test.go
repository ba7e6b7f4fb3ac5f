package grpcapi

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
)

// countSettings subscribes, and returns what counts the settings that follow the first.
func (c *testClient) countSettings(language pb.Language) func() int32 {
	stream, _ := c.subscribe(language)
	var n atomic.Int32
	go func() {
		for cmd, err := stream.Recv(); err == nil; cmd, err = stream.Recv() {
			if cmd.GetSettings() != nil {
				n.Add(1)
			}
		}
	}()
	return func() int32 {
		synctest.Wait()
		return n.Load()
	}
}

func TestNodeGetsItsSettingsAgainAfterItsLastRoute(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig, other *testClient) {
		node := r.dial("node", asNode)
		ofNode, ofOther := node.countSettings(pb.Language_NODE_JS), other.countSettings(pb.Language_JAVA)
		both := func(step func(*testClient)) {
			step(node)
			step(other)
		}
		askRoutes := func(c *testClient) {
			c.route()
			c.in("G", "missing").route()
		}
		both(askRoutes)
		equal(t, "repetitions that might overtake the routes", ofNode(), 0)
		time.Sleep(repeatDelay)
		equal(t, "repetitions after the routes", ofNode(), 1)
		both(func(c *testClient) { c.beat() })
		equal(t, "after the first heartbeat", ofNode(), 2)
		both(func(c *testClient) { c.beat() })
		both(askRoutes)
		time.Sleep(time.Second)
		equal(t, "once it runs", ofNode(), 2)
		equal(t, "repetitions for another client", ofOther(), 0)
	})
}

func TestJavaLiteConsumerGetsNoAssignmentBeforeItRuns(t *testing.T) {
	const slowStep = 3 * time.Second
	sendSet := func(c *testClient) {
		must(c.SyncLiteSubscription(c.ctx, &pb.SyncLiteSubscriptionRequest{Action: pb.LiteSubscriptionAction_COMPLETE_ADD, Group: named("G"), Topic: named("T")}))
	}
	for _, row := range []struct {
		name, library string
		step          func(*testClient)
		want          time.Duration
	}{
		{"its set", "JAVA 5.2.2", sendSet, slowStep + liteStartTime},
		{"a subscription", "JAVA 5.2.2", func(c *testClient) { sendSet(c); c.addLite("a") }, slowStep},
		{"a receive after a restart of the server", "JAVA 5.2.2", func(c *testClient) { c.receive(push) }, slowStep},
		{"its set goes to another server", "JAVA 5.2.2", func(*testClient) {}, maxLiteStart},
		{"a client without the bug", "JAVA 5.2.0", sendSet, 0},
	} {
		t.Run(row.name, func(t *testing.T) {
			withLite(t, func(t *testing.T, r *rig, _ *testClient) {
				c, began := r.worker("w", row.library).in("G", "T"), time.Now()
				stream := must(c.Telemetry(c.ctx))
				must(0, stream.Send(&pb.TelemetryCommand{Command: &pb.TelemetryCommand_Settings{Settings: &pb.Settings{
					ClientType: new(pb.ClientType_LITE_PUSH_CONSUMER), PubSub: &pb.Settings_Subscription{Subscription: &pb.Subscription{Group: named("G")}},
				}}}))
				must(stream.Recv())
				var stepping sync.WaitGroup
				defer stepping.Wait()
				stepping.Go(func() {
					time.Sleep(slowStep)
					row.step(c)
				})
				equal(t, "assignments", len(c.assignment().Assignments), 1)
				equal(t, "wait", time.Since(began).Truncate(time.Second), row.want)
			})
		})
	}
}
