package proxy

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/api/gateway"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/rpc/handler"
	"github.com/gantrymq/gantry/internal/rpc/nameservers"
	"github.com/gantrymq/gantry/internal/rpc/refused"
	"github.com/gantrymq/gantry/internal/vnet"
	"github.com/gantrymq/gantry/remoting"
)

// drainTime is how long the requests of a client may still take after it has gone, or when the
// relay stops. Clients give up by then.
const drainTime = 3 * time.Second

// RelayOptions are what a Relay is started with.
type RelayOptions struct {
	Listen string
	// Host is the one in routes. "": the address at which the client has reached the relay.
	Host string
	// Port is the one in routes. 0: that of Listen.
	Port int
	// Server has TLS, access control and the server for gRPC clients, who may use this port too.
	Server remoting.ServerOptions
	// Cluster finds the brokers. Its Client signs only the relay's own requests.
	Cluster Options
	Local   *LocalBroker // nil: the process has none
	// LendsRights serves a client with the rights of the relay where the client would otherwise be
	// rejected, as RocketMQ's proxy does. It is for the port that stands in for that proxy's.
	LendsRights bool
	// Refused gets the clients that the relay turns away. It may be nil.
	Refused *refused.Record
}

// A LocalBroker is the broker in the process of a relay, which reaches it without the network.
type LocalBroker struct {
	Name     string
	Addr     func() string // in the routes of name servers
	IsMaster func() bool
	Serve    func(net.Conn) // takes the connection's RemoteAddr for the client's, and returns at once
}

// inProcess stands for the address of the LocalBroker.
const inProcess = "this process"

// A Relay is one port for all brokers, like that of RocketMQ's proxy for remoting clients. They
// take it for their name server, and are told that all brokers are at this port too.
//
// Each client connection is a session, which has a lane to each broker: a connection of its own
// to the master. Requests pass unchanged and in order. So brokers see the client's signature, can
// call it back, and notice when it is gone. The comment of session.open says how they see its address.
type Relay struct {
	Addr   *net.TCPAddr
	Failed <-chan error // receives the error of a failed listener

	opts    RelayOptions
	log     *slog.Logger
	server  *remoting.Server
	cluster *Cluster
	running sync.WaitGroup

	sessions       atomic.Int64
	mastersChanged base.Broadcast
	checks         checks
	surveys        cache[survey] // under the key ""
	takesPreamble  sync.Map      // the addresses of the brokers that took one last time
	failures       base.RefusalLog

	polls    context.Context // ends at shutdown
	endPolls context.CancelFunc
}

// StartRelay listens and serves until Shutdown.
func StartRelay(o RelayOptions) (*Relay, error) {
	l, err := vnet.OrOS(o.Cluster.Client.Network).Listen(o.Listen)
	if err != nil {
		return nil, err
	}
	failed := make(chan error, 1)
	r := &Relay{Addr: l.Addr().(*net.TCPAddr), Failed: failed, opts: o, log: base.LoggerOrDiscard(o.Server.Logger)}
	o.Server.Mux, o.Server.Inline = r.mux(), keepsOrder
	if o.Refused != nil {
		o.Server.OnRefusal = r.noteRefusal
	}
	if o.Server.GRPC != nil && o.withholdsRights() {
		o.Server.GRPC = r.gated(o.Server.GRPC)
	}
	o.Server.OnConnect = func(c *remoting.Conn) {
		r.sessions.Add(1)
		c.SetValue(&session{relay: r, conn: c, lanes: make(map[string]*lane)})
	}
	o.Server.OnClose = func(*remoting.Conn, error) { r.sessions.Add(-1) }
	if r.server, err = remoting.NewServer(o.Server); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	r.polls, r.endPolls = context.WithCancel(context.Background())
	r.cluster = New(o.lookUpOptions())
	r.surveys.fetch, r.surveys.spawn, r.surveys.keep = r.fetchSurvey, r.cluster.spawn, r.keepSurvey
	r.cluster.spawn(r.watchMasters)
	r.running.Go(func() {
		if err := r.server.Serve(l); err != nil && !errors.Is(err, remoting.ErrClosed) {
			failed <- err
		}
	})
	return r, nil
}

// Shutdown ends the long polls, lets the other requests finish, and closes all connections.
func (r *Relay) Shutdown(ctx context.Context) {
	r.endPolls()
	ctx, cancel := context.WithTimeout(ctx, drainTime)
	defer cancel()
	_ = r.server.Shutdown(ctx) // a timeout only cuts clients off
	_ = r.server.Close()       // it never fails
	r.running.Wait()
	r.cluster.Close()
}

