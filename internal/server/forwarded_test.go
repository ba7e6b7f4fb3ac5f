package server

import (
	"context"
	"net"
	"net/http/httptest"
	"strings"
	"testing"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"github.com/gantrymq/gantry/namesrv"
)

var proxyHeaders = []string{"Forwarded", "Via", "X-Real-IP", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto"}

// startOnLoopback starts a server whose ports only its own machine reaches.
func (s *site) startOnLoopback(change func(*Options)) *Process {
	o := s.brokerOptions("127.0.0.1", "a", "namesrvAddr=127.0.0.1:9876", "grpcServerPort=8081")
	o.NameServer, o.HTTP = &namesrv.Options{Listen: "127.0.0.1:9876"}, HTTPOptions{Listen: "127.0.0.1:80", Console: true, Messages: true}
	change(&o)
	return s.start("10.0.0.1", o)
}

func TestForwardedHTTPRequestsNeedUsers(t *testing.T) {
	withConsoleUser := func(o *Options) { o.HTTP.User, o.HTTP.Password = "op", "hush" }
	for name, tc := range map[string]struct {
		change         func(*Options)
		logsIn         bool
		pages, metrics int
	}{
		"no users":         {func(*Options) {}, false, 403, 403},
		"--no-auth":        {func(o *Options) { o.NoAuth = true }, false, 200, 200},
		"the console user": {withConsoleUser, true, 200, 200},
		"no login":         {withConsoleUser, false, 401, 403},
	} {
		t.Run(name, func(t *testing.T) {
			withSite(t, func(s *site) {
				p := s.startOnLoopback(tc.change)
				for request, want := range map[string]int{
					"GET /topics": tc.pages, "POST /topics/T/messages": tc.pages, "PUT /groups/G": tc.pages, "GET /metrics": tc.metrics, "GET /livez": 200,
				} {
					for _, header := range proxyHeaders {
						method, path, _ := strings.Cut(request, " ")
						w, r := httptest.NewRecorder(), httptest.NewRequestWithContext(s.t.Context(), method, "http://localhost"+path, strings.NewReader("{}"))
						r.Header.Set(header, "192.0.2.1")
						if tc.logsIn {
							r.SetBasicAuth("op", "hush")
						}
						p.http.server.Handler.ServeHTTP(w, r)
						if w.Code != want || (want == 403 && !strings.Contains(w.Body.String(), "--no-auth")) {
							s.t.Errorf("%s with %s: %d %.200s; want %d", request, header, w.Code, w.Body, want)
						}
					}
				}
			})
		})
	}
}

func TestForwardedCallsNeedUsers(t *testing.T) {
	for _, noAuth := range []bool{false, true} {
		withSite(t, func(s *site) {
			s.startOnLoopback(func(o *Options) { o.NoAuth = noAuth })
			s.changeProxy = func(o *Options) {
				o.NoAuth, o.Relay, o.Proxy.Listen = noAuth, nil, "127.0.0.1:8081"
			}
			s.startProxy()
			for _, at := range [][2]string{{"10.0.0.1", "8081"}, {"10.0.0.1", "10911"}, {relayIP, "8081"}} {
				dial := func(ctx context.Context, addr string) (net.Conn, error) { return s.host(at[0]).Dial(ctx, "tcp", addr) }
				conn, err := grpc.NewClient("passthrough:///127.0.0.1:"+at[1], grpc.WithContextDialer(dial), grpc.WithTransportCredentials(insecure.NewCredentials()))
				s.must(err)
				for _, header := range append([]string{"x-other"}, proxyHeaders...) {
					want := pb.Code_FORBIDDEN
					if noAuth || header == "x-other" {
						want = pb.Code_OK
					}
					ctx := metadata.AppendToOutgoingContext(s.t.Context(), "x-mq-client-id", "client", header, "192.0.2.1")
					resp, err := pb.NewMessagingServiceClient(conn).Heartbeat(ctx, &pb.HeartbeatRequest{ClientType: pb.ClientType_PRODUCER})
					if resp.GetStatus().GetCode() != want {
						s.t.Errorf("at %v with %s and NoAuth %v: %v, %v", at, header, noAuth, resp, err)
					}
				}
				conn.Close()
			}
		})
	}
}
