package replica

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/rpc/sitewire"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/internal/storage/checkpoint"
)

// Role is the role of a broker in its group. The zero Role means fenced.
type Role struct {
	Master, Slave bool
	// Returning marks a classic master that has restarted and serves only reads so far.
	// It may have lost the end of its log, and a slave that may hold those confirmed
	// messages has not responded yet.
	Returning bool
	ID        int64 // brokerId, or the id that the controller gave
	Epoch     int32 // of the master; 0 in classic mode
}

// CheckMaster returns an ErrNotMaster unless the role accepts writes.
func (r Role) CheckMaster() error {
	switch {
	case r.Master:
		return nil
	case r.Returning:
		return fmt.Errorf("%w yet: %w", ErrNotMaster, errSlaveAway)
	}
	return ErrNotMaster
}

// A roleState holds what belongs to one role of a node. A change of role replaces it as a
// whole, so a send that began under the old role cannot be confirmed under the new one. A
// fenced or returning node has neither quorum nor tasks.
type roleState struct {
	Role
	quorum *Quorum // a slave has one too, because a starting master may fetch from it
	tasks  *tasks  // the connections of this role, and a slave's replication loop
	since  time.Time
	// confirmed is when the controller last named this master.
	confirmed atomic.Pointer[time.Time]
	pause     atomic.Pointer[pause] // set while a master hands over
}

// A Node is one broker's part in replication.
type Node struct {
	env         Env
	protocol    protocol
	started     time.Time
	crashed     bool // the end of the log may have been lost before this run; see loadCrash
	epochs      epochFile
	limitFile   limitFile
	version     versionFile
	group       *group
	upstream    upstream
	setChanged  chan struct{}
	state       atomic.Pointer[roleState]
	background  *tasks
	refusals    base.RefusalLog
	unconfirmed base.RefusalLog // of sends without enough slaves
	releases    base.RefusalLog // of slaves that run another release
	refused     atomic.Int64    // connections to the replication port
	// silentSince has the time at which a member last let a request for a record time out, by address.
	silentSince    sync.Map
	unansweredAsks atomic.Uint64
	lastUnanswered atomic.Pointer[string] // the address of that member

	queuesConfirmed atomic.Bool  // the master has confirmed every message in this slave's consume queues
	caughtUp        atomic.Bool  // since startup, the node has caught up with a master or has been one
	claiming        atomic.Bool  // see Claims
	diverged        atomic.Int64 // bytes moved to diverged/
	confirmed       atomic.Int64 // see lastConfirmed
	layout          atomic.Pointer[sitewire.Layout]
	lossless        atomic.Pointer[losslessEpochs]
	forks           atomic.Pointer[Forks]
	// wasRecovered says that the log may have lost its end since a broker last had a role in the store.
	wasRecovered bool
	// stoppedAt is where the log ended then, or 0 if that is unknown. A tool or a failed start may have added messages.
	stoppedAt offset
	// openCut is a cut of the log that the broker's state and the epoch file have not followed yet, or nil.
	openCut atomic.Pointer[openCut]
	// diskCheck is when the running check of the disk began, or nil.
	diskCheck   atomic.Pointer[time.Time]
	closesPorts atomic.Bool // see StopHolding
	promoting   atomic.Bool // BecomeMaster is running
	// promotionErr is why the last BecomeMaster failed. It is nil once the node has a
	// role.
	promotionErr atomic.Pointer[error]

	// masterUntil is when the node last stopped being the master, or nil.
	masterUntil atomic.Pointer[time.Time]
	// listed has the addresses that the controller lists for the group, or nil.
	listed atomic.Pointer[[]string]

	restartBeginsEpoch atomic.Bool // see SetRestartBeginsEpoch

	entered atomic.Int64 // requests between Enter and Leave

	changing base.Mutex // held while the role changes
	newest   int32      // the largest epoch that the controller has named; guarded by changing
	closed   bool       // guarded by changing
}

