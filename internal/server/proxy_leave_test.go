package server_test

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	headers "google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/gantrymq/gantry/internal/admin/admintest"
	"github.com/gantrymq/gantry/internal/api/proxy"
	"github.com/gantrymq/gantry/internal/vnet/memnet"
	"github.com/gantrymq/gantry/remoting"
)

func TestConsumerThatHasLeftTakesNoMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host := memnet.New().Host()
		ctx, pair := headers.AppendToOutgoingContext(t.Context(), "x-mq-client-id", "client"), admintest.StartPairOn(t, host)
		onHost := remoting.ClientOptions{Options: remoting.Options{Network: host}}
		admin := remoting.NewClient(onHost)
		defer admin.Close()
		must(0, must(admin.Invoke(ctx, pair.Addr, remoting.NewRequest(remoting.ReqUpdateAndCreateTopic, &remoting.CreateTopicRequest{
			Topic: "T", ReadQueueNums: 1, WriteQueueNums: 1, Perm: 6, TopicFilterType: remoting.FilterTypeSingle,
		}))).Err())
		server := must(proxy.Start(proxy.ServerOptions{Listen: "127.0.0.1:0", Cluster: proxy.Options{Client: onHost, NameServers: []string{pair.NameServer}}}))
		defer server.Shutdown(context.Background())

		topic := &pb.Resource{Name: "T"}
		connect := func(ctx context.Context, addr string) (net.Conn, error) { return host.Dial(ctx, "tcp", addr) }
		dial := func() *grpc.ClientConn {
			return must(grpc.NewClient("passthrough:///"+server.Addr.String(), grpc.WithContextDialer(connect), grpc.WithTransportCredentials(insecure.NewCredentials())))
		}
		receive := func(conn *grpc.ClientConn) pb.MessagingService_ReceiveMessageClient {
			return must(pb.NewMessagingServiceClient(conn).ReceiveMessage(ctx, &pb.ReceiveMessageRequest{
				Group: &pb.Resource{Name: "G"}, MessageQueue: &pb.MessageQueue{Topic: topic, Id: -1}, BatchSize: 1, AutoRenew: true, LongPollingTimeout: durationpb.New(20 * time.Second),
			}))
		}
		awaitPops := func(want string) {
			t.Helper()
			req := &remoting.QueryOffsetRequest{ConsumerGroup: "G", Topic: "T", QueueID: -1}
			for end := time.Now().Add(10 * time.Second); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
				if must(admin.Invoke(ctx, pair.Addr, remoting.NewRequest(remoting.ReqPollingInfo, req))).Ext.Value("pollingNum") == want {
					return
				}
			}
			t.Errorf("the number of requests that wait at the broker does not become %s", want)
		}
		killed, next := dial(), dial()
		defer next.Close()
		receive(killed)
		awaitPops("1")
		killed.Close()
		synctest.Wait() // a response that is written before the server sees the end is a lost one

		must(pb.NewMessagingServiceClient(next).SendMessage(ctx, &pb.SendMessageRequest{Messages: []*pb.Message{
			{Topic: topic, Body: []byte("m"), SystemProperties: &pb.SystemProperties{MessageId: "m"}},
		}}))
		stream := receive(next)
		if st := must(stream.Recv()).GetStatus(); st.Code != pb.Code_OK {
			t.Fatalf("the next consumer gets %v", st)
		}
		if n := must(stream.Recv()).GetMessage().SystemProperties.GetDeliveryAttempt(); n != 1 {
			t.Errorf("the first delivery counts as attempt %d", n)
		}
	})
}
