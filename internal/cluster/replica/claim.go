package replica

import (
	"context"
	"fmt"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/settings"
)

// A log without an epoch was written before controller mode, by a standalone broker or a classic
// group. No election has seen it, so the master need not have its confirmed messages: an
// empty broker that starts first is elected. Such a log is therefore never cut.
//
// If it contains the master's whole log, its broker claims the master's role. It connects
// as a slave, acknowledges the master's end and then nothing more. The master adds it to the
// in-sync set like any slave that has caught up, and from then on confirms nothing, so the
// broker can ask for its own election without the loss of a confirmed message. This needs
// nothing of the master or the controller that RocketMQ's do not do.
//
// If the master has stored other messages, only the operator can choose between the logs.

// claimTimeout is how long a claim lasts after the master has stored a message.
const claimTimeout = 10 * time.Second

// An unelectedLogError says that the local log has no epoch, and records that the master lacks.
type unelectedLogError struct {
	master    remoteLog
	continues bool // the master has no record that the local log lacks
}

func (e *unelectedLogError) Error() string {
	return fmt.Sprintf("this broker's log has no epoch and has messages that the master at %s is missing, so it is kept and the broker does not follow. "+
		"To continue with this log, stop the other brokers, remove them with cleanBrokerMetadata, name this one with electMaster and start them again; "+
		"what only they have moves to diverged/. To continue with the master's log, restart this broker with an empty store", e.master.Addr)
}

// checkCut returns an *unelectedLogError if the log must not be cut at common, the offset
// that commonEnd has returned.
func (n *Node) checkCut(common offset, theirs remoteLog) error {
	first, end := n.env.Log.Range()
	// A log without epochs is from before controller mode. No election has weighed it against the master's.
	isUnelected := n.protocol != classic && len(n.epochs.get()) == 0
	cutsRecords := common < end
	if !isUnelected || !cutsRecords {
		return nil
	}
	masterIsEmpty := theirs.first == theirs.end
	hasAllOfMaster := common > first && common == theirs.end
	return &unelectedLogError{theirs, masterIsEmpty || hasAllOfMaster}
}

// Claims reports whether this slave should be elected as soon as it is in the in-sync set.
func (n *Node) Claims() bool { return n.claiming.Load() }

// claim stays connected to a master whose log ends at end, until the role ends or the
// claim has failed.
func (n *Node) claim(ctx context.Context, r *receiver, end offset) error {
	if err := r.sendAck(end); err != nil {
		return err
	}
	n.env.Logger.Info("this broker's log continues the master's, so it claims the master's role", "masterEnd", end, "physicalOffset", endOf(n.env.Log))
	n.noteCaughtUp()
	n.claiming.Store(true)
	defer n.claiming.Store(false)
	base.Signal(n.setChanged)
	return untilFirst(ctx, r.conn.close, r.sendHeartbeats, func(ctx context.Context) error {
		for {
			h, err := r.protocol.readHeader(r.conn.in)
			if err != nil {
				return err
			}
			if h.size > 0 {
				break
			}
		}
		// With this broker the set may have reached minInSyncReplicas, so waiting producers
		// get through at once. Their messages are not confirmed while it stays in the set.
		if settings.AllAckInSyncStateSet.Of(r.config.Settings) {
			base.Sleep(ctx, claimTimeout)
		}
		return fmt.Errorf("the master has stored messages after %d before this broker could take over", end)
	})
}
