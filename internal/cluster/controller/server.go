// Package controller decides which broker of a group is the master, and keeps the
// group's in-sync set. It answers RocketMQ's controller requests, so brokers and
// tools of either implementation can use it. Controllers agree with each other
// through package consensus; heartbeats stay in each controller's memory.
package controller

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

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/cluster/consensus"
	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/remoting"
)

// Server is a running controller.
type Server struct {
	options  atomic.Pointer[Options]
	configMu sync.Mutex // held while options change
	keeper   settings.Keeper
	log      *slog.Logger
	peers    []peer
	addr     netip.AddrPort

	node     *consensus.Node[group] // by broker name
	deciding sync.Mutex             // held from reading a group to storing its change
	beats    *heartbeats

	server *remoting.Server
	client *remoting.Client
	stop   context.CancelFunc
	wg     sync.WaitGroup
	failed chan error
}

// Start opens the directory and serves. A controller that is alone leads when Start
// returns; a group elects its leader once a majority runs.
func Start(ctx context.Context, opts Options) (*Server, error) {
	peers, err := opts.complete()
	if err != nil {
		return nil, err
	}
	s := &Server{log: opts.Logger, peers: peers, beats: newHeartbeats(), failed: make(chan error, 2)}
	s.keeper = settings.Keeper{ConfigFile: opts.ConfigFile, Overrides: opts.Overrides, FS: opts.FS, Dir: opts.Dir, Log: s.log}
	if err := s.keeper.Restore(opts.target()); err != nil {
		return nil, err
	}
	s.options.Store(&opts)
	l, err := new(net.ListenConfig).Listen(ctx, "tcp", opts.Listen)
	if err != nil {
		return nil, err
	}
	s.addr = l.Addr().(*net.TCPAddr).AddrPort()
	if err := s.open(opts); err != nil {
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

func (s *Server) open(opts Options) (err error) {
	opts.Server.Mux, opts.Server.Logger, opts.Client.Logger = s.handlers(), s.log, s.log
	// Heartbeats of one connection are handled in order.
	opts.Server.Inline = func(req *remoting.Command) bool { return req.Code == remoting.ReqBrokerHeartbeat }
	if s.server, err = remoting.NewServer(opts.Server); err != nil {
		return err
	}
	s.client = remoting.NewClient(remoting.ClientOptions{Options: opts.Client})
	member := consensus.Options{FS: opts.FS, Dir: opts.Dir, Group: opts.Group, Self: opts.SelfID, Call: s.callPeer, Log: s.log}
	for _, p := range s.peers {
		member.Members = append(member.Members, p.id)
	}
	if s.node, err = consensus.Open[group](member); err != nil {
		return errors.Join(err, s.server.Close(), s.client.Close())
	}
	return nil
}

func (s *Server) serve(l net.Listener) {
	ctx, stop := context.WithCancel(context.Background())
	s.stop = stop
	s.wg.Go(func() { s.watch(ctx) })
	s.wg.Go(func() {
		if err := s.server.Serve(l); err != nil {
			s.failed <- err
		}
	})
}

// callPeer carries a request of package consensus to another controller.
func (s *Server) callPeer(ctx context.Context, id string, body []byte) ([]byte, error) {
	for _, p := range s.peers {
		if p.id != id {
			continue
		}
		req := remoting.NewRequest(remoting.ReqControllerRaft, nil)
		req.Body = body
		resp, err := call.Via(s.client).Call(ctx, p.addr, req, nil)
		if err != nil {
			return nil, err
		}
		return resp.Body, nil
	}
	return nil, fmt.Errorf("no controller has the id %s", id)
}

// Addr is the address that the controller listens on.
func (s *Server) Addr() netip.AddrPort { return s.addr }

// Leader returns the id of the leading controller, or "" if this one knows of none.
func (s *Server) Leader() string { return s.node.Leader() }

func (s *Server) leads() bool { return s.Leader() == s.options.Load().SelfID }

// Failed receives an error when the controller cannot go on and is to be closed.
func (s *Server) Failed() <-chan error { return s.failed }

// Close stops the controller. It may be called more than once.
func (s *Server) Close() error {
	s.stop()
	// The log closes first: closing the port makes every broker look dead.
	err := errors.Join(s.node.Close(), s.server.Close(), s.client.Close())
	s.wg.Wait()
	return err
}
