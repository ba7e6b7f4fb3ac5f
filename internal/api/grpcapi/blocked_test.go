package grpcapi

import (
	"context"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"
)

var asNode = grpc.WithUserAgent("grpc-node-js/1.14.7")

// A nodeConn is the connection of a client that writes nothing while its application works. As Node.js
// does, it begins to work at the end of a response, before it has replied to anything that follows.
type nodeConn struct {
	net.Conn
	worksAtTrailers atomic.Bool
	working         atomic.Pointer[chan struct{}]
}

func (c *nodeConn) beginWork() { c.working.Store(new(make(chan struct{}))) }
func (c *nodeConn) endWork()   { close(*c.working.Swap(nil)) }

func (c *nodeConn) Read(p []byte) (int, error) {
	const headerSize, headersFrame, endStream = 9, 1, 1
	n, err := c.Conn.Read(p)
	for frames := p[:n]; len(frames) >= headerSize; { // the tests' responses are small, so a read has whole frames
		isTrailers := frames[3] == headersFrame && frames[4]&endStream != 0
		if isTrailers && c.worksAtTrailers.Swap(false) {
			c.beginWork()
		}
		frames = frames[min(headerSize+int(frames[1])<<8+int(frames[2]), len(frames)):]
	}
	return n, err
}

func (c *nodeConn) Write(p []byte) (int, error) {
	if done := c.working.Load(); done != nil {
		<-*done
	}
	return c.Conn.Write(p)
}

// dialNode returns a client with a telemetry stream. It cannot connect a second time.
func (r *rig) dialNode(group string) (*testClient, *nodeConn) {
	var first *nodeConn
	c := r.dial("node", asNode, grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
		if first != nil {
			return nil, io.ErrClosedPipe
		}
		nc, err := r.listener.DialContext(ctx)
		first = &nodeConn{Conn: nc}
		return first, err
	})).in(group, "T")
	c.subscribe(pb.Language_NODE_JS)
	synctest.Wait()
	return c, first
}

// allOf returns the messages of a response, or none unless it ends well, as Apache's clients do.
func allOf(stream pb.MessagingService_ReceiveMessageClient) (got []*pb.Message) {
	for {
		part, err := stream.Recv()
		if err == io.EOF {
			return got
		} else if err != nil {
			return nil
		}
		if m := part.GetMessage(); m != nil {
			got = append(got, m)
		}
	}
}

func (c testClient) within(d time.Duration) *testClient {
	var cancel context.CancelFunc
	c.ctx, cancel = context.WithTimeout(c.ctx, d)
	c.t.Cleanup(cancel)
	return &c
}

func TestWorkerThatBlocksItsLibraryKeepsItsMessages(t *testing.T) {
	for kindName, kind := range consumerKinds {
		for _, group := range []string{"G", "O"} {
			t.Run(kindName+"/"+group, func(t *testing.T) {
				withRig(t, func(t *testing.T, r *rig, other *testClient) {
					r.sendInOrder("a0")
					c, nc := r.dialNode(group)
					nc.worksAtTrailers.Store(true)
					stream, _ := c.within(23 * time.Second).beginReceive(kind)
					held := allOf(stream)
					stolen := other.in(group, "T").collect(1, 9*time.Minute, kind)
					nc.endWork()
					equal(t, "what another worker has got", stolen, "")
					equal(t, "ack", c.ack(held[0].SystemProperties.GetReceiptHandle()), pb.Code_OK)
					equal(t, "leases left", r.leased(), 0)
				})
			})
		}
	}
}

func TestResponseThatABlockedWorkerCannotReadGoesToAnother(t *testing.T) {
	for kindName, kind := range consumerKinds {
		for _, group := range []string{"G", "O"} {
			for _, deadline := range []time.Duration{23 * time.Second, time.Hour} {
				t.Run(kindName+"/"+group+"/"+deadline.String(), func(t *testing.T) {
					withRig(t, func(t *testing.T, r *rig, other *testClient) {
						c, nc := r.dialNode(group)
						stream, _ := c.within(deadline).beginReceive(kind)
						nc.beginWork()
						r.sendInOrder("a0")
						time.Sleep(55 * time.Second)
						got := other.in(group, "T").receive(kind)
						nc.endWork()
						equal(t, "what another worker gets, with its attempt", got.String(), "a0/1")
						equal(t, "messages that the blocked worker gets too", len(allOf(stream)), 0)
					})
				})
			}
		}
	}
}

func TestKilledWorkerThatWasBlockedLosesItsLeases(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig, other *testClient) {
		r.sendInOrder("a0")
		c, nc := r.dialNode("G")
		nc.worksAtTrailers.Store(true)
		stream, _ := c.beginReceive(push)
		allOf(stream)
		time.Sleep(5 * time.Minute)
		nc.Close()
		nc.endWork()
		equal(t, "what another worker gets", other.collect(1, 30*time.Second, push), "a0")
	})
}

func TestRepeatedAttemptOfNodeFreesTheResponseThatItDropped(t *testing.T) {
	attempt := func(id string) func(*pb.ReceiveMessageRequest) {
		return func(req *pb.ReceiveMessageRequest) {
			push(req)
			req.AttemptId, req.LongPollingTimeout = &id, durationpb.New(20*time.Second)
		}
	}
	for name, tc := range map[string]struct {
		after    time.Duration
		id, want string
	}{
		"after the deadline":    {50 * time.Second, "first", "a0/1"},
		"at once":               {time.Second, "first", "a0/2"},
		"another attempt is ok": {50 * time.Second, "second", nothing},
	} {
		t.Run(name, func(t *testing.T) {
			withRig(t, func(t *testing.T, r *rig, _ *testClient) {
				r.sendInOrder("a0")
				c, _ := r.dialNode("G")
				stream, _ := c.within(23 * time.Second).beginReceive(attempt("first"))
				equal(t, "messages", len(allOf(stream)), 1)
				time.Sleep(tc.after)
				if got := c.expect(tc.want, attempt(tc.id)); len(got.messages) > 0 {
					equal(t, "ack", c.ack(got.handle()), pb.Code_OK)
					equal(t, "leases and attempts left", r.leased()+r.gateway.Leased().Attempts, 0)
				}
			})
		})
	}
}

func TestResponseThatIsStillOnItsWayIsNotFreed(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig, other *testClient) {
		other.sendBytes(400 << 10)
		slow := r.dial("slow", grpc.WithStaticStreamWindowSize(64<<10))
		stream, _ := slow.beginReceive(forHours)
		equal(t, "what another worker gets", len(other.collect(1, 90*time.Second, forHours)), 0)
		equal(t, "ack", slow.ack(allOf(stream)[0].SystemProperties.GetReceiptHandle()), pb.Code_OK)
	})
}
