package doctor

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	headers "google.golang.org/grpc/metadata"

	"github.com/gantrymq/gantry/broker"
	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/api/proxy"
	"github.com/gantrymq/gantry/internal/base/certs"
	"github.com/gantrymq/gantry/internal/base/certs/certstest"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/cluster/controller"
	"github.com/gantrymq/gantry/internal/testkit/servertest"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/namesrv"
	"github.com/gantrymq/gantry/remoting"
)

const password = "12345678"

// guarded starts broker-b with access control and the topic T. Its user worker has no rights.
func (r *rig) guarded() *broker.Broker {
	b := r.startBroker("broker-b", nil, "authenticationEnabled=true", "authorizationEnabled=true", `initAuthenticationUser={"username":"root","password":"12345678"}`)
	r.Admin = admin.New(r.connect(client.Options{Credentials: client.Credentials{AccessKey: "root", SecretKey: password}}))
	r.topic(b, "T", 2, 2)
	create := &remoting.Command{Code: access.ReqCreateUser, Ext: remoting.Fields{{Name: "username", Value: "worker"}}, Body: []byte(`{"password":"12345678"}`)}
	must(r.Invoke(r.Context(), b.Addr(), create))(r)
	return b
}

// repeat sends a request every few seconds, until the returned func is called.
func (r *rig) repeat(addr string, req func() *remoting.Command) (stop func()) {
	c := remoting.NewClient(remoting.ClientOptions{Options: remoting.Options{Network: r.network}})
	r.Cleanup(func() { c.Close() })
	var stopped atomic.Bool
	r.every(3*time.Second, func() {
		if !stopped.Load() {
			_, _ = c.Invoke(r.Context(), addr, req()) // the doctor shows that it has failed
		}
	})
	return func() { stopped.Store(true) }
}

func pullFrom(queue int32, offset int64) *remoting.Command {
	return remoting.NewRequest(remoting.ReqPullMessage, &remoting.PullMessageRequest{
		ConsumerGroup: "G", Topic: "T", QueueID: queue, QueueOffset: offset, MaxMsgNums: 32, SysFlag: remoting.PullSubscription, Subscription: "*",
	})
}

func pullFirst() *remoting.Command { return pullFrom(0, 0) }

func signed(secret string, req func() *remoting.Command) func() *remoting.Command {
	return func() *remoting.Command {
		return access.Credentials{AccessKey: "worker", SecretKey: secret}.Sign(req())
	}
}

func heartbeatOfG() *remoting.Command {
	return &remoting.Command{Code: remoting.ReqHeartBeat, Body: remoting.EncodeBody(&remoting.Heartbeat{ClientID: "m", Consumers: []remoting.ConsumerData{
		{GroupName: "G", Type: remoting.ConsumePassively, Model: remoting.Clustering, Subscriptions: []remoting.Subscription{{Topic: "T", SubString: "*"}}},
	}})}
}

// pullWithoutCommits keeps up with T as group G, and returns the func that commits.
func (r *rig) pullWithoutCommits() (commit func()) {
	r.startAtZero("G", 2)
	conn := r.dial(r.a.Addr())
	var next [2]atomic.Int64
	r.every(2*time.Second, func() {
		for id := range next {
			var h remoting.PullMessageResponse
			if resp, err := conn.Invoke(r.Context(), pullFrom(int32(id), next[id].Load())); err == nil && remoting.DecodeHeader(resp.Ext, &h) == nil {
				next[id].Store(h.NextBeginOffset)
			}
		}
	})
	return func() {
		for id := range next {
			r.commitAt(int32(id), next[id].Load())
		}
	}
}