// New returns a fenced node. The caller must call Close.
func New(env Env) (*Node, error) {
	n := &Node{env: env, protocol: protocol(settings.ControllerMode.Of(env.Config().Settings)), started: time.Now(), setChanged: make(chan struct{}, 1)}
	n.epochs.fsys, n.epochs.path = env.FS, filepath.Join(env.Dir, checkpoint.EpochsName)
	if n.protocol == controlled {
		if err := n.epochs.load(env.Logger); err != nil {
			return nil, err
		}
	}
	n.limitFile.env = &n.env
	n.limitFile.load()
	if saved := n.limitFile.get(); saved != unlimited {
		n.confirmed.Store(int64(min(saved, endOf(env.Log))))
	}
	n.version.load(&n.env)
	n.publishForks(time.Time{})
	n.loadCrash()
	n.loadRecoveredEnd()
	n.updateCrashFile()
	n.group, n.background = openGroup(&n.env), newTasks()
	n.state.Store(&roleState{since: n.started})
	return n, nil
}

// Role returns the current role.
func (n *Node) Role() Role { return n.state.Load().Role }

// Admit is called before a message is stored. It returns an error if the node is not the
// master, or if the in-sync set is smaller than minInSyncReplicas. Otherwise it returns
// the quorum on which the caller waits after storing the message.
func (n *Node) Admit() (*Quorum, error) {
	rs := n.state.Load()
	if err := rs.CheckMaster(); err != nil {
		return nil, err
	}
	if set := rs.quorum.set; set != nil && set.isTooSmall(n.env.Config()) {
		return nil, ErrTooFewInSync
	}
	return rs.quorum, nil
}

// Readable reports whether consumers may read all that the consume queues have. After a
// restart or a promotion the queues cover the whole log, including messages that were
// never confirmed. A failover could give their queue offsets to other messages, which a
// consumer that had read on would skip. So reads are rejected until those messages are
// confirmed; but see ReadableBefore.
func (n *Node) Readable() bool {
	switch rs := n.state.Load(); {
	case rs.Master:
		return !rs.quorum.unconfirmed.Load() && !rs.resuming()
	case n.protocol == controlled:
		return rs.Slave && n.queuesConfirmed.Load()
	default:
		hasRole := rs.Slave || rs.Returning
		return hasRole && n.limitFile.get() >= endOf(n.env.Log)
	}
}

// Position returns the newest epoch, the end and the confirm offset of the log. They go
// into the heartbeats, by which a controller ranks the candidates of an election.
func (n *Node) Position() (epoch int32, end, confirm int64) {
	confirm = n.upstream.confirm.Load()
	if rs := n.state.Load(); rs.Master {
		confirm = int64(rs.quorum.confirmed())
	}
	at := endOf(n.env.Log)
	return n.epochs.get().upTo(at).last().Number, int64(at), min(confirm, int64(at))
}

// LogStart returns the offset at which the log begins, for the heartbeats.
func (n *Node) LogStart() int64 {
	first, _ := n.env.Log.Range()
	return int64(first)
}

// Epochs returns the epochs of the log, oldest first. The caller must not change them.
func (n *Node) Epochs() []Epoch { return n.epochs.get() }

// StartMaster makes a new node a classic master. With askGroup it first checks that the
// group has no other master, and catches up from the slaves. If a slave that may have
// more of the log does not respond, StartMaster returns nil with the role Returning, and
// Serve keeps trying in the background.
func (n *Node) StartMaster(ctx context.Context, askGroup bool) error {
	if askGroup {
		switch err := n.returnAsMaster(ctx); {
		case errors.Is(err, errSlaveAway):
			n.state.Store(&roleState{Role: Role{Returning: true}})
			return nil
		case err != nil:
			return err
		}
	}
	return n.becomeClassicMaster(ctx)
}

