package controller

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/cluster/consensus"
	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/internal/rpc/ownreq"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/internal/vnet"
	"github.com/gantrymq/gantry/remoting"
)

// Server is a running controller.
type Server struct {
	options  atomic.Pointer[Options]
	configMu sync.Mutex // held while options change
	keeper   settings.Keeper
	log      *slog.Logger
	addr     netip.AddrPort

	seat     atomic.Pointer[seat]
	seatMu   base.Mutex // held while the seat changes, or is closed
	machine  *machine   // nil unless the controller is part of a machine of a cluster
	updateMu base.Mutex // held from reading a group until its change is stored
	beats    *heartbeats
	places   map[string]*place // of the controllers, by id
	switches switches
	// notLeading is when this controller was last seen not to be the leader.
	notLeading atomic.Pointer[time.Time]

	server *remoting.Server
	client *remoting.Client
	stop   context.CancelFunc
	wg     sync.WaitGroup
	failed chan error
}

// Start opens the controller's directory and starts serving. A single controller is the
// leader when Start returns; several elect their leader once a majority of them runs,
// and for the first time once all do.
func Start(ctx context.Context, opts Options) (*Server, error) {
	peers, err := opts.complete()
	if err != nil {
		return nil, err
	}
	s := &Server{log: opts.Logger, beats: newHeartbeats(), failed: make(chan error, 2)}
	s.keeper = settings.Keeper{ConfigFile: opts.ConfigFile, Overrides: opts.Overrides, FS: opts.FS, Dir: opts.Dir, Log: s.log}
	if err := s.keeper.Restore(opts.target()); err != nil {
		return nil, err
	}
	s.options.Store(&opts)
	s.notLeading.Store(new(time.Now()))
	l, err := vnet.OrOS(opts.Network).Listen(opts.Listen)
	if err != nil {
		return nil, err
	}
	s.addr = l.Addr().(*net.TCPAddr).AddrPort()
	if err := s.open(ctx, opts, peers); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	s.keeper.Prune()
	s.serve(l)
	for len(peers) == 1 && !s.leads() && len(s.failed) == 0 {
		if !base.Sleep(ctx, time.Millisecond) {
			return nil, errors.Join(ctx.Err(), s.Close())
		}
	}
	return s, nil
}

// A seat is the raft member that a server runs.
type seat struct {
	node  *consensus.Node[group] // by broker name
	peers []peer
	tenure
}

// A tenure is what a raft member is opened with. When that changes, it has to be opened anew.
type tenure struct {
	id       string // "": the machine runs no controller
	since    uint64 // as in clusterwire.Seat
	founders string // as in clusterwire.Record
}

func (s *Server) node() *consensus.Node[group] { return s.seat.Load().node }

func (s *Server) peers() []peer { return s.seat.Load().peers }

func (s *Server) open(ctx context.Context, opts Options, peers []peer) (err error) {
	opts.Server.Mux, opts.Server.Logger, opts.Client.Logger = s.handlers(), s.log, s.log
	opts.Client.Network = opts.Network
	opts.Server.Admit = opts.Access.Admit(nil)
	if opts.Machine != nil {
		opts.Machine.AddHandlers(opts.Server.Mux)
	}
	opts.Access.LogChanges(opts.Server.Mux, s.log)
	// Heartbeats of one connection are handled in order.
	opts.Server.Inline = func(req *remoting.Command) bool { return req.Code == remoting.ReqBrokerHeartbeat }
	if s.server, err = remoting.NewServer(opts.Server); err != nil {
		return err
	}
	s.client = remoting.NewClient(remoting.ClientOptions{Options: opts.Client})
	if opts.IsMachine() {
		err = s.openMachine(ctx, opts, peers)
	} else {
		err = s.openSeat(tenure{id: opts.SelfID}, peers, nil)
	}
	if err != nil {
		return errors.Join(err, s.server.Close(), s.client.Close())
	}
	return nil
}

// openSeat starts the raft member. An earlier one must be closed.
func (s *Server) openSeat(t tenure, peers []peer, tenures consensus.Tenures) error {
	opts, opened := s.options.Load(), make(chan struct{})
	defer close(opened)
	member := consensus.Options{
		FS: opts.FS, Dir: opts.Dir, Group: opts.Group, Self: t.id, Tenures: tenures, Machines: t.founders, Bootstrap: opts.Bootstrap, Log: s.log,
		Call: func(ctx context.Context, id string, body []byte) ([]byte, error) {
			<-opened // the peers are stored with the node
			return s.callPeer(ctx, id, body)
		},
		Name: func(id string) string {
			if current := s.seat.Load(); current != nil { // a controller may have moved since
				return nameOf(current.peers, id)
			}
			return nameOf(peers, id)
		},
	}
	for _, p := range peers {
		member.Members = append(member.Members, p.id)
	}
	node, err := consensus.Open[group](member)
	if err == nil {
		s.seat.Store(&seat{node, peers, t})
	}
	return err
}

func (s *Server) serve(l net.Listener) {
	ctx, stop := context.WithCancel(context.Background())
	s.stop = stop
	s.places, s.switches.running = make(map[string]*place), make(map[string]bool)
	for _, peer := range s.peers() {
		p := new(place)
		s.places[peer.id] = p
		s.wg.Go(func() { s.watchPlace(ctx, peer.id, p) })
	}
	if s.machine != nil {
		s.wg.Go(func() { s.followRecord(ctx) })
	}
	s.wg.Go(func() { s.watch(ctx) })
	s.wg.Go(func() {
		if err := s.server.Serve(l); err != nil {
			s.failed <- err
		}
	})
}

// callPeer carries a request of package consensus to another controller.
func (s *Server) callPeer(ctx context.Context, id string, body []byte) ([]byte, error) {
	if err := s.checkMayUseRaft(); err != nil {
		return nil, err
	}
	req := ownreq.New(ownreq.ControllerRaft, body)
	if s.Record().IsStored() {
		req.Ext.Set(ownfield.RecordAt, s.machine.host)
	}
	resp, err := call.Via(s.client).Call(ctx, s.addrOf(id), req, nil)
	if err != nil {
		return nil, err
	}
	return resp.Body, nil
}

// addrOf returns the present address of a controller. id is that of a peer.
func (s *Server) addrOf(id string) string {
	peers := s.peers()
	return peers[slices.IndexFunc(peers, func(p peer) bool { return p.id == id })].addr
}

// Addr is the address that the controller listens on.
func (s *Server) Addr() netip.AddrPort { return s.addr }

// Leader returns the id of the leading controller, or "" if this one knows of none.
func (s *Server) Leader() string {
	if s.Seat() == "" {
		return s.machine.leader.Load().Seat
	}
	return s.node().Leader()
}

// Seat returns the id of this controller, or "" on a machine that runs none.
func (s *Server) Seat() string { return s.seat.Load().id }

func (s *Server) leads() bool {
	own := s.seat.Load()
	return own.id != "" && own.node.Leader() == own.id
}

// Failed receives an error when the controller cannot continue and must be closed.
func (s *Server) Failed() <-chan error { return s.failed }

// Resign passes the leadership of the controllers on, if this one has it.
func (s *Server) Resign() { s.node().Resign() }

// Close stops the controller, which first passes its leadership on. It may be called more than once.
func (s *Server) Close() error {
	s.stop()
	s.seatMu.Lock()
	s.node().Resign()
	// Stop raft first. Closing the port closes the heartbeat connections, and a
	// controller that could still store changes would take every master for dead.
	err := errors.Join(s.node().Close(), s.server.Close(), s.client.Close())
	s.seatMu.Unlock()
	s.wg.Wait()
	return err
}