// symptoms are the troubles of which the doctor must tell even if it knows no cause.
var symptoms = []trouble{
	{"a consumer never commits", NoCommits, nil, func(r *rig) func() {
		r.produce("T", 5*time.Second)
		commit := r.pullWithoutCommits()
		time.Sleep(6 * time.Minute)
		return commit
	}, []string{warning, "Group G gets the messages of T, but does not commit them", "the oldest for 7 min"}},
	{"a consumer pops and never acknowledges", NoCommits, nil, func(r *rig) func() {
		r.startAtZero("G", 2)
		r.produce("T", 20*time.Second)
		c := r.connect(client.Options{})
		h := &remoting.PopMessageRequest{ConsumerGroup: "G", Topic: "T", QueueID: -1, MaxMsgNums: 8, InvisibleTime: time.Hour.Milliseconds()}
		r.every(4*time.Second, func() { _, _ = c.Pop(r.Context(), r.a.Addr(), "broker-a", h) })
		time.Sleep(16 * time.Minute)
		return nil
	}, []string{warning, "does not commit them"}},
	{"a slow listener is outrun by a slow producer", LagGrows, nil, func(r *rig) func() {
		r.consume("m", options{Orderly: true, Handler: taking(10 * time.Minute)})
		r.produce("T", 10*time.Second)
		time.Sleep(3 * time.Minute)
		return nil
	}, []string{warning, "The lag of group G in T is old and grows", "such as m", "Ruled out: consumer-denied, clients-refused, missing-group", "stalled-queue."}},
	{"a consumer crashes every 8 s", LagGrows, nil, func(r *rig) func() {
		r.startAtZero("G", 2)
		r.produce("T", 2*time.Second)
		last := new(plug)
		r.every(8*time.Second, func() {
			last.pull()
			last = &plug{Network: r.network}
			c := r.connect(client.Options{ClientID: fmt.Sprint("m", time.Now().Unix()), Dial: last.Dial})
			r.joinBy(c, options{Handler: taking(time.Hour), RebalanceInterval: time.Minute})
		})
		time.Sleep(2 * time.Minute)
		return nil
	}, []string{"Some have just started or left", "Could not be checked: shared-client-id"}},

	{"a consumer lacks its permissions", ConsumerDenied, nil, func(r *rig) func() {
		r.repeat(r.guarded().Addr(), signed(password, pullFirst))
		return nil
	}, []string{critical, "keeps a consumer out of group G", "no permission", "user allow NAME --topic T --actions sub", "not: pub"}},
	{"a consumer has an old password", ConsumerDenied, nil, func(r *rig) func() {
		r.repeat(r.guarded().Addr(), signed("old", heartbeatOfG))
		return nil
	}, []string{critical, "Client m at", "of group G", "check signature failed", "current password", "not: user allow", "not: producer"}},
	{"a gRPC client has an old password", ClientsRefused, nil, func(r *rig) func() {
		r.a = r.guarded()
		m := r.dialGRPC("host@1@0@a", "G", "*")
		ctx := headers.AppendToOutgoingContext(m.ctx, "x-mq-date-time", time.Now().UTC().Format("20060102T150405Z"),
			"authorization", "MQv2-HMAC-SHA1 Credential=worker, SignedHeaders=x-mq-date-time, Signature=00")
		must(m.service.QueryRoute(ctx, &pb.QueryRouteRequest{Topic: &pb.Resource{Name: "T"}}))(r)
		return nil
	}, []string{warning, "Servers reject clients of T", "Client host@1@0@a", "current password", "not: user allow", "not: producer"}},
	{"a relay refuses a consumer", ConsumerDenied, nil, func(r *rig) func() {
		control := must(access.Open(accessConfig(r), access.Env{Cluster: "DefaultCluster", FS: memfs.New(), Dir: "/relay"}))(r)
		r.check(control.Prepare())
		o := proxy.RelayOptions{Listen: "127.0.0.1:0"}
		o.Server.Admit = control.Admit(nil)
		relay := must(r.a.StartRelay(o))(r)
		r.Cleanup(func() { relay.Shutdown(context.Background()) })
		r.repeat(relay.Addr.String(), signed(password, pullFirst))
		return nil
	}, []string{critical, "the user does not exist"}},
	{"a topic may not be read", ClientsRefused, nil, func(r *rig) func() {
		r.permit(r.a, "T", remoting.PermWrite)
		r.repeat(r.a.Addr(), pullFirst)
		return func() {
			r.permit(r.a, "T", 6)
			time.Sleep(15 * time.Second)
		}
	}, []string{warning, "Servers reject consumers of group G", "has failed at PULL_MESSAGE T", "forbidden"}},
	{"a consumer pulls without a subscription", ClientsRefused, nil, func(r *rig) func() {
		stop := r.repeat(r.a.Addr(), func() *remoting.Command {
			return remoting.NewRequest(remoting.ReqPullMessage, &remoting.PullMessageRequest{ConsumerGroup: "G", Topic: "T", MaxMsgNums: 1})
		})
		time.Sleep(30 * time.Second)
		return func() {
			stop()
			time.Sleep(15 * time.Second)
		}
	}, []string{warning, "Servers reject consumers of group G"}},
	{"a client lacks TLS", ClientsRefused, nil, func(r *rig) func() {
		cert, key := certstest.WriteValid(r.TB.(*testing.T), time.Now().Add(-time.Hour), time.Now().Add(1000*time.Hour))
		o := proxy.RelayOptions{Listen: "127.0.0.1:0"}
		o.Server.TLS, o.Server.TLSRequired = must(certs.Load(certs.Files{Cert: cert, Key: key}))(r).Server(), true
		relay := must(r.a.StartRelay(o))(r)
		r.Cleanup(func() { relay.Shutdown(context.Background()) })
		r.repeat(relay.Addr.String(), pullFirst)
		return nil
	}, []string{warning, "Servers reject clients.", "has failed at connection", "no TLS, which is required"}},

	{"the only controller is dead", ServerDown, nil, func(r *rig) func() {
		c := must(controller.Start(r.Context(), controller.Options{Dir: "/c", Listen: "127.0.0.1:0", FS: memfs.New(), Network: r.network}))(r)
		r.second("enableControllerMode=true", "controllerAddr="+c.Addr().String())
		time.Sleep(20 * time.Second)
		r.expectHealthy(r.examineLive())
		r.check(c.Close())
		return nil
	}, []string{critical, "The controller at 127.0.0.1:", "No master is elected"}},
	{"one of two name servers is dead", ServerDown, nil, func(r *rig) func() {
		dead := "127.0.0.1:" + closedPort
		r.Admin = admin.New(r.connect(client.Options{NameServers: []string{r.names, dead}}))
		return func() {
			servertest.Start(r, namesrv.Start, namesrv.Options{Listen: dead, Network: r.network})
			r.set(r.a, "namesrvAddr="+r.names+";"+dead)
			time.Sleep(35 * time.Second)
		}
	}, []string{warning, "The name server at 127.0.0.1:9 does not respond"}},

	{"a replica restarts every 8 s", BrokerRestarts, nil, func(r *rig) func() {
		var s *broker.Broker
		for range 5 {
			if s != nil {
				r.stop(s)
			}
			s = r.startBroker("broker-a", nil, "brokerId=1", "brokerRole=SLAVE", "listenPort=20911")
			time.Sleep(8 * time.Second)
		}
		return func() { time.Sleep(time.Minute) }
	}, []string{warning, "Broker broker-a at 127.0.0.1:20911 restarts again and again", "5 times in 32 s"}},
	{"a second master has the same name", DuplicateBroker, nil, func(r *rig) func() {
		second := r.startBroker("broker-a", nil)
		if second.Ready() == nil || r.a.Ready() != nil {
			r.Errorf("the second is ready with %v, the first with %v", second.Ready(), r.a.Ready())
		}
		return func() {
			r.stop(second)
			time.Sleep(15 * time.Second)
		}
	}, []string{critical, "Two brokers have the name broker-a", "stays out of the routes while the master at 127.0.0.1:"}},
	{"a slave has a stale haMasterAddress", ReplicaBehind, nil, func(r *rig) func() {
		r.startBroker("broker-a", nil, "brokerId=1", "brokerRole=SLAVE", "haMasterAddress=127.0.0.1:"+closedPort)
		r.send(1, "a", 0)
		return nil
	}, []string{critical, "It has haMasterAddress=127.0.0.1:9,"}},
	{"two slaves have the same id", DuplicateBroker, nil, func(r *rig) func() {
		r.slave()
		r.slave()
		time.Sleep(30 * time.Second)
		return nil
	}, []string{critical, "takes the place of another in the routes"}},
}