func (n *Node) becomeClassicMaster(ctx context.Context) error {
	n.limitFile.set(n.firstReadLimit)
	n.beginForks(n.mayHaveLostAsClassic(), n.version.wasReplaced())
	if err := n.env.Broker.Promote(ctx); err != nil {
		n.env.Broker.Demote()
		return err
	}
	n.noteCaughtUp()
	n.updateCrashFile()
	q := newClassicQuorum(n.env.Log, n.env.Config).beginTables(n.nextVersion())
	q.lacksSlaves = n.warnOfMissingSlaves
	q.resume(n.limitFile.get())
	n.enterRole(Role{Master: true}, q)
	return nil
}

// warnOfMissingSlaves tells the operator why producers get errors.
func (n *Node) warnOfMissingSlaves() {
	n.unconfirmed.Note(n.env.Logger, slog.LevelWarn, "", "sends fail, because they need more replicas", "err", ErrNoSlave)
}

// StartSlave makes a new node a classic slave.
func (n *Node) StartSlave(id int64) {
	n.hideReplacedLog()
	_ = n.version.demote() // replicateOnce repeats it, and reports a failure
	n.enterRole(Role{Slave: true, ID: id}, n.slaveQuorum()).tasks.run(n.runSlave)
}

// BecomeMaster makes the node the master of an epoch, with the in-sync set that the
// controller holds. A call for an outdated epoch is ignored. After an error the node is
// fenced, and Healthy returns that error until the node has a role again; the call may be
// repeated.
func (n *Node) BecomeMaster(ctx context.Context, id int64, epoch, setEpoch int32, set []int64) error {
	n.changing.Lock()
	defer n.changing.Unlock()
	role := Role{Master: true, ID: id, Epoch: epoch}
	isOutdated := n.closed || epoch < n.newest
	if isOutdated || n.Role() == role {
		n.Agreed(epoch, setEpoch, set)
		return nil
	}
	n.newest = epoch
	n.promoting.Store(true)
	defer n.promoting.Store(false)
	n.fence()
	n.queuesConfirmed.Store(false) // a promotion dispatches the whole log, even one that fails
	isAlone := n.startsAlone(epoch, setEpoch, set)
	if err := n.prepareEpoch(ctx, role, n.mayHaveLostInElection(epoch, set)); err != nil {
		n.promotionErr.Store(&err)
		n.env.Broker.Demote()
		return err
	}
	q := newControlledQuorum(n.env.Log, n.env.Config, id, n.setChanged).beginTables(n.nextVersion())
	q.set.layout = n.Layout()
	q.set.isAlone.Store(isAlone)
	if isAlone {
		n.env.Logger.Warn("this former standalone broker has only one copy of its messages, and acknowledges sends alone until a replica has copied its log")
	}
	q.agree(setEpoch, set)
	n.noteCaughtUp()
	n.enterRole(role, q)
	n.env.Broker.RoleChanged(ctx)
	return nil
}

// prepareEpoch does the steps of a promotion that can fail. It catches up from the slaves
// if the node has not caught up since startup, records where the new epoch starts, and
// makes the store accept messages.
func (n *Node) prepareEpoch(ctx context.Context, role Role, mayHaveLost bool) error {
	if last := n.epochs.get().last().Number; last > role.Epoch {
		return fmt.Errorf("the controller names epoch %d, but %s has epoch %d; if the controller has lost its data, remove that file and its .bak from every broker of the group", role.Epoch, n.epochs.path, last)
	}
	if err := n.finishCut(ctx); err != nil {
		return err
	}
	if !n.caughtUp.Load() {
		if _, err := n.catchUpFromSlaves(ctx, n.group.lookup(ctx), role.ID); err != nil {
			return err
		}
		// While this broker was catching up, the controller may have given it up and elected that
		// slave. This master's records would then count as those of the other one's epoch.
		if last := n.epochs.get().last().Number; last > role.Epoch {
			base.Reached("elected-master-fetches-later-epoch")
			return fmt.Errorf("epoch %d has begun before this broker could take over in epoch %d", last, role.Epoch)
		}
	}
	// The new master may be the only member of the in-sync set. The messages that it
	// received as a slave then depend on its disk alone, so they must be flushed.
	if err := n.env.Log.Flush(ctx); err != nil {
		return err
	}
	// The fork is saved first: once the new epoch is, a later promotion no longer sees what was missed.
	n.beginForks(mayHaveLost, n.epochs.get().hasMissedEpoch(role.Epoch))
	first, start := n.env.Log.Range()
	list := n.epochs.get().upTo(start)
	kept := len(list.since(first))
	if n.Layout().PromotedIn > 0 {
		kept = max(kept, min(len(list), epochsForLostSite))
	}
	list = list[len(list)-kept:]
	if len(list) == 0 { // a log from before controller mode belongs to the first epoch
		start = first
	}
	if err := n.epochs.set(list.with(Epoch{role.Epoch, start})); err != nil {
		return err
	}
	return n.env.Broker.Promote(ctx)
}

