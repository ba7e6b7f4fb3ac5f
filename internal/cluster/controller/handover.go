package controller

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/rpc/ownreq"
	"github.com/gantrymq/gantry/remoting"
)

// pauseTimeout bounds the wait for a master's pause. mqadmin gives an election 3 s.
const pauseTimeout = 2500 * time.Millisecond

// pauseMaster lets a live master prepare for the election of a successor, if that election would
// succeed. A master that cannot, such as a Java broker, is replaced all the same: that loses
// nothing, but consumers get again what they committed in the last moments.
//
// If the election would be rejected, pauseMaster returns why, and the caller must not try it. The
// successor's next heartbeat could otherwise let it succeed beside a master that has not paused.
func (s *Server) pauseMaster(ctx context.Context, name string, successor int64) error {
	state, err := s.read(ctx)
	if err != nil {
		return err
	}
	g := groupIn(state, name)
	ctx, cancel := context.WithTimeout(ctx, pauseTimeout)
	defer cancel()
	if _, known := g.Replicas[successor]; known && g.Master != 0 {
		s.beats.awaitFirst(ctx, g.brokerKey(g.Master), g.brokerKey(successor))
	}
	master, alive := s.beats.lookup(g.brokerKey(g.Master))
	if !alive || master.CannotWrite {
		return nil
	}
	if err := s.election(g.clone()).request(successor, true); err != nil {
		return err
	}
	if err := master.pause(ctx, &remoting.PauseMasterRequest{Epoch: g.Epoch, SuccessorID: successor}); err != nil {
		s.log.Warn("the master is replaced without a switchover, so consumers may get duplicates", "broker", name, "err", err)
	}
	return nil
}

// firstBeatTimeout is a little more than the interval of heartbeats.
const firstBeatTimeout = 1500 * time.Millisecond

// awaitFirst waits until each broker is known to be alive or dead. In a rolling restart an election
// closely follows the controller's start, and a master that was not heard yet would get no pause.
func (h *heartbeats) awaitFirst(ctx context.Context, brokers ...brokerKey) {
	ctx, cancel := context.WithTimeout(ctx, firstBeatTimeout)
	defer cancel()
	unknown := func(b brokerKey) bool { return !h.alive(b) && !h.dead(b) }
	for slices.ContainsFunc(brokers, unknown) && base.Sleep(ctx, 10*time.Millisecond) {
	}
}

// pause asks the sender of a heartbeat over that heartbeat's connection. Its own address is meant
// for clients, and may be out of a controller's reach.
func (b heartbeat) pause(ctx context.Context, h *remoting.PauseMasterRequest) error {
	if b.back == nil {
		return errors.New("it is a Java broker")
	}
	resp, err := b.back.Invoke(ctx, ownreq.New(ownreq.PauseMaster, *h))
	if err != nil {
		return err
	}
	return resp.Err()
}

// succeed replaces the master of an epoch at its own request by the best of the successors. A
// request that arrives after its epoch has no effect, and a member that has crashed since does
// not win.
func (e election) succeed(epoch int32, successors []int64) error {
	if epoch != e.Epoch || e.Master == 0 {
		return remoting.Errorf(remoting.CodeFencedMasterEpoch, "the master epoch is %d, not %d", e.Epoch, epoch)
	}
	candidates := slices.DeleteFunc(e.liveHeartbeats(e.Set), func(b heartbeat) bool {
		return b.BrokerID == e.Master || b.MayLack || b.CannotWrite || !slices.Contains(successors, b.BrokerID)
	})
	if len(candidates) == 0 {
		return remoting.Errorf(remoting.CodeElectMasterFailed, "none of the brokers %v is alive, intact and in the in-sync set %v", e.addrs(successors), e.addrs(e.Set))
	}
	e.promote(e.bestOfEqual(e.preferHome(candidates)))
	return nil
}

// bestOfEqual is best for candidates whose logs have the same end, whatever their last heartbeats say.
func (e election) bestOfEqual(candidates []heartbeat) int64 {
	for i := range candidates {
		candidates[i].Epoch, candidates[i].MaxOffset = 0, 0
	}
	return e.best(candidates)
}
