package grpcwire

import (
	"context"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/gantrymq/gantry/internal/cli/bench"
	"github.com/gantrymq/gantry/internal/cli/bench/wire"
)

const bodySize = 1024

// A passingServer delivers each message once, in full receives, and counts the acks.
type passingServer struct {
	pb.UnimplementedMessagingServiceServer
	messages   chan *pb.Message
	refusal    func() (*pb.SendMessageResponse, error)
	mu         sync.Mutex
	acked      map[string]int
	heartbeats chan *pb.HeartbeatRequest
}

var statusOK = &pb.Status{Code: pb.Code_OK}

func (*passingServer) Telemetry(stream pb.MessagingService_TelemetryServer) error {
	for {
		cmd, err := stream.Recv()
		if err == nil {
			err = stream.Send(cmd)
		}
		if err != nil {
			return err
		}
	}
}

func (s *passingServer) SendMessage(_ context.Context, req *pb.SendMessageRequest) (*pb.SendMessageResponse, error) {
	if s.refusal != nil {
		return s.refusal()
	}
	s.messages <- req.Messages[0]
	return &pb.SendMessageResponse{Status: statusOK}, nil
}

func (s *passingServer) ReceiveMessage(req *pb.ReceiveMessageRequest, stream pb.MessagingService_ReceiveMessageServer) error {
	err := stream.Send(&pb.ReceiveMessageResponse{Content: &pb.ReceiveMessageResponse_Status{Status: statusOK}})
	for n := min(len(s.messages), int(req.BatchSize)); n > 0 && err == nil; n-- {
		m := <-s.messages
		m.Body = append(m.Body, make([]byte, 20<<10)...) // more than a frame
		m.SystemProperties.ReceiptHandle = new("of " + m.SystemProperties.MessageId)
		err = stream.Send(&pb.ReceiveMessageResponse{Content: &pb.ReceiveMessageResponse_Message{Message: m}})
	}
	return err
}

func (s *passingServer) AckMessage(_ context.Context, req *pb.AckMessageRequest) (*pb.AckMessageResponse, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if e := req.Entries[0]; e.ReceiptHandle == "of "+e.MessageId && req.Group.Name == "G" && req.Topic.Name == "T" {
		s.acked[e.ReceiptHandle]++
	}
	return &pb.AckMessageResponse{Status: statusOK}, nil
}

func (s *passingServer) Heartbeat(_ context.Context, req *pb.HeartbeatRequest) (*pb.HeartbeatResponse, error) {
	s.heartbeats <- req
	return &pb.HeartbeatResponse{Status: statusOK}, nil
}

// serve returns a func that connects to s.
func (s *passingServer) serve(t *testing.T, window int32) func() Client {
	l, server := bufconn.Listen(1<<20), grpc.NewServer(grpc.StaticConnWindowSize(window))
	pb.RegisterMessagingServiceServer(server, s)
	go server.Serve(l)
	t.Cleanup(server.Stop)
	return func() Client {
		nc, _ := l.Dial()
		t.Cleanup(func() { nc.Close() })
		return Client{wire.NewConn(nc, time.Minute), "server:8081", "T"}
	}
}

func TestGRPCClientsSendReceiveAndAcknowledge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const messages = 3 * batchSize
		s := &passingServer{messages: make(chan *pb.Message, messages), acked: make(map[string]int)}
		connect := s.serve(t, leastWindow)
		c, err := connect().Consumer("G", time.Second)
		if err != nil {
			t.Fatal(err)
		}
		p, err := connect().Producer(make([]byte, bodySize))
		if err != nil {
			t.Fatal(err)
		}
		if sent, err := (bench.Sends{Messages: messages, Batch: 1, InFlight: 8, Rate: 1000}).Run(t.Context(), p); err != nil || sent.Messages != messages {
			t.Fatalf("%d were sent: %v", sent.Messages, err)
		}
		stamps := make(map[int64]bool)
		for range messages / batchSize {
			if err := c.Receive(func(body []byte) { stamps[wire.StampOf(body)] = len(body) == bodySize+20<<10 }); err != nil {
				t.Fatal(err)
			}
		}
		if err := c.Settle(); err != nil || len(stamps) != messages || len(s.acked) != messages {
			t.Errorf("%d were received and %d acknowledged: %v", len(stamps), len(s.acked), err)
		}
		for stamp, whole := range stamps {
			if !whole {
				t.Errorf("the body with the stamp %d has another size", stamp)
			}
		}
	})
}

func TestConsumerSendsHeartbeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &passingServer{heartbeats: make(chan *pb.HeartbeatRequest, 10)}
		c, err := s.serve(t, leastWindow)().Consumer("G", time.Second)
		for i := 0; i < 6 && err == nil; i++ {
			time.Sleep(heartbeatInterval / 2)
			err = c.Receive(func([]byte) {})
		}
		synctest.Wait()
		if err != nil || len(s.heartbeats) != 3 {
			t.Fatalf("%d heartbeats in three intervals: %v", len(s.heartbeats), err)
		}
		if got := <-s.heartbeats; got.Group.GetName() != "G" || got.ClientType != pb.ClientType_SIMPLE_CONSUMER {
			t.Errorf("got %v", got)
		}
	})
}

func TestGRPCRefusalIsAnError(t *testing.T) {
	for want, c := range map[string]struct {
		window   int32
		response *pb.SendMessageResponse
		err      error
	}{
		"FORBIDDEN":          {leastWindow, &pb.SendMessageResponse{Status: &pb.Status{Code: pb.Code_FORBIDDEN}}, nil},
		"CODE_UNSPECIFIED":   {leastWindow, &pb.SendMessageResponse{}, nil},
		"without a response": {leastWindow, nil, status.Error(codes.Internal, "broken")},
		"grants a window":    {leastWindow / 2, nil, nil},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := &passingServer{refusal: func() (*pb.SendMessageResponse, error) { return c.response, c.err }}
			p, err := s.serve(t, c.window)().Producer(nil)
			if err == nil {
				_, err = bench.Sends{Messages: 1, Batch: 1, InFlight: 1}.Run(t.Context(), p)
			}
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want %q", err, want)
			}
		})
	}
}

func TestSendIsEncodedWithoutAllocation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &passingServer{messages: make(chan *pb.Message, 1)}
		p, err := s.serve(t, leastWindow)().Producer(make([]byte, bodySize))
		if err != nil {
			t.Fatal(err)
		}
		send := wire.Send{First: 1234, Stamp: 7}
		frames := p.Append(nil, send)
		if err := p.Write(frames); err != nil {
			t.Fatal(err)
		}
		want := &pb.Message{Topic: &pb.Resource{Name: "T"}, Body: wire.AppendBody(nil, make([]byte, bodySize), 7), SystemProperties: &pb.SystemProperties{
			Tag: new("TagA"), Keys: []string{"ORDER1234", "USER1234"}, MessageId: p.(*grpcProducer).id + "1234",
			MessageType: pb.MessageType_NORMAL, BodyEncoding: pb.Encoding_IDENTITY, BornHost: "bench", BornTimestamp: timestamppb.Now(),
		}}
		if got := <-s.messages; !proto.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
		synctest.Wait()
		if n := testing.AllocsPerRun(100, func() { frames = p.Append(frames[:0], send) }); n > 0 {
			t.Errorf("%v allocations for a send", n)
		}
	})
}