// BecomeSlave makes the node a slave in an epoch. A call for an outdated epoch is
// ignored. masterAddr is the master's remoting address, or empty while the group has no
// master.
func (n *Node) BecomeSlave(ctx context.Context, id int64, epoch int32, masterAddr string) error {
	n.changing.Lock()
	defer n.changing.Unlock()
	role := Role{Slave: true, ID: id, Epoch: epoch}
	isOutdated := n.closed || epoch < n.newest
	followsAlready := n.Role() == role && n.upstream.master() == masterAddr
	if isOutdated || followsAlready {
		return nil
	}
	n.newest = epoch
	n.fence()
	n.publishForks(time.Time{})
	n.upstream.setMaster(masterAddr)
	rs := n.enterRole(role, n.slaveQuorum())
	n.env.Broker.RoleChanged(ctx)
	rs.tasks.run(n.runSlave)
	return nil
}

// slaveQuorum returns the quorum of a slave. It only tracks connections: no send waits on
// it, and it does not limit consumers.
func (n *Node) slaveQuorum() *Quorum { return &Quorum{log: n.env.Log, config: n.env.Config} }

func (n *Node) enterRole(role Role, q *Quorum) *roleState {
	n.assertEntering(role)
	rs := &roleState{Role: role, quorum: q, tasks: newTasks(), since: time.Now()}
	n.state.Store(rs)
	n.promotionErr.Store(nil)
	if role.Master && !n.version.isPromoted() {
		rs.tasks.run(func(ctx context.Context) { n.savePromotion(ctx, q) })
	}
	if role.Master && !n.Forks().IsEmpty() {
		rs.tasks.run(func(ctx context.Context) { n.expireForks(ctx, q) })
	}
	if role.Master && n.hasOpenFork() {
		rs.tasks.run(func(ctx context.Context) { n.closeForks(ctx, q) })
	}
	return rs
}

// fence ends the current role. It fails the sends that wait for slaves and closes the
// replication connections. When it returns, nothing is appended or acknowledged any more.
func (n *Node) fence() {
	n.lastConfirmed() // remembers that of the role which ends
	if n.Role().Master {
		n.masterUntil.Store(new(time.Now()))
	}
	if rs := n.state.Swap(&roleState{since: time.Now()}); rs.quorum != nil {
		rs.quorum.close()
		rs.tasks.stop()
	}
	n.env.Broker.Demote()
}

// Close gives connected slaves up to a second to get the rest of the log, then ends
// the role and closes the listener.
func (n *Node) Close(ctx context.Context) error {
	n.changing.Lock()
	defer n.changing.Unlock()
	n.closed = true
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	for rs := n.state.Load(); rs.Master && !rs.quorum.drained() && base.Sleep(ctx, 5*time.Millisecond); {
	}
	n.background.stop()
	n.saveReadLimit()
	last := n.state.Load()
	n.fence()
	n.saveUnacknowledged(last)
	return n.saveCrash(n.MayLack())
}
