package server

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/rpc/nameservers"
	"github.com/gantrymq/gantry/internal/rpc/ownreq"
	"github.com/gantrymq/gantry/internal/rpc/rosterwire"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/namesrv"
	"github.com/gantrymq/gantry/remoting"
)

// An outageSite is a webSite whose servers restart. Its brokers create no topic on first use unless a test says so.
type outageSite struct {
	*webSite
	names *Process
}

func withOutageSite(t *testing.T, test func(*outageSite)) {
	withSite(t, func(base *site) {
		s := &outageSite{webSite: &webSite{from: "10.0.0.99", ctx: base.t.Context()}}
		s.grpcSite = grpcSite{site: base, brokers: make(map[string]*Process), disks: make(map[string]vfs.FS), operator: base.client("10.0.0.99", ann)}
		s.startNames()
		test(s)
	})
}

// startNames starts a name server that remembers nothing.
func (s *outageSite) startNames() {
	s.names = s.start("10.0.0.1", Options{NameServer: &namesrv.Options{Listen: namesAddr, Dir: "/names", FS: memfs.New()}})
}

func (s *outageSite) stopNames() { s.must(s.names.Shutdown(s.ctx)) }

// run starts a broker, on its old disk if it has one. It leaves the edge as it is.
func (s *outageSite) run(name string, settings ...string) {
	if s.disks[name] == nil {
		s.disks[name] = memfs.New()
	}
	o := s.brokerOptions(brokerIPs[name], name, append([]string{"autoCreateTopicEnable=false"}, settings...)...)
	takingMessages(&o)
	o.Broker.FS = s.disks[name]
	s.brokers[name] = s.start(brokerIPs[name], o)
}

func (s *outageSite) useEdge(ip string) { s.url, s.endpoint = "http://"+ip, ip+":8081" }

func (s *outageSite) runProxy() {
	s.serveProxy()
	s.useEdge(relayIP)
}

// probe returns the status of a health check at the edge.
func (s *outageSite) probe(path string) int {
	s.t.Helper()
	req, _ := http.NewRequest("GET", s.url+path, nil)
	resp, err := (&http.Transport{DialContext: s.host(s.from).Dial, DisableKeepAlives: true}).RoundTrip(req)
	s.must(err)
	resp.Body.Close()
	return resp.StatusCode
}

// outcomes returns the statuses of HTTP's requests about a topic, and then the codes of gRPC's calls.
func (s *outageSite) outcomes(topic string) (all []any) {
	all = append(all, s.try(topic+"/messages", "1").status, s.try(topic+"/batch", "1").status, s.try(topic+"/groups/G/receive?wait=1s", "").status)
	a := s.app("app")
	within := func() context.Context {
		ctx, cancel := context.WithTimeout(a.ctx, 3*time.Second)
		s.t.Cleanup(cancel)
		return ctx
	}
	note := func(resp interface{ GetStatus() *pb.Status }, err error) {
		s.must(err)
		all = append(all, int(resp.GetStatus().GetCode()))
	}
	note(a.QueryRoute(within(), &pb.QueryRouteRequest{Topic: named(topic)}))
	note(a.SendMessage(within(), &pb.SendMessageRequest{Messages: []*pb.Message{{Topic: named(topic), Body: []byte("1"), SystemProperties: &pb.SystemProperties{MessageId: "1"}}}}))
	note(a.QueryAssignment(within(), &pb.QueryAssignmentRequest{Topic: named(topic), Group: named("G")}))
	return all
}

const (
	allServed      = "[200 200 200 20000 20000 20000]"
	allUnavailable = "[503 503 503 50001 50001 50001]"
)

// wantAbsent checks that a topic gets its final error at once.
func (s *outageSite) wantAbsent(topic string) {
	s.t.Helper()
	began := time.Now()
	s.post(404, topic+"/batch", "1")
	a := s.app("app")
	resp, err := a.QueryRoute(a.ctx, &pb.QueryRouteRequest{Topic: named(topic)})
	s.must(err)
	s.same(resp.Status.Code, pb.Code_TOPIC_NOT_FOUND)
	s.same(time.Since(began) < time.Second, true)
}

func (s *outageSite) routeAtRelay(topic string) int32 {
	resp, err := s.connect(nil).Invoke(s.ctx, nameservers.RouteRequest(topic))
	s.must(err)
	return resp.Code
}

