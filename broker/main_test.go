package broker

import (
	"context"
	"fmt"
	"net"
	"slices"
	"testing"

	"go.uber.org/goleak"

	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/internal/vnet"
	"github.com/gantrymq/gantry/internal/vnet/memnet"
	"github.com/gantrymq/gantry/remoting"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// A rig is a broker without listeners: its clients connect by pipes. Its files are in
// memory, and so is the network in which it looks for other servers. It belongs in a
// bubble of package synctest.
type rig struct {
	t testing.TB
	b *Broker
	*Peer
}

// smallOptions are those of a broker with small files in memory. A nil network is the operating system's.
func smallOptions(network vnet.Network) Options {
	return Options{Dir: "/store", Config: NewConfig(), FS: memfs.New(), Network: network, Store: SmallStore()}
}

// startRig starts a broker that stops with the test. Zero options are small.
func startRig(t testing.TB, change ...func(*Options)) *rig {
	t.Helper()
	opts := smallOptions(memnet.New().Host())
	opts.Config.ListenPort = 10911
	opts.Logger = PanicLog(t)
	for _, f := range change {
		f(&opts)
	}
	r := &rig{t: t, b: openRig(t, opts)}
	r.Peer = r.newPeer("")
	return r
}

// openRig is Start without ports.
func openRig(t testing.TB, opts Options) *Broker {
	t.Helper()
	b, err := tryRig(opts)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { stopBroker(t, b) })
	return b
}

func tryRig(opts Options) (*Broker, error) {
	b, err := newBroker(opts)
	if err != nil {
		return nil, err
	}
	ctx := context.Background()
	if err := b.resolve(ctx, &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: opts.Config.ListenPort}); err != nil {
		return nil, err
	}
	if err := b.open(ctx); err != nil {
		return nil, err
	}
	return b, b.serve()
}

func stopBroker(t testing.TB, b *Broker) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), Limit)
	defer cancel()
	if err := b.Shutdown(ctx); err != nil && b.store.Stats().Failure == nil {
		t.Errorf("shutdown: %v", err)
	}
}

// restart stops the broker cleanly and starts another one on its files.
func (r *rig) restart(change ...func(*Options)) {
	r.t.Helper()
	opts := r.b.opts
	opts.Config = *r.b.config()
	for _, f := range change {
		f(&opts)
	}
	r.Peer.Close()
	stopBroker(r.t, r.b)
	r.b = openRig(r.t, opts)
	r.Peer = r.newPeer("")
}

// crash lets the machine go down with whatever is not on its disk, and starts
// again. The file system has to be crashable.
func (r *rig) crash(policy memfs.Policy, change ...func(*Options)) {
	r.t.Helper()
	opts := r.b.opts
	opts.Config = *r.b.config()
	opts.FS = r.b.opts.FS.(*memfs.FS).CrashClone(policy)
	for _, f := range change {
		f(&opts)
	}
	r.Peer.Close()
	stopBroker(r.t, r.b) // writes into the abandoned file system
	r.b = openRig(r.t, opts)
	r.Peer = r.newPeer("")
}

// newPeer returns a client with a connection of its own, which ends with the test.
func (r *rig) newPeer(id string) *Peer {
	p := NewPeer(r.t, id, Pipe(func(c net.Conn) { r.b.server.ServeConn(c) }), nil)
	r.t.Cleanup(p.Close)
	return p
}

// Send is that of a Peer, and waits until the message can be pulled.
func (r *rig) Send(topic string, queue int32, text string, props ...string) *remoting.SendMessageResponse {
	r.t.Helper()
	resp := r.Peer.Send(topic, queue, text, props...)
	r.dispatched()
	return resp
}

// dispatched waits until what was stored can be pulled and queried.
func (r *rig) dispatched() {
	r.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), Limit)
	defer cancel()
	if err := r.b.store.WaitDispatched(ctx); err != nil {
		r.t.Fatal(err)
	}
}

// name numbers things, so that names differ.
func name(prefix string, i int) string { return fmt.Sprintf("%s%d", prefix, i) }

// visible are the bodies that consumers of a topic see.
func (r *rig) visible(topic string) []string {
	r.t.Helper()
	r.dispatched()
	got := r.Bodies(topic, 0, 0)
	slices.Sort(got)
	return got
}

func (r *rig) wantVisible(topic string, want ...string) {
	r.t.Helper()
	if got := r.visible(topic); !slices.Equal(got, want) {
		r.t.Errorf("visible are %q, want %q", got, want)
	}
}

func (r *rig) wantOpen(n int) {
	r.t.Helper()
	if got := r.b.ops.Transactions().Stats().Open; got != n {
		r.t.Errorf("%d transactions are open, want %d", got, n)
	}
}

// configure changes settings of the broker, and returns how to change them back.
func (r *rig) configure(settings map[string]string) (undo func()) {
	r.t.Helper()
	old := r.b.config()
	next := *old
	for name, value := range settings {
		if err := next.Set(name, value); err != nil {
			r.t.Fatal(err)
		}
	}
	r.b.setConfig(&next)
	return func() { r.b.setConfig(old) }
}

// freePort listens on a port of the loopback address until the test ends.
func freePort(t testing.TB, host vnet.Network) net.Listener {
	t.Helper()
	l, err := host.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return l
}

// serveMux serves mux on a free port until the test ends, and returns the address.
func serveMux(t testing.TB, host vnet.Network, mux *remoting.Mux) string {
	t.Helper()
	server, err := remoting.NewServer(remoting.ServerOptions{Options: remoting.Options{Mux: mux}})
	if err != nil {
		t.Fatal(err)
	}
	l := freePort(t, host)
	go server.Serve(l)
	t.Cleanup(func() { _ = server.Close() })
	return l.Addr().String()
}

// newClient returns a client on host, which ends with the test.
func newClient(t testing.TB, host vnet.Network) *remoting.Client {
	client := remoting.NewClient(remoting.ClientOptions{Options: remoting.Options{Network: host}})
	t.Cleanup(func() { _ = client.Close() })
	return client
}
