package failover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/remoting"
)

// javaScanTime is how long a Java controller may need to notice a time-out and elect.
const javaScanTime = 10 * time.Second

// A view is what the leader says about the group.
type view struct {
	remoting.MasterInfo
	set      remoting.SyncStateSet
	fromJava bool
}

func (a *Agent) isMaster(v view) bool {
	return v.MasterBrokerID == a.identity.id && v.MasterAddress == a.opts.Addr
}

func (a *Agent) fetchView(ctx context.Context) (view, error) {
	resp, err := a.ask(ctx, remoting.ReqGetReplicaInfo, &remoting.BrokerNameRequest{BrokerName: a.opts.Group.BrokerName}, nil)
	if call.Code(err) == remoting.CodeBrokerMetadataNotExist {
		a.registered = false
	}
	if err != nil {
		return view{}, err
	}
	v := view{fromJava: resp.Language != remoting.LanguageGo}
	if err := cmp.Or(remoting.DecodeHeader(resp.Ext, &v.MasterInfo), remoting.DecodeBody(resp.Body, &v.set)); err != nil {
		return view{}, err
	}
	if logEpoch, _, _ := a.opts.Replica.Position(); v.MasterEpoch < max(logEpoch, a.role.MasterEpoch) {
		// The leader is out of date, or has been replaced by one that may not know this broker.
		err := fmt.Errorf("controller %s is at epoch %d, behind this broker: if it has lost its state, name the master with electMaster", a.leader, v.MasterEpoch)
		a.leader, a.registered = "", false
		a.beatsAs.Store(a.identity.id)
		return view{}, err
	}
	if !v.fromJava && !slices.Contains(v.set.Members, a.identity.id) {
		// cleanBrokerMetadata may have removed the id. Until the broker claims it again,
		// the controller refuses every set in which the master names it.
		a.registered = false
	}
	return v, nil
}

// offer decides whether the broker sends heartbeats, which make it eligible.
func (a *Agent) offer(ctx context.Context, v view) error {
	id := a.identity.id
	follows := v.MasterBrokerID != 0 && !a.isMaster(v)
	switch {
	case a.yieldsAfterCrash(v):
		a.beatsAs.Store(0)
		if !follows {
			return errors.New("this broker has crashed and waits for another member of the in-sync set to take over")
		}
	case follows && a.opts.Replica.Healthy() != nil:
		a.beatsAs.Store(0)
	case a.beatsAs.Swap(id) == 0:
		return a.beat(ctx, a.leader, id)
	}
	return nil
}

// yieldsAfterCrash reports whether the broker stays silent so that a Java controller
// prefers a member with an intact log. Gantry's controller reads MayLack in the
// heartbeat instead.
func (a *Agent) yieldsAfterCrash(v view) bool {
	return v.fromJava && a.opts.Replica.MayLack() && len(v.set.Members) > 1 && slices.Contains(v.set.Members, a.identity.id) &&
		time.Since(a.registeredAt) < a.opts.HeartbeatTimeout+javaScanTime
}

// assume gives the broker the role that v has for it.
func (a *Agent) assume(ctx context.Context, v view) (err error) {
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
		// The master is a copy of this store, or an earlier store at this address.
		a.opts.Log.Warn("the master has this broker's id or address and is not followed", "id", v.MasterBrokerID, "addr", v.MasterAddress)
		err = r.BecomeSlave(ctx, id, v.MasterEpoch, "")
	default:
		err = r.BecomeSlave(ctx, id, v.MasterEpoch, v.MasterAddress)
	}
	if err != nil {
		return fmt.Errorf("take the role of epoch %d: %w", v.MasterEpoch, err)
	}
	a.role = v.MasterInfo
	a.opts.Log.Info("role changed", "id", id, "epoch", v.MasterEpoch, "isMaster", a.isMaster(v), "master", v.MasterAddress)
	return nil
}

func (a *Agent) askForElection(ctx context.Context) error {
	if a.opts.Learner {
		return nil
	}
	return a.elect(ctx, a.identity.id, false)
}

// elect sends 1002. The next round, which begins at once, applies the result.
func (a *Agent) elect(ctx context.Context, id int64, designate bool) error {
	_, err := a.ask(ctx, remoting.ReqElectMaster, &remoting.ElectMasterRequest{ReplicaGroup: a.opts.Group, BrokerID: id, DesignateElect: designate}, nil)
	if err != nil && call.Code(err) != remoting.CodeMasterStillExist {
		return err
	}
	a.Wake()
	return nil
}

// handOver lets another member of the set take over from a master that cannot write.
// If none can, the master stays and serves consumers.
//
// Gantry's controller reads CannotWrite in the heartbeats and is not asked. It would take
// a request that arrives after the master's death for an operator's, who may elect a
// member that has crashed.
func (a *Agent) handOver(ctx context.Context, v view) error {
	cause := a.opts.Replica.Healthy()
	if cause == nil {
		return nil
	}
	if !v.fromJava {
		return fmt.Errorf("this master cannot write and stays until another member can take over: %w", cause)
	}
	for _, id := range v.set.Members {
		if id != a.identity.id && a.elect(ctx, id, true) == nil {
			a.opts.Log.Warn("this master cannot write and has handed over", "to", id, "err", cause)
			return nil
		}
	}
	return fmt.Errorf("no other broker can take over from this master: %w", cause)
}

// refusals are the answers to 1001 which prove that it has changed nothing. After any
// other failure the controller may still apply the proposal, so it stays in force.
var refusals = []int32{remoting.CodeInvalidReplicas, remoting.CodeBrokerNotAlive, remoting.CodeAlterSyncStateSetFailed}

// propose sends the in-sync set that the master wants.
func (a *Agent) propose(ctx context.Context) error {
	epoch, setEpoch, set, ok := a.opts.Replica.Propose()
	if !ok {
		return nil
	}
	h := remoting.AlterSyncStateSetRequest{BrokerName: a.opts.Group.BrokerName, MasterBrokerID: a.identity.id, MasterEpoch: epoch, Renew: true}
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
