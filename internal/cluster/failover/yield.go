package failover

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/remoting"
)

const (
	// pausedInterval is how often a paused master asks for its role.
	pausedInterval = 25 * time.Millisecond
	// leaderTime is how long a master that wants to yield looks for a leader. The controller
	// that it knew may just have stopped.
	leaderTime = time.Second
)

// inLoop has Run call f between two rounds, and returns its result.
func (a *Agent) inLoop(ctx context.Context, f func() error) error {
	done := make(chan error, 1)
	select {
	case a.tasks <- func() { done <- f() }:
		return <-done
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Yield hands the master's role over to a slave, and returns when this broker follows it. Call it
// while Run runs. It does nothing on a slave.
//
// The rounds continue during the pause. The last sends may wait for a slave that has stopped, and only
// a smaller in-sync set ends that wait.
func (a *Agent) Yield(ctx context.Context) error {
	var epoch int32
	if err := a.inLoop(ctx, func() (err error) { epoch, err = a.ownEpoch(ctx); return err }); err != nil || epoch == 0 {
		return err
	}
	ready, err := a.opts.Replica.Pause(ctx, epoch, 0)
	if err != nil {
		return err
	}
	return a.inLoop(ctx, func() error { return a.electOneOf(ctx, epoch, ready) })
}

// ownEpoch returns the epoch of which this broker is the master, or 0. It fails unless a controller
// is there to elect, so that clients are not stopped in vain.
func (a *Agent) ownEpoch(ctx context.Context) (int32, error) {
	leads := func() bool { return a.role.MasterBrokerID != 0 && a.isMaster(view{MasterInfo: a.role}) }
	for began := time.Now(); leads(); {
		err := a.round(ctx)
		if err == nil && leads() {
			return a.role.MasterEpoch, nil
		}
		if err == nil || time.Since(began) > leaderTime || !base.Sleep(ctx, 4*pausedInterval) {
			return 0, err
		}
	}
	return 0, nil
}

// electOneOf lets Gantry's controller choose among the successors. Any other elects the first.
func (a *Agent) electOneOf(ctx context.Context, epoch int32, successors []int64) error {
	ids := make([]string, len(successors))
	for i, id := range successors {
		ids[i] = strconv.FormatInt(id, 10)
	}
	h := &remoting.ElectMasterRequest{
		ReplicaGroup: a.group, BrokerID: successors[0], DesignateElect: true, YieldEpoch: epoch, Successors: strings.Join(ids, ";"),
	}
	if _, err := a.ask(ctx, remoting.ReqElectMaster, h, nil); err != nil {
		return fmt.Errorf("have a successor elected: %w", err)
	}
	return a.round(ctx)
}
