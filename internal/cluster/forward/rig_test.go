package forward

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/internal/vnet/memnet"
	"github.com/gantrymq/gantry/remoting"
)

// The requests of the tests, one of each kind.
const (
	reqStore  = remoting.ReqSendMessageV2
	reqChange = remoting.ReqUpdateConsumerOffset
	reqRead   = remoting.ReqPopMessage
	reqQuery  = remoting.ReqQueryConsumerOffset
)

// A member is a Forwarder with a server and a host of its own. It is its own Node, whose duty the test sets.
type member struct {
	*Forwarder
	name, addr string
	host       *memnet.Host
	server     *remoting.Server
	duty       atomic.Pointer[replica.Duty]
	stranger   atomic.Bool  // it takes nobody for a member
	hangs      atomic.Bool  // it serves requests without a response
	code       atomic.Int32 // of its responses as a master
	entered    atomic.Int64 // calls of Enter without their Leave
	refreshes  atomic.Int64
	warnings   lineCounter

	mu     sync.Mutex
	served []servedRequest
}

type servedRequest struct {
	body, signer string
	conn         *remoting.Conn
}

type lineCounter struct{ atomic.Int64 }

func (c *lineCounter) Write(line []byte) (int, error) {
	c.Add(1)
	return len(line), nil
}

func (m *member) Duty() replica.Duty { return *m.duty.Load() }
func (m *member) Leave()             { m.entered.Add(-1) }

func (m *member) Enter() bool {
	own := m.Duty().Own
	if own {
		m.entered.Add(1)
	}
	return own
}

func (m *member) CheckMember(context.Context, netip.Addr) error {
	if m.stranger.Load() {
		return errors.New("unknown address")
	}
	return nil
}

func (m *member) lead(epoch int32)  { m.duty.Store(&replica.Duty{Own: true, Epoch: epoch}) }
func (m *member) pause(epoch int32) { m.duty.Store(&replica.Duty{Switching: true, Epoch: epoch}) }

func (m *member) follow(master string, epoch int32) {
	m.duty.Store(&replica.Duty{Master: master, Epoch: epoch})
}

// own responds with the member's name. Like a broker, it stores nothing unless it is the master.
func (m *member) own(_ context.Context, c *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
	if !m.Duty().Own {
		return remoting.NewResponse(remoting.CodeSlaveNotAvailable, m.name+" as a slave"), nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.served = append(m.served, servedRequest{string(cmd.Body), cmd.Ext.Value("signer"), c})
	if m.hangs.Load() {
		return remoting.Later, nil
	}
	return remoting.NewResponse(m.code.Load(), m.name), nil
}

// requests returns what the member has served once all is quiet.
func (m *member) requests() []servedRequest {
	synctest.Wait()
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.served)
}

func (m *member) bodies() (all []string) {
	for _, r := range m.requests() {
		all = append(all, r.body)
	}
	return all
}

// A group has the master a of epoch 1, its slaves b and c, and a client that takes b for the master.
type group struct {
	t       *testing.T
	net     *memnet.Net
	hosts   int
	a, b, c *member
	client  *remoting.Client
	conn    *remoting.Conn
	pushed  chan int32 // the codes of the requests that the client gets
}

func withGroup(t *testing.T, test func(*testing.T, *group)) {
	synctest.Test(t, func(t *testing.T) {
		g := &group{t: t, net: memnet.New(), pushed: make(chan int32, 8)}
		g.a, g.b, g.c = g.start("a"), g.start("b"), g.start("c")
		g.a.lead(1)
		g.b.follow(g.a.addr, 1)
		g.c.follow(g.a.addr, 1)
		mux := remoting.NewMux()
		mux.Handle(func(_ context.Context, _ *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
			g.pushed <- cmd.Code
			return remoting.NewResponse(remoting.CodeSuccess, "client"), nil
		}, remoting.ReqCheckTransactionState, remoting.ReqPushReplyMessageToClient)
		g.client = remoting.NewClient(remoting.ClientOptions{Options: remoting.Options{Network: g.newHost(), Mux: mux}})
		defer g.client.Close()
		g.conn = must(g.client.Conn(t.Context(), g.b.addr))
		test(t, g)
	})
}

