package grpcapi

import (
	"context"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/grpc/test/bufconn"

	"github.com/gantrymq/gantry/internal/api/gateway"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/remoting"
)

// countingBroker notes the time of each renewal.
type countingBroker struct {
	*gateway.Local
	mu       sync.Mutex
	renewals []time.Duration
}

func (b *countingBroker) Broker(context.Context, string) (gateway.Broker, error) { return b, nil }

func (b *countingBroker) Renew(ctx context.Context, held gateway.Held, d time.Duration) ([]popwire.Handle, error) {
	b.mu.Lock()
	b.renewals = append(b.renewals, d)
	b.mu.Unlock()
	return b.Local.Renew(ctx, held, d)
}

func TestAPopIsRenewedAsAWholeAndLessOften(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig, _ *testClient) {
		b := new(countingBroker)
		r.wrap = func(l *gateway.Local) gateway.Cluster { b.Local = l; return b }
		c := r.restart()
		r.topic("T", func(t *remoting.TopicConfig) { t.ReadQueueNums, t.WriteQueueNums = 1, 1 })
		for i := range gateway.MaxReceived {
			c.send(strconv.Itoa(i))
		}
		equal(t, "held", len(c.receive(push).messages), gateway.MaxReceived)
		c.work(20 * time.Minute)
		c.expect(nothing)
		b.mu.Lock()
		if n := len(b.renewals); n > 7 || !slices.IsSorted(b.renewals) || b.renewals[n-1] != maxRenewal {
			t.Errorf("renewed for %v", b.renewals)
		}
		b.mu.Unlock()
		c.terminate()
		other := r.dial("other")
		freed := len(other.receive().messages) // it returns with the first copies
		synctest.Wait()
		equal(t, "freed at once", freed+len(other.receive().messages), gateway.MaxReceived)
	})
}

// dialSecondServer returns a client of another server for the rig's broker.
func (r *rig) dialSecondServer(id string) *testClient {
	gw := gateway.New(r.shared)
	second := &rig{t: r.t, server: New(gw, r.opts), listener: bufconn.Listen(64 << 10)}
	go second.server.Serve(second.listener, nil, false)
	r.t.Cleanup(func() { gw.Shutdown(context.Background(), second.server) })
	return second.dial(id)
}

// Rust's client and a load balancer spread the calls of one client over several servers.
func TestCallsAtAnotherServer(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig, first *testClient) {
		second, other := r.dialSecondServer("client"), r.dial("other")
		r.topic("T", func(t *remoting.TopicConfig) { t.ReadQueueNums, t.WriteQueueNums = 1, 1 })
		for _, body := range []string{"acked", "refused", "kept"} {
			other.send(body)
		}
		stream, _ := first.subscribe(pb.Language_JAVA)
		got := first.expect("acked/1 kept/1 refused/1", push).messages
		must(0, stream.CloseSend())
		// The first server announces the client when the stream ends. A heartbeat must follow that
		// within channelGrace, and those of work are further apart than a real client's.
		synctest.Wait()
		second.work(10 * time.Minute) // the first server hears nothing
		other.expect(nothing)

		equal(t, "ack", second.ack(got[0].SystemProperties.GetReceiptHandle()), pb.Code_OK)
		equal(t, "change", second.change(got[1].SystemProperties.GetReceiptHandle(), 6*time.Minute), pb.Code_OK)
		second.work(6*time.Minute - 10*time.Second) // a renewal falls into this time
		other.expect(nothing)
		second.work(5 * time.Second)
		equal(t, "ack of the retry", other.ack(other.expect("refused/2").handle()), pb.Code_OK)

		time.Sleep(gateway.SilenceLimit + 2*sweepInterval)
		other.expect("kept/1") // it was not alone
		equal(t, "leases left", r.leased(), 0)
	})
}

// Rust's client has the same id after a restart of its container.
func TestSuccessorWithTheSameIDKeepsNoMessages(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig, dead *testClient) {
		dead.subscribe(pb.Language_RUST)
		dead.send("m")
		dead.expect("m/1", push)
		dead.conn.Close()
		time.Sleep(time.Second)
		successor := r.dial("client")
		successor.subscribe(pb.Language_RUST)
		successor.work(gateway.SilenceLimit + sweepInterval)
		successor.expect("m/2", push)
	})
}