// programs 10
func TestProxyIsUnavailableWhileItsClusterIs(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	for name, tc := range map[string]struct {
		begin, end func(*outageSite)
		atRelay    int32
	}{
		"the broker restarts": {
			func(s *outageSite) { s.stop("a") }, func(s *outageSite) { s.run("a") }, remoting.CodeServiceNotAvailable,
		},
		"the name server restarts empty before the broker": {
			func(s *outageSite) { s.stop("a"); s.stopNames(); s.startNames() }, func(s *outageSite) { s.run("a") }, remoting.CodeServiceNotAvailable,
		},
		"the name server is unreachable": {
			(*outageSite).stopNames, (*outageSite).startNames, remoting.CodeSystemError,
		},
	} {
		t.Run(name, func(t *testing.T) {
			withOutageSite(t, func(s *outageSite) {
				s.run("a")
				s.topicT("", "a")
				tc.begin(s)
				s.runProxy()
				s.same(s.outcomes("T"), allUnavailable)
				s.same(s.routeAtRelay("T"), tc.atRelay)
				s.same([]int{s.probe("/readyz"), s.probe("/readyz?for=consumers"), s.probe("/healthz"), s.probe("/livez")}, "[503 503 200 200]")
				s.must(s.edge.Ready()) // a restart of its container would not help

				tc.end(s)
				time.Sleep(3 * time.Second)
				s.same(s.probe("/readyz"), 200)
				s.same(s.outcomes("T"), allServed)
				s.wantAbsent("Other")
				s.same(s.routeAtRelay("Other"), remoting.CodeTopicNotExist)
			})
		})
	}
}

func TestRunningProxyFollowsItsBroker(t *testing.T) {
	withOutageSite(t, func(s *outageSite) {
		s.run("a")
		s.topicT("", "a")
		s.runProxy()
		s.post(200, "T/messages", "1")
		receipt := s.one("invisible=1h").Receipt
		s.same(s.probe("/readyz"), 200)

		s.stopNames() // the proxy continues serving the topics that it knows
		time.Sleep(5 * time.Second)
		s.same(s.probe("/readyz"), 200)
		s.post(200, "T/messages", "2")
		s.post(503, "Other/messages", "2")
		s.startNames()
		time.Sleep(5 * time.Second)

		s.stop("a")
		time.Sleep(time.Second)
		s.same(s.probe("/readyz"), 503)
		s.post(503, "T/batch", "3")
		s.post(503, "Other/batch", "3")
		s.post(503, "T/groups/G/receive", "")
		s.post(503, "T/groups/New/receive", "")
		s.post(503, "T/groups/G/ack?receipt="+receipt, "")
		s.post(503, "T/groups/G/nack?receipt="+receipt, "")
		a := s.app("app")
		telemetry, err := a.Telemetry(a.ctx)
		s.must(err)
		s.must(telemetry.Send(&pb.TelemetryCommand{Command: &pb.TelemetryCommand_Settings{Settings: consumerOf(pb.ClientType_PUSH_CONSUMER, "Newer", "T")}}))
		settings, err := telemetry.Recv()
		s.must(err)
		s.same(settings.GetStatus().GetCode(), pb.Code_INTERNAL_SERVER_ERROR)
		_, err = telemetry.Recv()
		s.same(status.Code(err), codes.Unavailable)
		s.run("a")
		s.post(200, "T/groups/G/ack?receipt="+receipt, "")
		s.same(s.probe("/readyz"), 200)
	})
}

func TestFirstRequestsWaitForABrokerThatRestarts(t *testing.T) {
	withOutageSite(t, func(s *outageSite) {
		s.run("a")
		s.topicT("", "a")
		s.stop("a")
		s.runProxy()
		a := s.app("app")
		results := make(chan any)
		go func() { results <- s.try("T/batch", "1").status }()
		go func() {
			resp, _ := a.QueryRoute(a.ctx, &pb.QueryRouteRequest{Topic: named("T")})
			results <- int(resp.GetStatus().GetCode()) / 100
		}()
		time.Sleep(time.Second)
		s.run("a")
		s.same([]any{<-results, <-results}, "[200 200]")
	})
}

func TestTopicOfAnOfflineBrokerIsNeitherAbsentNorCreatedElsewhere(t *testing.T) {
	tier.Slow(t, "it takes seconds of CPU time")
	for _, edge := range []string{brokerIPs["b"], relayIP} {
		for _, creates := range []bool{false, true} {
			t.Run(fmt.Sprint(edge, " creates=", creates), func(t *testing.T) {
				withOutageSite(t, func(s *outageSite) {
					s.run("a")
					s.topicT("", "a")
					s.stop("a")
					s.run("b", fmt.Sprint("autoCreateTopicEnable=", creates))
					s.runProxy()
					s.useEdge(edge)
					s.same(s.outcomes("T"), allUnavailable)
					s.same(s.probe("/readyz"), 200) // broker b serves its own topics
					if creates {
						s.same(s.outcomes("Other"), allServed)
						return
					}
					s.wantAbsent("Other")

					time.Sleep(time.Hour)
					if text := s.post(503, "T/batch", "1").Error; !strings.Contains(text, "gantry cluster retire a") {
						t.Error(text)
					}
					_, err := ownreq.RetireBroker.Call(s.ctx, s.operator.Invoke, namesAddr, rosterwire.Retirement{Broker: "a"})
					s.must(err)
					s.wantAbsent("T")
				})
			})
		}
	}
}

