package failover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/internal/rpc/sitewire"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/remoting"
)

// javaScanTime is how long a Java controller may need to notice a time-out and elect.
const javaScanTime = 10 * time.Second

// A view is the state of the group according to the leading controller.
type view struct {
	remoting.MasterInfo
	set      remoting.SyncStateSet
	layout   sitewire.Layout
	fromJava bool
	// losslessSince is ownfield.LosslessSince, or 0.
	losslessSince int32
}

func (a *Agent) isMaster(v view) bool {
	return v.MasterBrokerID == a.identity.id && v.MasterAddress == a.opts.Addr
}

func (a *Agent) fetchView(ctx context.Context) (view, error) {
	resp, err := a.ask(ctx, remoting.ReqGetReplicaInfo, &remoting.BrokerNameRequest{BrokerName: a.group.BrokerName}, nil)
	if call.Code(err) == remoting.CodeBrokerMetadataNotExist {
		a.registered = false
	}
	if err != nil {
		return view{}, err
	}
	v := view{fromJava: resp.Language != remoting.LanguageGo}
	if epoch, err := strconv.ParseInt(resp.Ext.Value(ownfield.LosslessSince), 10, 32); err == nil {
		v.losslessSince = int32(epoch)
	}
	v.layout, err = layoutOf(resp)
	if err := cmp.Or(err, remoting.DecodeHeader(resp.Ext, &v.MasterInfo), remoting.DecodeBody(resp.Body, &v.set)); err != nil {
		return view{}, err
	}
	if logEpoch, _, _ := a.opts.Replica.Position(); v.MasterEpoch < max(logEpoch, a.role.MasterEpoch) {
		// The controller is behind this broker: it is a stale leader, or it has lost its
		// state. Look for the leader and register again. Send heartbeats meanwhile, so
		// that the controller learns the broker's epoch.
		err := fmt.Errorf("controller %s is at epoch %d, behind this broker: if it has lost its state, name the master with electMaster", a.leader, v.MasterEpoch)
		a.leader, a.registered = "", false
		a.heartbeatID.Store(a.identity.id)
		return view{}, err
	}
	if !a.isListed(v) && !v.fromJava {
		// cleanBrokerMetadata may have removed the id. Until the broker claims it again,
		// the controller rejects every set in which the master names it.
		a.registered = false
	}
	return v, nil
}

// updateEligibility turns the heartbeats on or off, and with them whether the broker can
// be elected. They are off while yieldsAfterCrash holds, and on a slave that cannot
// write. When they are turned on, the first one is sent at once, ahead of any request for
// an election.
func (a *Agent) updateEligibility(ctx context.Context, v view) error {
	id := a.identity.id
	follows := v.MasterBrokerID != 0 && !a.isMaster(v)
	switch {
	case a.yieldsAfterCrash(v):
		a.heartbeatID.Store(0)
		if !follows {
			return errors.New("this broker has crashed and waits for another replica in the in-sync set to take over")
		}
	case follows && a.opts.Replica.Healthy() != nil:
		a.heartbeatID.Store(0)
	case a.heartbeatID.Swap(id) == 0:
		return a.beat(ctx, a.leader, id)
	}
	return nil
}

// yieldsAfterCrash reports whether a crashed member of the in-sync set should withhold
// its heartbeats, so that a Java controller elects a member with an intact log. The time
// is limited, or a group whose members have all crashed would never get a master.
// Gantry's controller reads MayLack in the heartbeat instead.
func (a *Agent) yieldsAfterCrash(v view) bool {
	return v.fromJava && a.opts.Replica.MayLack() && len(v.set.Members) > 1 && slices.Contains(v.set.Members, a.identity.id) &&
		time.Since(a.registeredAt) < settings.ControllerTimeout.Of(a.opts.Settings())+javaScanTime
}