// Advertised returns the address in the routes of a client that has reached the relay at an IP address.
func (r *Relay) Advertised(reached netip.Addr) string {
	return net.JoinHostPort(cmp.Or(r.opts.Host, reached.Unmap().String()), strconv.Itoa(cmp.Or(r.opts.Port, r.Addr.Port)))
}

// masters returns the last known address of each broker's master, or "" for a broker without one.
func (r *Relay) masters() map[string]string {
	all := make(map[string]string)
	maps.Copy(all, r.cluster.masters.last(""))
	if l := r.opts.Local; l != nil && (l.IsMaster() || all[l.Name] == l.Addr()) {
		all[l.Name] = inProcess
	}
	return all
}

// watchMasters tells the lanes when a broker has another master. A client cannot notice that,
// because its routes stay the same.
func (r *Relay) watchMasters(ctx context.Context) {
	var last map[string]string
	base.Every(ctx.Done(), watchInterval, func() {
		if r.sessions.Load() == 0 {
			return
		}
		r.cluster.masters.renew("")
		if now := r.masters(); !maps.Equal(now, last) {
			last = now
			r.mastersChanged.Wake()
		}
	})
}

// route answers 105 GET_ROUTEINFO_BY_TOPIC with the relay's address in place of the brokers'.
func (r *Relay) route(ctx context.Context, client *remoting.Conn, req *remoting.Command) (*remoting.Command, error) {
	ask := refused.MarkRelayed(nameservers.RouteRequest(req.Ext.Value("topic")), req, client.RemoteAddr())
	for _, field := range []string{remoting.FieldZoneMode, remoting.FieldZoneName} {
		if value, ok := req.Ext.Get(field); ok {
			ask.Ext.Set(field, value)
		}
	}
	if r.opts.withholdsRights() {
		ask = asClient(ask, req)
	}
	resp, err := r.lookUpRoute(ctx, ask)
	if err != nil {
		return nil, err
	}
	if resp = copyOf(resp); resp.Code != remoting.CodeSuccess {
		return resp, nil
	}
	var route remoting.TopicRouteData
	if err := remoting.DecodeBody(resp.Body, &route); err != nil {
		return nil, err
	}
	own, known, outdated := r.Advertised(client.LocalAddr().Addr()), r.cluster.masters.last(""), false
	// During a failover the topic may have no master at all. Apache's Go producer would then fail every send
	// until it next asks, 30 seconds later. So the route looks as it will after the election.
	hasMaster := slices.ContainsFunc(route.BrokerDatas, func(b remoting.BrokerData) bool { return b.BrokerAddrs[0] != "" })
	for i := range route.BrokerDatas {
		b := &route.BrokerDatas[i]
		master := b.BrokerAddrs[0]
		outdated = outdated || master != "" && master != known[b.BrokerName]
		if master != "" || !hasMaster {
			// Clients send a heartbeat for each address, and the relay passes each to all masters.
			b.BrokerAddrs = map[int64]string{0: own}
		}
		for id := range b.BrokerAddrs {
			b.BrokerAddrs[id] = own
		}
	}
	if outdated { // the client is about to use a master that the relay does not know yet
		_, _ = r.cluster.masters.getFresh(ctx, "") // after an error its requests are rejected, and it tries again
	}
	resp.Body = handler.EncodeRoute(req, &route)
	return resp, nil
}

// lookUpRoute passes the request for a route to the name servers. While the brokers of the topic are
// offline, it fails in place of their TOPIC_NOT_EXIST; see doubtAbsence.
func (r *Relay) lookUpRoute(ctx context.Context, ask *remoting.Command) (*remoting.Command, error) {
	resp, err := r.cluster.names.InvokeRoute(ctx, ask)
	if err != nil || resp.Code != remoting.CodeTopicNotExist {
		return resp, err
	}
	switch err := r.cluster.doubtAbsence(ctx, ask.Ext.Value("topic")); {
	case errors.Is(err, gateway.ErrTopicUnknown): // a producer may create it at another broker
		return resp, nil
	case err != nil:
		return nil, unavailable("%.500s", err)
	}
	return r.cluster.names.InvokeRoute(ctx, ask) // a broker may have registered meanwhile
}

// copyOf returns cmd without what ties it to its connection.
func copyOf(cmd *remoting.Command) *remoting.Command {
	return &remoting.Command{
		Code: cmd.Code, Language: cmd.Language, Version: cmd.Version, Flag: cmd.Flag, Remark: cmd.Remark, Ext: cmd.Ext, Body: cmd.Body, Header: cmd.Header,
	}
}