func TestReplicaWithoutAMasterIsUnavailable(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	for name, settings := range map[string][]string{
		"no controller has elected one": {"enableControllerMode=true", "controllerAddr=10.0.0.9:9878"},
		"only a slave runs":             {"brokerRole=SLAVE", "brokerId=1"},
	} {
		t.Run(name, func(t *testing.T) {
			withOutageSite(t, func(s *outageSite) {
				s.run("a", settings...)
				s.runProxy()
				for _, edge := range []string{brokerIPs["a"], relayIP} {
					s.useEdge(edge)
					s.same(s.outcomes("T"), allUnavailable)
					s.same(s.probe("/readyz"), 503)
				}
			})
		})
	}
}

// The Helm chart and the image must keep a slave whose master has died, so only /readyz itself fails.
func TestSlaveThatHasLostItsMasterIsReadyOnlyForConsumers(t *testing.T) {
	withOutageSite(t, func(s *outageSite) {
		s.run("a")
		s.topicT("", "a")
		s.run("b", "brokerName=a", "brokerRole=SLAVE", "brokerId=1")
		s.useEdge(brokerIPs["b"])
		time.Sleep(15 * time.Second)
		s.same(s.probe("/readyz"), 200)
		s.stop("a")
		time.Sleep(time.Second)
		s.same([]any{s.probe("/readyz"), s.probe("/readyz?for=consumers"), s.brokers["b"].Ready()}, "[503 200 <nil>]")
		s.post(503, "T/batch", "1")
		s.post(503, "T/groups/G/receive", "")
		s.run("a")
		time.Sleep(time.Second)
		s.same(s.probe("/readyz"), 200)
	})
}

func TestBrokerThatHasReachedNoNameServerCannotTellThatATopicIsAbsent(t *testing.T) {
	withOutageSite(t, func(s *outageSite) {
		s.stopNames()
		s.run("a")
		s.useEdge(brokerIPs["a"])
		s.post(503, "T/batch", "1")
		s.startNames()
		time.Sleep(5 * time.Second)
		s.wantAbsent("T")
		s.stopNames() // now it knows that it is the only broker
		time.Sleep(5 * time.Second)
		s.wantAbsent("T")
	})
}

func TestLoginIsRetriedUntilTheUsersAreCopied(t *testing.T) {
	// The user of the settings has got a new password at the master.
	root := access.Credentials{AccessKey: "root", SecretKey: "newer-hush"}
	withUsers := func(s *outageSite, o *Options, password string) {
		cfg := access.Config{
			Authentication: true, Authorization: true, InnerCredentials: `{"accessKey":"servers","secretKey":"servers-hush"}`,
			InitUser: `{"username":"root","password":"` + password + `"}`,
		}
		c, err := access.Open(cfg, access.Env{})
		s.must(err)
		o.Access, o.Credentials = c, access.Own(cfg, c)
	}
	for name, startEdge := range map[string]func(*outageSite){
		"proxy": func(s *outageSite) {
			s.changeProxy = func(o *Options) {
				takingMessages(o)
				withUsers(s, o, "older-hush")
				o.Proxy.UsersFrom = "DefaultCluster"
			}
			s.startProxy().Watch(s.ctx, nil)
			s.useEdge(relayIP)
		},
		"new slave": func(s *outageSite) {
			s.serve("b", func(o *Options) { withUsers(s, o, "older-hush") }, "brokerName=a", "brokerRole=SLAVE", "brokerId=1")
		},
	} {
		t.Run(name, func(t *testing.T) {
			withOutageSite(t, func(s *outageSite) {
				startEdge(s)
				url := s.url
				for _, s.user = range []access.Credentials{ann, root} {
					s.post(503, "T/batch", "1")
				}
				s.same(s.probe("/readyz"), 503)

				s.serve("a", func(o *Options) { withUsers(s, o, root.SecretKey) })
				s.url = url
				time.Sleep(30 * time.Second)
				s.same(s.probe("/readyz"), 200)
				s.post(200, "T/batch", "1")
				s.user = ann
				s.post(401, "T/batch", "1")
			})
		})
	}
}

// The wait for the broker uses up the time of a receive, which is no mistake of its sender.
func TestHTTPReceiveSucceedsWheneverItsBrokerReturns(t *testing.T) {
	for _, outage := range []time.Duration{10 * time.Second, 17 * time.Second, 19 * time.Second} {
		withOutageSite(t, func(s *outageSite) {
			s.run("a")
			s.topicT("", "a")
			s.runProxy()
			s.post(200, "T/messages", "m")
			s.stop("a")
			ended := make(chan webReply, 1)
			go func() { ended <- s.try("T/groups/G/receive?wait=5s", "") }()
			time.Sleep(outage)
			s.run("a")
			r := <-ended
			s.same([]any{r.status, r.Error, len(r.Messages)}, []any{200, "", 1})
		})
	}
}