func accessConfig(r *rig) access.Config {
	var o namesrv.Options
	for _, setting := range []string{"authenticationEnabled=true", `initAuthenticationUser={"username":"root","password":"12345678"}`} {
		name, value, _ := strings.Cut(setting, "=")
		must(o.SetProperty(name, value))(r)
	}
	return o.Access
}

func TestNoSymptomIsSilent(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	t.Parallel()
	testTroubles(t, symptoms)
}

func TestAFilterShowsTheRefusalsOfItsTopic(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t).live()
		r.topic(r.a, "U", 1, 1)
		m := &message.Message{Topic: "T", Body: []byte("x"), Properties: message.NewProperties("TIMER_DELAY_SEC", "6048000")}
		if _, err := r.sender.Send(t.Context(), m); err == nil {
			t.Fatal("the delay was accepted")
		}
		all := r.examineLive()
		own, other := all, all
		r.check(own.Narrow("", "T"))
		r.expect(own, MalformedRequests, "timer message illegal", "Its topic is T.")
		if r.check(other.Narrow("", "U")); len(other.Findings) > 0 || !slices.Equal(other.Elsewhere, []Cause{MalformedRequests}) {
			t.Errorf("for U: %+v, elsewhere %v", other.Findings, other.Elsewhere)
		}
	})
}

func TestFindingsThatConcernATopic(t *testing.T) {
	t.Parallel()
	e := &exam{report: Report{Groups: map[string][]string{"G": {"T"}, "H": {"U"}}}}
	for _, c := range []struct {
		f    Finding
		want bool
	}{
		{Finding{Cause: ServerDown}, true},
		{Finding{Cause: BrokerRestarts, Broker: "silent"}, true},
		{Finding{Cause: CertificateExpires, Severity: Critical}, true},
		{Finding{Cause: StrandedRetries, Group: "G", Topic: "%RETRY%G"}, true},
		{Finding{Cause: ConsumerDenied, Group: "new", others: []string{"T"}}, true},
		{Finding{Cause: CertificateExpires, Severity: Warning}, false},
		{Finding{Cause: OpenPorts}, false},
		{Finding{Cause: LagGrows, Group: "H", Topic: "U"}, false},
	} {
		e.cause = c.f.Cause
		e.add(c.f)
		if got := e.report.Touches(e.report.Findings[len(e.report.Findings)-1], "", "T"); got != c.want {
			t.Errorf("%+v: got %v", c.f, got)
		}
	}
}

func TestOnlyASuspicionCostsTheWindow(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t).live()
		r.slave()
		r.consume("m", options{})
		r.produce("T", 300*time.Millisecond)
		time.Sleep(40 * time.Second)
		report := r.examineLive()
		if r.expectHealthy(report); report.Took >= 2*time.Second {
			t.Errorf("a healthy cluster took %v", report.Took)
		}
		r.startAtZero("Behind", 2)
		if took := r.examineLive().Took; took < DefaultWindow {
			t.Errorf("a backlog got a second look after %v", took)
		}
	})
}
