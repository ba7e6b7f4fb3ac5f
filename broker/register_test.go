package broker

import (
	"sync"
	"testing"
	"testing/synctest"

	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/testkit/servertest"
	"github.com/gantrymq/gantry/internal/vnet"
	"github.com/gantrymq/gantry/internal/vnet/memnet"
	"github.com/gantrymq/gantry/remoting"
)

// route asks a name server; nil: it does not know the topic.
func route(t testing.TB, client *remoting.Client, addr, topic string) *remoting.TopicRouteData {
	t.Helper()
	resp, err := client.Invoke(t.Context(), addr, remoting.NewRequest(remoting.ReqGetRouteInfoByTopic, &remoting.RouteInfoRequest{Topic: topic}))
	if err != nil {
		t.Fatal(err)
	}
	if resp.Code == remoting.CodeTopicNotExist {
		return nil
	}
	return Body(t, resp, new(remoting.TopicRouteData))
}

// withNames puts a broker on host, and gives it name servers.
func withNames(host vnet.Network, addrs ...string) func(*Options) {
	return func(o *Options) { o.Network, o.Config.NameServers = host, addrs }
}

// startRegistered is startRig of a broker that has registered, as after Start.
func startRegistered(t testing.TB, change ...func(*Options)) *rig {
	t.Helper()
	r := startRig(t, change...)
	_ = r.b.registrar.RegisterAll(t.Context()) // what fails is tried again
	return r
}

// TestRegister: what the name servers know, and when.
func TestRegister(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host := memnet.New().Host()
		a, b := servertest.NameServer(t, host, "127.0.0.1:0"), servertest.NameServer(t, host, "127.0.0.1:0")
		names := []string{a.Addr().String(), b.Addr().String()}
		client := newClient(t, host)
		r := startRegistered(t, withNames(host, names[0], names[1], names[0]))
		want := func(topic string, perm int32) {
			t.Helper()
			for _, addr := range names {
				got := route(t, client, addr, topic)
				switch {
				case perm < 0 && got != nil:
					t.Errorf("%s: %s is still known: %+v", addr, topic, got)
				case perm >= 0 && (got == nil || got.QueueDatas[0].Perm != perm || got.BrokerDatas[0].BrokerAddrs[0] != r.b.Addr()):
					t.Errorf("%s: route of %s: %+v", addr, topic, got)
				}
			}
		}
		want("TBW102", 7)
		// The topic that a send makes, and the retry topic of a heartbeat, are known
		// when the answer is there.
		r.Send("FromSend", 0, "m")
		want("FromSend", 6)
		r.newPeer("c").Heartbeat("G", "FromSend")
		want("%RETRY%G", 6)
		r.CreateTopic("Made", 2)
		want("Made", 6)
		r.OK(remoting.ReqDeleteTopicInBroker, &remoting.TopicRequest{Topic: "Made"}, nil)
		// A name server keeps what is not registered any more, as upstream's does.

		r.OK(remoting.ReqUpdateBrokerConfig, nil, []byte("brokerPermission=4"))
		want("FromSend", 4)
		want("TBW102", 5)
		r.OK(remoting.ReqUpdateBrokerConfig, nil, []byte("brokerPermission=6"))
		want("FromSend", 6)

		// Many at the same time share rounds.
		before := a.Stats().Requests[remoting.ReqRegisterBroker]
		var wg sync.WaitGroup
		for i := range 40 {
			wg.Go(func() {
				h := SendHeader(name("Crowd", i), 0)
				req := remoting.NewRequest(remoting.ReqSendMessageV2, h)
				req.Body = []byte("m")
				if resp, err := r.Invoke(t.Context(), req); err != nil || resp.Code != 0 {
					t.Errorf("send: %v, %v", resp, err)
				}
				if route(t, client, names[0], h.Topic) == nil {
					t.Errorf("%s is not known", h.Topic)
				}
			})
		}
		wg.Wait()
		if n := a.Stats().Requests[remoting.ReqRegisterBroker] - before; n > 41 {
			t.Errorf("%d registrations for 40 topics", n)
		}
		stopBroker(t, r.b)
		want("TBW102", -1)
		synctest.Wait() // a request may be counted after its response is written
		if n := a.Stats().Requests[remoting.ReqUnregisterBroker]; n != 1 {
			t.Errorf("%d farewells", n)
		}
	})
}

// TestSecondMember: the second member of a group that begins at the same time as
// the first finds the retry topic, too.
func TestSecondMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host := memnet.New().Host()
		names := servertest.NameServer(t, host, "127.0.0.1:0")
		client := newClient(t, host)
		r := startRegistered(t, withNames(host, names.Addr().String()))
		r.CreateTopic("T", 1)
		for round := range 20 {
			var wg sync.WaitGroup
			for i := range 4 {
				p := r.newPeer(name("c", i))
				group := name("G", round)
				wg.Go(func() {
					p.Heartbeat(group, "T")
					if route(t, client, names.Addr().String(), "%RETRY%"+group) == nil {
						t.Errorf("member %d of %s: no route for its retry topic", i, group)
					}
				})
			}
			wg.Wait()
		}
	})
}

func TestRegisterZone(t *testing.T) {
	t.Setenv(zoneEnv, "east")
	synctest.Test(t, func(t *testing.T) {
		host := memnet.New().Host()
		client := newClient(t, host)
		for option, want := range map[string]string{"": "east", "west": "west"} {
			addr := servertest.NameServer(t, host, "127.0.0.1:0").Addr().String()
			startRegistered(t, withNames(host, addr), func(o *Options) { o.Zone = option })
			if got := route(t, client, addr, "TBW102").BrokerDatas[0].ZoneName; got != want {
				t.Errorf("Zone %q: registered in %q, want %q", option, got, want)
			}
		}
	})
}
