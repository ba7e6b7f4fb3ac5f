package namesrv

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/base/malformed"
	"github.com/gantrymq/gantry/internal/rpc/handler"
	"github.com/gantrymq/gantry/internal/rpc/ownreq"
	"github.com/gantrymq/gantry/internal/rpc/refused"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/internal/vnet"
	"github.com/gantrymq/gantry/remoting"
)

// A Server is a running name server (upstream: NamesrvController).
type Server struct {
	log     *slog.Logger
	started time.Time
	routes  *routeTable
	kv      *kvConfig
	product *productEnv     // nil: unknown topics are not looked up elsewhere
	access  *access.Control // nil: off
	server  *remoting.Server
	addr    netip.AddrPort

	// options are replaced as a whole by 318, holding configMu.
	options  atomic.Pointer[Options]
	configMu sync.Mutex
	keeper   settings.Keeper

	missing base.RefusalLog // of routes
	leftOut base.RefusalLog // of topics in registrations

	malformed malformed.Record
	refused   refused.Record // requests for routes, and registrations
	roster    rosterFile

	requests      map[int32]*atomic.Uint64 // by code; no key is added after start
	otherRequests atomic.Uint64

	failed   chan error // what ended the listener, if not Shutdown
	stop     chan struct{}
	running  sync.WaitGroup // accepting, looking for silent brokers, and saving the roster
	shutdown struct {
		once sync.Once
		err  error
	}
}

// Start starts a name server, which serves when it returns. Cancelling ctx later
// has no effect; the caller has to call Shutdown. Without opts.Listen,
// only this machine reaches the server.
func Start(ctx context.Context, opts Options) (*Server, error) {
	s, err := newServer(opts)
	if err != nil {
		return nil, err
	}
	opts = *s.options.Load()
	l, err := vnet.OrOS(opts.Network).Listen(opts.Listen)
	if err != nil {
		s.server.Close()
		return nil, fmt.Errorf("name server: %w", err)
	}
	s.setAddr(l.Addr())
	s.keeper.Prune()
	s.product = newProductEnv(&opts)
	s.running.Go(func() {
		if err := s.server.Serve(l); err != nil && !errors.Is(err, remoting.ErrClosed) {
			s.failed <- err
		}
	})
	s.running.Go(func() { base.Every(s.stop, opts.ScanNotActiveBrokerInterval, s.expire) })
	s.running.Go(s.keepRoster)
	if opts.Control == nil {
		s.running.Go(func() { s.access.Watch(s.stop) })
	}
	s.log.Info("name server started", "addr", s.addr, "kvConfig", s.kv.path)
	return s, nil
}

// newServer returns a server that does not listen and does not look for silent
// brokers.
func newServer(opts Options) (*Server, error) {
	if err := opts.Validate(); err != nil {
		return nil, err
	}
	opts = opts.withDefaults()
	kv, err := openKVConfig(opts.FS, opts.Dir, opts.kvConfigPath(), opts.Logger)
	if err != nil {
		return nil, fmt.Errorf("name server: %w", err)
	}
	s := &Server{
		log:      opts.Logger,
		started:  time.Now(),
		routes:   newRouteTable(opts.Logger, time.Now, defaultBounds),
		kv:       kv,
		requests: make(map[int32]*atomic.Uint64),
		failed:   make(chan error, 1),
		stop:     make(chan struct{}),
	}
	if err := s.loadRoster(opts.FS, opts.Dir); err != nil {
		return nil, fmt.Errorf("name server: %w", err)
	}
	s.keeper = settings.Keeper{ConfigFile: opts.ConfigFile, Overrides: opts.Overrides, FS: opts.FS, Dir: opts.Dir, Log: opts.Logger}
	if err := s.keeper.Restore(opts.target()); err != nil {
		return nil, fmt.Errorf("name server: %w", err)
	}
	s.options.Store(&opts)
	if s.access, err = openAccess(&opts); err != nil {
		return nil, fmt.Errorf("name server: %w", err)
	}
	mux := s.mux()
	if opts.Machine != nil {
		opts.Machine.AddHandlers(mux)
	}
	if s.access != nil {
		s.access.Handle(mux, "namesrv", opts.Listen)
	}
	s.access.LogChanges(mux, s.log)
	for _, code := range mux.Codes() {
		s.requests[code] = new(atomic.Uint64)
	}
	ro := opts.remoting(mux)
	ro.OnClose = func(c *remoting.Conn, _ error) { s.routes.ownerGone(c) }
	ro.Observe, ro.Admit, ro.Malformed = s.observe, s.admit(), &s.malformed
	ro.OnRefusal = s.noteRefusal
	neverWaits := ro.Inline
	ro.Inline = func(req *remoting.Command) bool { return neverWaits(req) && !s.hasJustStarted() }
	if s.server, err = remoting.NewServer(ro); err != nil {
		return nil, fmt.Errorf("name server: %w", err)
	}
	return s, nil
}

// setAddr notes where the server listens, also for 319.
func (s *Server) setAddr(a net.Addr) {
	if t, ok := a.(*net.TCPAddr); ok {
		p := t.AddrPort()
		s.addr = netip.AddrPortFrom(p.Addr().Unmap(), p.Port())
	}
	opts := *s.options.Load()
	host, _, _ := net.SplitHostPort(opts.Listen) // validated
	opts.Listen = net.JoinHostPort(host, fmt.Sprint(s.addr.Port()))
	s.options.Store(&opts)
}