// applyRole gives the broker the role that v assigns to it.
func (a *Agent) applyRole(ctx context.Context, v view) (err error) {
	id, r := a.identity.id, a.opts.Replica
	switch {
	case v.MasterEpoch == a.role.MasterEpoch && v.MasterAddress == a.role.MasterAddress:
		if a.isMaster(v) {
			r.Agreed(v.MasterEpoch, v.set.Epoch, v.set.Members)
		}
		return nil
	case a.isMaster(v):
		err = r.BecomeMaster(ctx, id, v.MasterEpoch, v.set.Epoch, v.set.Members)
	case v.MasterBrokerID == id || v.MasterAddress == a.opts.Addr:
		// The controller's master is a broker whose store is a copy of this one, or an
		// earlier broker at this address. Replicating from it would be wrong.
		a.opts.Log.Warn("the master has this broker's id or address and is not followed", "id", v.MasterBrokerID, "addr", v.MasterAddress)
		err = r.BecomeSlave(ctx, id, v.MasterEpoch, "")
	default:
		err = r.BecomeSlave(ctx, id, v.MasterEpoch, v.MasterAddress)
	}
	if err != nil {
		return fmt.Errorf("take the role of epoch %d: %w", v.MasterEpoch, err)
	}
	a.role = v.MasterInfo
	a.opts.Log.Info("role changed", "epoch", v.MasterEpoch, "isMaster", a.isMaster(v), "master", v.MasterAddress)
	return nil
}

func (a *Agent) askForElection(ctx context.Context) error {
	if settings.AsyncLearner.Of(a.opts.Settings()) {
		return nil
	}
	return a.elect(ctx, a.identity.id, false)
}

// elect sends ELECT_MASTER. The next round, which begins at once, applies the result.
func (a *Agent) elect(ctx context.Context, id int64, designate bool) error {
	_, err := a.ask(ctx, remoting.ReqElectMaster, &remoting.ElectMasterRequest{ReplicaGroup: a.group, BrokerID: id, DesignateElect: designate}, nil)
	if err != nil && call.Code(err) != remoting.CodeMasterStillExist {
		return err
	}
	a.Wake()
	return nil
}

// claim asks for this broker's election in place of the master. Only as a member of the
// in-sync set is it sure to have all that the master has confirmed. Until then the error
// makes the agent poll more often.
func (a *Agent) claim(ctx context.Context, v view) error {
	if !slices.Contains(v.set.Members, a.identity.id) {
		return errors.New("this broker has a longer log than the master, and takes over once it is in the in-sync set")
	}
	// The last heartbeat may still say MayLack, for which the election would be rejected.
	if err := a.beat(ctx, a.leader, a.identity.id); err != nil {
		return err
	}
	return a.elect(ctx, a.identity.id, true)
}

// leaveIfBroken asks a Java controller to elect another member of the in-sync set if this
// master cannot write. If no member can take over, the master stays and serves consumers.
//
// Gantry's controller is not asked, because it reads CannotWrite in the heartbeats.
// Asking would even be unsafe: if the request arrived after this master's death, it would
// count as an operator's choice, which may elect a member that has crashed.
func (a *Agent) leaveIfBroken(ctx context.Context, v view) error {
	cause := a.opts.Replica.Healthy()
	if cause == nil {
		return nil
	}
	if !v.fromJava {
		return fmt.Errorf("this master cannot write and stays until another replica can take over: %w", cause)
	}
	for _, id := range v.set.Members {
		if id != a.identity.id && a.elect(ctx, id, true) == nil {
			a.opts.Log.Warn("this master cannot write and has stepped down", "to", id, "err", cause)
			return nil
		}
	}
	return fmt.Errorf("no other broker can take over from this master: %w", cause)
}

// refusals are the response codes to ALTER_SYNC_STATE_SET that prove that the set was not
// changed. After any other failure the controller may have applied the proposal, or may
// still do so, and the master must keep waiting for the proposed members.
var refusals = []int32{remoting.CodeInvalidReplicas, remoting.CodeBrokerNotAlive, remoting.CodeAlterSyncStateSetFailed}

// propose sends the in-sync set that the master wants.
func (a *Agent) propose(ctx context.Context) error {
	epoch, setEpoch, set, ok := a.opts.Replica.Propose()
	if !ok {
		return nil
	}
	h := remoting.AlterSyncStateSetRequest{BrokerName: a.group.BrokerName, MasterBrokerID: a.identity.id, MasterEpoch: epoch, Renew: true}
	resp, err := a.ask(ctx, remoting.ReqAlterSyncStateSet, &h, &remoting.SyncStateSet{Members: set, Epoch: setEpoch})
	if errors.Is(err, errNoLeader) || slices.Contains(refusals, call.Code(err)) {
		a.opts.Replica.Refused(epoch, setEpoch, set)
	}
	if err != nil {
		return err
	}
	var agreed remoting.SyncStateSet
	if err := remoting.DecodeBody(resp.Body, &agreed); err != nil {
		return err
	}
	a.opts.Replica.Agreed(epoch, agreed.Epoch, agreed.Members)
	return nil
}
