package registrar

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/statictopic"
	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/internal/vnet/memnet"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// limit is how long a test waits for something that has to happen.
const limit = 20 * time.Second

// A rig is the registrar of a master whose topics are in memory.
type rig struct {
	Registrar
	t          *testing.T
	permission atomic.Int32
	role       atomic.Pointer[replica.Role]
}

func startRig(t *testing.T, host *memnet.Host, timeout time.Duration, nameServers ...string) *rig {
	t.Helper()
	return startRigWith(t, host, timeout, nameServers, func(*Env) {})
}

func startRigWith(t *testing.T, host *memnet.Host, timeout time.Duration, nameServers []string, change func(*Env)) *rig {
	t.Helper()
	fsys, log := memfs.New(), slog.New(slog.DiscardHandler)
	topics, err := metadata.OpenTopics(fsys, "/config", metadata.Defaults{ClusterName: "C", BrokerName: "b", DefaultTopicQueueNums: 1}, log)
	if err != nil {
		t.Fatal(err)
	}
	static, err := statictopic.Open(fsys, "/config", log)
	if err != nil {
		t.Fatal(err)
	}
	cfg := settings.RegisterTimeout.With(settings.RegisterPeriod.With(new(settings.Values), time.Minute), timeout)
	cfg = settings.NameServerAddrs.With(cfg, nameServers)
	r := &rig{t: t}
	r.permission.Store(remoting.PermRead | remoting.PermWrite)
	r.role.Store(&replica.Role{Master: true})
	env := Env{
		Client:      remoting.ClientOptions{Options: remoting.Options{Network: host}},
		ClusterName: "C", BrokerName: "b", Addr: func() string { return "127.0.0.1:1" }, HAAddr: func() string { return "127.0.0.1:2" },
		Topics: topics, Static: static, Role: func() replica.Role { return *r.role.Load() },
		LogRange:    func() (first, end message.PhysicalOffset) { return 0, 0 },
		CheckMaster: func(context.Context, string) error { return nil },
		Settings:    func() *settings.Values { return settings.BrokerPermission.With(cfg, r.permission.Load()) },
		Patience:    limit, Log: log,
	}
	change(&env)
	r.Start(env)
	t.Cleanup(func() { _ = r.Stop(context.Background()) }) // a name server may be gone
	return r
}

// createTopic adds a topic and waits for the name servers, as a request does.
func (r *rig) createTopic(name string) {
	r.t.Helper()
	if err := r.env.Topics.CreatePopRetry(name); err != nil {
		r.t.Fatal(err)
	}
	r.AwaitTopic(r.t.Context(), r.env.Topics.Changes())
}

func (r *rig) registerAll() {
	r.t.Helper()
	if err := r.RegisterAll(r.t.Context()); err != nil {
		r.t.Fatal(err)
	}
}

// ask sends a request that has to succeed, on a connection of its own.
func ask(t *testing.T, host *memnet.Host, addr string, req *remoting.Command, body remoting.Body) {
	t.Helper()
	client := remoting.NewClient(remoting.ClientOptions{Options: remoting.Options{Network: host}})
	defer client.Close()
	if _, err := call.Via(client).Within(limit).Call(t.Context(), addr, req, body); err != nil {
		t.Fatal(err)
	}
}

func waitFor(t *testing.T, done func() bool) {
	t.Helper()
	for end := time.Now().Add(limit); !done(); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("the condition did not come true")
		}
	}
}

// serveMux serves mux until the test ends, and returns the address.
func serveMux(t testing.TB, host *memnet.Host, mux *remoting.Mux) string {
	t.Helper()
	srv, err := remoting.NewServer(remoting.ServerOptions{Options: remoting.Options{Mux: mux}})
	if err != nil {
		t.Fatal(err)
	}
	l, err := host.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	go srv.Serve(l)
	t.Cleanup(func() { srv.Close() })
	return l.Addr().String()
}