// mux returns the handlers of all request codes.
func (s *Server) mux() *remoting.Mux {
	m := remoting.NewMux()
	m.Handle(handler.WithHeader(s.putKVConfig), remoting.ReqPutKVConfig)
	m.Handle(handler.WithHeader(s.getKVConfig), remoting.ReqGetKVConfig)
	m.Handle(handler.WithHeader(s.deleteKVConfig), remoting.ReqDeleteKVConfig)
	m.Handle(handler.WithHeader(s.getKVListByNamespace), remoting.ReqGetKVListByNamespace)
	m.Handle(handler.WithRequest(s.registerBroker), remoting.ReqRegisterBroker)
	m.Handle(handler.WithRequest(s.unregisterBroker), remoting.ReqUnregisterBroker)
	m.Handle(handler.WithHeader(s.brokerHeartbeat), remoting.ReqBrokerHeartbeat)
	m.Handle(handler.WithRequest(s.queryDataVersion), remoting.ReqQueryDataVersion)
	m.Handle(s.getRouteInfoByTopic, remoting.ReqGetRouteInfoByTopic)
	m.Handle(s.getBrokerClusterInfo, remoting.ReqGetBrokerClusterInfo)
	m.Handle(handler.WithHeader(s.wipeWritePerm), remoting.ReqWipeWritePermOfBroker)
	m.Handle(handler.WithHeader(s.addWritePerm), remoting.ReqAddWritePermOfBroker)
	m.Handle(s.getAllTopics, remoting.ReqGetAllTopicListFromNameServer)
	m.Handle(s.getTopicsByCluster, remoting.ReqGetTopicsByCluster)
	m.Handle(s.getSystemTopics, remoting.ReqGetSystemTopicListFromNS)
	m.Handle(s.getUnitTopics, remoting.ReqGetUnitTopicList, remoting.ReqGetHasUnitSubTopicList, remoting.ReqGetHasUnitSubUnunitTopicList)
	m.Handle(handler.WithRequest(s.deleteTopic), remoting.ReqDeleteTopicInNamesrv)
	m.Handle(handler.WithRequest(s.registerTopic), remoting.ReqRegisterTopicInNamesrv)
	m.Handle(ownreq.Serve(ownreq.RetireBroker, s.retireBroker))
	m.Handle(s.updateConfig, remoting.ReqUpdateNamesrvConfig)
	m.Handle(s.getConfig, remoting.ReqGetNamesrvConfig)
	return m
}

func (s *Server) observe(_ *remoting.Conn, req *remoting.Command, _ int32, _ time.Duration) {
	if n := s.requests[req.Code]; n != nil {
		n.Add(1)
	} else {
		s.otherRequests.Add(1)
	}
}

// expire removes silent brokers and closes their connections, so that one that
// was only hung notices.
func (s *Server) expire() {
	for _, o := range s.routes.expire() {
		o.Close()
	}
}

// Failed receives an error when the listener failed for good: the server accepts
// no more connections and is to be shut down.
func (s *Server) Failed() <-chan error { return s.failed }

// Malformed returns the record of the requests that were rejected for their form. Only this module can use it.
func (s *Server) Malformed() *malformed.Record { return &s.malformed }

// Addr is where the server listens.
func (s *Server) Addr() netip.AddrPort { return s.addr }

// Shutdown stops accepting, waits for the requests that are being handled, at most
// until ctx ends, and closes all connections. No goroutine is left. Further
// calls wait for the first and return the same: ctx's error if it ended
// first.
func (s *Server) Shutdown(ctx context.Context) error {
	s.shutdown.once.Do(func() {
		s.routes.freezeRoster()
		// A process whose broker cannot start removes the empty directory before it stops the name server.
		if len(s.routes.rosterEntries(false)) > 0 {
			_ = s.saveRoster() // it logs a failure; the routes are still there to tell the topics
		}
		s.roster.close()
		close(s.stop)
		err := s.server.Shutdown(ctx)
		s.shutdown.err = errors.Join(err, s.server.Close())
		if s.product != nil {
			s.product.client.Close()
		}
		s.running.Wait()
		s.log.Info("name server stopped", "addr", s.addr)
	})
	return s.shutdown.err
}

// Stats are the counts of a Server at one moment.
type Stats struct {
	Clusters int
	Brokers  int // names
	Members  int // masters and slaves
	Topics   int
	Queues   int // pairs of a topic and a broker
	KVKeys   int

	Expired uint64 // members that were silent for too long so far
	// Requests are the requests handled so far by code, of those that the
	// name server knows; OtherRequests are the rest.
	Requests      map[int32]uint64
	OtherRequests uint64

	Remoting remoting.Stats
}

// Stats returns the current counts.
func (s *Server) Stats() Stats {
	c := s.routes.counts()
	st := Stats{
		Clusters: c.clusters, Brokers: c.brokers, Members: c.members, Topics: c.topics, Queues: c.queues,
		KVKeys:        s.kv.count(),
		Expired:       s.routes.expired.Load(),
		Requests:      make(map[int32]uint64, len(s.requests)),
		OtherRequests: s.otherRequests.Load(),
		Remoting:      s.server.Stats(),
	}
	for code, n := range s.requests {
		st.Requests[code] = n.Load()
	}
	return st
}
