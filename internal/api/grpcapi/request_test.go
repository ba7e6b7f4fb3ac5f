package grpcapi

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/gantrymq/gantry/internal/base"
)

// A large message takes more than half of testBudget.
const testBudget, large = 2 << 20, 600 << 10

// withBudget is withRig under testBudget. In the end nothing may be lent or counted.
func withBudget(t *testing.T, f func(*testing.T, *rig, *testClient, *base.Budget)) {
	withRig(t, func(t *testing.T, r *rig, _ *testClient) {
		memory := base.NewBudget(testBudget)
		r.opts.Memory = memory
		f(t, r, r.restart(), memory)
		equal(t, "KiB buffered in the end", r.buffered()>>10, 0)
		equal(t, "bytes lent in the end", memory.Stats().Lent, 0)
	})
}

// Case: 200 gRPC senders of 4 MiB under a memory limit.
func TestLargeRequestWaitsForMemoryAndIsThenRefused(t *testing.T) {
	withBudget(t, func(t *testing.T, r *rig, c *testClient, memory *base.Budget) {
		others, first := memory.Owe(testBudget), make(chan pb.Code)
		go func() { first <- c.sendBytes(large) }()
		equal(t, "a waiting request has sent only its window", r.buffered() < 2*minStreamWindow, true)
		equal(t, "a small send beside it", c.sendBytes(1000), pb.Code_OK)
		equal(t, "without memory", <-first, pb.Code_TOO_MANY_REQUESTS)
		time.AfterFunc(base.Patience/2, others.Return)
		equal(t, "once there is memory", c.sendBytes(large), pb.Code_OK)
	})
}

func TestRefusalSuitsEveryMethod(t *testing.T) {
	methods := pb.File_apache_rocketmq_v2_service_proto.Services().Get(0).Methods()
	for i := range methods.Len() {
		equal(t, string(methods.Get(i).Name()), methods.Get(i).Output().Fields().ByNumber(1).Message().Name(), "Status")
	}
}

func TestRequestAboveTheLimitIsNotRead(t *testing.T) {
	withBudget(t, func(t *testing.T, r *rig, c *testClient, _ *base.Budget) {
		_, err := c.Heartbeat(c.ctx, &pb.HeartbeatRequest{Group: named(string(make([]byte, maxRequestSize)))})
		equal(t, "code", status.Code(err), codes.ResourceExhausted)
		c.conn.Close()
	})
}

// A stallingConn stops writing after so many bytes.
type stallingConn struct {
	net.Conn
	left int
	end  <-chan struct{}
}

func (c *stallingConn) Write(p []byte) (int, error) {
	if c.left -= len(p); c.left < 0 {
		<-c.end
	}
	return c.Conn.Write(p)
}

func TestStalledSenderLosesItsLoanWhenOthersWait(t *testing.T) {
	withBudget(t, func(t *testing.T, r *rig, c *testClient, memory *base.Budget) {
		stalled := r.dial("stalled", grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			nc, err := r.listener.DialContext(ctx)
			return &stallingConn{nc, large / 2, t.Context().Done()}, err
		}))
		go stalled.SendMessage(stalled.ctx, &pb.SendMessageRequest{Messages: []*pb.Message{{Body: make([]byte, large)}}}) // This call never ends.
		time.Sleep(2 * base.StallTime)
		synctest.Wait()
		equal(t, "it has its loan while nobody waits", memory.Stats().Lent > large, true)
		equal(t, "another send", c.sendBytes(large), pb.Code_OK)
	})
}
