package controller

import (
	"context"
	"errors"
	"reflect"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/cluster/consensus"
	"github.com/gantrymq/gantry/remoting"
)

const (
	// scanInterval is how often the leader looks for dead masters.
	scanInterval = 100 * time.Millisecond
	// notifyTimeout bounds connecting to a broker.
	notifyTimeout = 3 * time.Second
)

// read returns the agreed state. Only the leader can.
func (s *Server) read(ctx context.Context) (*consensus.State[group], error) {
	state, err := s.node.Read(ctx)
	return state, answerFor(err)
}

func answerFor(err error) error {
	if errors.Is(err, consensus.ErrNotLeader) {
		return remoting.Errorf(remoting.CodeNotLeader, "this controller is not the leader")
	}
	return err
}

// groupIn returns a group, which need not exist.
func groupIn(state *consensus.State[group], name string) *group {
	g := state.Values[name]
	g.Name = name
	return &g
}

// decide lets change edit a copy of a group, stores the copy and returns it. If
// change fails, its error comes with the unchanged group.
func (s *Server) decide(ctx context.Context, name string, change func(*group) error) (*group, error) {
	s.deciding.Lock()
	defer s.deciding.Unlock()
	state, err := s.read(ctx)
	if err != nil {
		return nil, err
	}
	old := groupIn(state, name)
	next := old.clone()
	if err := change(next); err != nil || reflect.DeepEqual(old, next) {
		return old, err
	}
	if !old.exists() && len(state.Values) >= maxGroups {
		return nil, remoting.Errorf(remoting.CodeInvalidRequest, "the controller has %d groups: remove unused ones with cleanBrokerMetadata", maxGroups)
	}
	value := next
	if !next.exists() {
		value = nil
	}
	// The change is announced even if the sender of the request has gone. Put ends
	// when this controller stops leading.
	if err := s.node.Put(context.WithoutCancel(ctx), state.Revision, name, value); err != nil {
		return nil, answerFor(err)
	}
	s.announce(old, next)
	return next, nil
}

// announce logs a change and tells the brokers of a new master.
func (s *Server) announce(old, g *group) {
	log := s.log.With("broker", g.Name, "epoch", g.Epoch, "inSync", g.Set)
	switch {
	case !g.exists():
		log.Info("group removed")
	case g.Epoch != old.Epoch && g.Master == 0:
		log.Warn("no master until a member of the in-sync set is back")
	case g.Epoch != old.Epoch:
		log.Info("master elected", "id", g.Master, "addr", g.Replicas[g.Master].Addr)
		if old.Epoch > 0 && !slices.Contains(old.Set, g.Master) {
			log.Error("the new master was not in sync: confirmed messages may be missing")
		}
		s.notify(g)
	case g.SetEpoch != old.SetEpoch:
		log.Info("in-sync set changed", "was", old.Set)
	}
}

// notify sends 1008 to the living brokers of a group. One that misses it learns the
// same from its next 1004.
func (s *Server) notify(g *group) {
	for id, r := range g.Replicas {
		if s.options.Load().DisableNotify || !s.beats.alive(g.sender(id)) {
			continue
		}
		s.wg.Go(func() {
			ctx, cancel := context.WithTimeout(context.Background(), notifyTimeout)
			defer cancel()
			req := remoting.NewRequest(remoting.ReqNotifyBrokerRoleChanged, g.masterInfo())
			req.Body = remoting.EncodeBody(g.syncStateSet())
			if err := s.client.InvokeOneway(ctx, r.Addr, req); err != nil {
				s.log.Debug("broker not notified", "addr", r.Addr, "err", err)
			}
		})
	}
}

func (s *Server) election(g *group) election {
	return election{g, s.beats, s.options.Load().ElectUnclean}
}

// watch replaces dead masters until ctx ends.
func (s *Server) watch(ctx context.Context) {
	ticker := time.NewTicker(scanInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			s.beats.prune()
			if s.leads() {
				s.replaceDeadMasters(ctx)
			}
		case err := <-s.node.Failed():
			s.failed <- err
		case <-ctx.Done():
			return
		}
	}
}

func (s *Server) replaceDeadMasters(ctx context.Context) {
	for name, g := range s.node.Local().Values {
		// A trial on the local state spares healthy groups a round of raft.
		trial := g.clone()
		if s.election(trial).replaceDeadMaster(); trial.Epoch == g.Epoch {
			continue
		}
		_, err := s.decide(ctx, name, func(g *group) error {
			s.election(g).replaceDeadMaster()
			return nil
		})
		if err != nil {
			s.log.Debug("election put off", "broker", name, "err", err)
			return
		}
	}
}