func (g *group) newHost() *memnet.Host {
	g.hosts++
	return g.net.Host("10.0.0." + strconv.Itoa(g.hosts))
}

func (g *group) start(name string) *member {
	m := &member{name: name, host: g.newHost()}
	sign := func(req *remoting.Command) *remoting.Command {
		req.Ext.Set("signer", name)
		return req
	}
	m.Forwarder = New(Env{
		Admits: func(netip.AddrPort) bool { return true },
		Node:   m, Refresh: func() { m.refreshes.Add(1) }, Open: true, Log: slog.New(slog.NewTextHandler(&m.warnings, nil)),
		Client: remoting.ClientOptions{Options: remoting.Options{Network: m.host, Sign: sign}},
	})
	g.t.Cleanup(func() {
		m.Wait()
		if n, turns := m.entered.Load(), m.turns.Load(); n != 0 || turns != 0 {
			g.t.Errorf("%s: %d requests have not left, and %d turns have not ended", name, n, turns)
		}
	})
	mux := remoting.NewMux()
	for code, kind := range map[int32]Kind{reqStore: Store, reqChange: Change, reqRead: Read, reqQuery: Query} {
		mux.Handle(m.Wrap(kind, m.own, isInline), code)
	}
	mux.Handle(func(ctx context.Context, c *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
		m.NoteProducer(c, cmd)
		return m.own(ctx, c, cmd)
	}, remoting.ReqHeartBeat)
	mux.Handle(func(ctx context.Context, c *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
		if cmd.Ext.Value("signer") == "" {
			return nil, remoting.Errorf(remoting.CodeNoPermission, "not signed")
		}
		return m.Begin(ctx, c, cmd)
	}, remoting.ReqBeginForwarding)
	m.server, m.addr = g.serve(m.host, mux)
	return m
}

func isInline(cmd *remoting.Command) bool { return cmd.Code == reqStore || cmd.Code == reqChange }

func (g *group) serve(host *memnet.Host, mux *remoting.Mux) (*remoting.Server, string) {
	server := must(remoting.NewServer(remoting.ServerOptions{Options: remoting.Options{Mux: mux, Inline: isInline}}))
	l := must(host.Listen(netip.AddrPortFrom(host.Addr(), 10911).String()))
	go server.Serve(l)
	g.t.Cleanup(func() { _ = server.Close() })
	return server, l.Addr().String()
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func requestOf(code int32, body string, fields ...string) *remoting.Command {
	req := remoting.NewRequest(code, nil)
	req.Body = []byte(body)
	for pair := range slices.Chunk(fields, 2) {
		req.Ext.Set(pair[0], pair[1])
	}
	return req
}

// begin sends a request of the client to b.
func (g *group) begin(code int32, body string, fields ...string) remoting.Call {
	return must(g.conn.Begin(requestOf(code, body, fields...)))
}

// want waits for a response whose remark begins with a text, and returns how long that took.
func (g *group) want(call remoting.Call, remark string) time.Duration {
	g.t.Helper()
	began := time.Now()
	ctx, cancel := context.WithTimeout(g.t.Context(), time.Minute)
	defer cancel()
	if resp, err := call.Wait(ctx); err != nil || !strings.HasPrefix(resp.Remark, remark) {
		g.t.Fatalf("response %v, %v, want the remark %q", resp, err, remark)
	}
	return time.Since(began)
}

// beginNumbers sends n requests whose bodies count up.
func (g *group) beginNumbers(n int) (calls []remoting.Call, bodies []string) {
	for i := range n {
		bodies = append(bodies, strconv.Itoa(i))
		calls = append(calls, g.begin([]int32{reqStore, reqChange}[i%2], bodies[i]))
	}
	return calls, bodies
}
