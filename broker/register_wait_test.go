package broker

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/registrar"
	"github.com/gantrymq/gantry/internal/vnet/memnet"
	"github.com/gantrymq/gantry/remoting"
)

// fakeNames are name servers that take their time.
type fakeNames struct {
	t   testing.TB
	use func(*Options) // gives them to a broker

	mu    sync.Mutex
	known map[string][]string // topics that were registered, by server
}

const (
	down = time.Duration(-1) // refuses connections
	hang = 1000 * time.Hour  // accepts them and never answers
)

// startFakeNames starts servers, each of which takes that long for a response.
func startFakeNames(t testing.TB, servers map[string]time.Duration) *fakeNames {
	f := &fakeNames{t: t, known: make(map[string][]string)}
	host := memnet.New().Host()
	var addrs []string
	for server, wait := range servers {
		if wait == down {
			addrs = append(addrs, "127.0.0.1:9876")
		} else {
			addrs = append(addrs, serveMux(t, host, f.mux(server, wait)))
		}
	}
	f.use = withNames(host, addrs...)
	return f
}

func (f *fakeNames) mux(server string, wait time.Duration) *remoting.Mux {
	mux := remoting.NewMux()
	mux.Handle(func(ctx context.Context, _ *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
		if !base.Sleep(ctx, wait) {
			return nil, nil
		}
		if cmd.Code == remoting.ReqRegisterBroker {
			f.learn(server, cmd)
		}
		return remoting.NewResponse(remoting.CodeSuccess, ""), nil
	}, remoting.ReqRegisterBroker, remoting.ReqUnregisterBroker)
	return mux
}

func (f *fakeNames) learn(server string, cmd *remoting.Command) {
	body, err := remoting.DecodeRegisterBroker(cmd.Body, false, cmd.Version)
	if err != nil {
		f.t.Error(err)
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.known[server] = nil
	for _, topic := range body.Topics.Topics {
		f.known[server] = append(f.known[server], topic.TopicName)
	}
}

func (f *fakeNames) knows(server, topic string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Contains(f.known[server], topic)
}

// took is how long do runs, in the bubble's time: 0 when it does not wait.
func took(do func()) time.Duration {
	start := time.Now()
	do()
	return time.Since(start)
}

// TestNameServersThatHang: only the requests that make a topic wait for name
// servers, for less than the clients' timeout, and other requests continue.
func TestNameServersThatHang(t *testing.T) {
	for name, servers := range map[string]map[string]time.Duration{
		"silent":                   {"a": hang},
		"slow":                     {"a": 5 * time.Second},
		"down":                     {"a": down},
		"one silent of several":    {"a": 0, "b": hang, "c": 100 * time.Millisecond},
		"one down of several":      {"a": 0, "b": down, "c": 0},
		"several silent, one good": {"a": hang, "b": hang, "c": hang, "d": 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { nameServersHang(t, servers) })
		})
	}
}

func nameServersHang(t *testing.T, servers map[string]time.Duration) {
	names := startFakeNames(t, servers)
	r := startRegistered(t, names.use)
	r.CreateTopic("Old", 1)
	old := []*Peer{r.newPeer("old1"), r.newPeer("old2")}
	for _, p := range old {
		p.Heartbeat("G", "Old")
	}
	time.Sleep(3 * time.Second)

	var makers sync.WaitGroup
	for id, request := range map[string]func(*Peer){
		"sender":   func(p *Peer) { p.Send("New", 0, "m") },
		"consumer": func(p *Peer) { p.Heartbeat("NewGroup", "Old") },
		"admin":    func(p *Peer) { p.CreateTopic("ByHand", 1) },
	} {
		p := r.newPeer(id)
		makers.Go(func() {
			if d := took(func() { request(p) }); d > registrar.Patience {
				t.Errorf("the request of the %s took %v", id, d)
			}
		})
	}
	time.Sleep(time.Millisecond) // they have begun
	for range 4 {
		for _, p := range old {
			for what, request := range map[string]func(){
				"heartbeat of a consumer": func() { p.Heartbeat("G", "Old") },
				"heartbeat of a producer": func() { p.Heartbeat("PG") },
				"send":                    func() { p.Send("Old", 0, "m") },
				"commit":                  func() { p.Commit("G", "Old", 0, 1) },
			} {
				if d := took(request); d > 0 {
					t.Errorf("the %s waited %v for what others need", what, d)
				}
			}
		}
		time.Sleep(300 * time.Millisecond)
	}
	makers.Wait()
	// Once a request has waited in vain, the next ones do not.
	if d := took(func() {
		for i := range 10 {
			r.Peer.Send(name("More", i), 0, "m")
		}
	}); d > 2*registrar.Patience {
		t.Errorf("10 new topics took %v", d)
	}
	time.Sleep(time.Minute)
	for server, wait := range servers {
		if wait != down && wait != hang && !names.knows(server, "More9") {
			t.Errorf("name server %s never learnt of a topic", server)
		}
	}
	if d := took(func() { stopBroker(t, r.b) }); d > registrar.Patience {
		t.Errorf("the shutdown took %v", d)
	}
}
