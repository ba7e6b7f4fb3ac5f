package replica

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/checkpoint"
)

// Role is the place of a broker in its group. The zero Role is fenced.
type Role struct {
	Master, Slave bool
	// Returning is a classic master that serves only reads, because an absent slave may
	// have confirmed messages behind the end of its log.
	Returning bool
	ID        int64 // brokerId, or the id that the controller gave
	Epoch     int32 // of the master; 0 in classic mode
}

// CheckMaster returns an ErrNotMaster unless the role takes writes.
func (r Role) CheckMaster() error {
	switch {
	case r.Master:
		return nil
	case r.Returning:
		return fmt.Errorf("%w yet: %w", ErrNotMaster, errSlaveAway)
	}
	return ErrNotMaster
}

// A term is the time during which a node has one role.
type term struct {
	Role
	quorum *Quorum // of a slave too, for a master that fetches from it
	tasks  *tasks
}

// A Node is one broker's part in replication.
type Node struct {
	env        Env
	dialect    dialect
	started    time.Time
	crashed    bool // and may have lost the end of the log
	epochs     epochFile
	group      *group
	upstream   upstream
	setChanged chan struct{}
	term       atomic.Pointer[term]
	background *tasks
	refusals   complaints

	vouched  atomic.Bool  // a master has confirmed all that this slave's queues hold
	whole    atomic.Bool  // the log has caught up with the group since the start
	setAside atomic.Int64 // bytes
	// diskCheck is when the running check of the disk began, or nil.
	diskCheck atomic.Pointer[time.Time]
	promoting atomic.Bool // BecomeMaster is at work
	// cannotLead is why the node is not the master although it is elected, or nil.
	cannotLead atomic.Pointer[error]

	changing sync.Mutex // held while the role changes
	newest   int32      // the largest epoch that the controller has named; guarded by changing
	closed   bool       // guarded by changing
}

// New returns a fenced node. The caller must call Close.
func New(env Env) (*Node, error) {
	n := &Node{env: env, dialect: dialect(env.Config().Controlled), started: time.Now(), setChanged: make(chan struct{}, 1)}
	n.epochs.fsys, n.epochs.path = env.FS, filepath.Join(env.Dir, checkpoint.EpochsName)
	if n.dialect == controlled {
		if err := n.epochs.load(env.Logger); err != nil {
			return nil, err
		}
	}
	n.loadCrash()
	n.expectCrash()
	n.group, n.background = openGroup(&n.env), newTasks()
	n.term.Store(new(term))
	return n, nil
}

// Role returns the present role.
func (n *Node) Role() Role { return n.term.Load().Role }

// Admit is called before a message is stored. It returns the quorum to await afterwards.
func (n *Node) Admit() (*Quorum, error) {
	t := n.term.Load()
	if err := t.CheckMaster(); err != nil {
		return nil, err
	}
	if set := t.quorum.set; set != nil && int(set.size.Load()) < n.env.Config().MinInSync {
		return nil, ErrTooFewInSync
	}
	return t.quorum, nil
}

// Readable reports whether consumers may read. They may not while the queues can hold
// messages that a fail-over would replace, because they would skip the replacements.
func (n *Node) Readable() bool {
	t := n.term.Load()
	return t.Master && !t.quorum.unconfirmed.Load() || t.Slave && (n.dialect == classic || n.vouched.Load()) || t.Returning
}

// Position returns what a controller compares in an election.
func (n *Node) Position() (epoch int32, end, confirm int64) {
	confirm = n.upstream.confirm.Load()
	if t := n.term.Load(); t.Master {
		confirm = int64(t.quorum.confirmed())
	}
	at := endOf(n.env.Log)
	return n.epochs.get().upTo(at).last().Number, int64(at), min(confirm, int64(at))
}

// Epochs returns the epochs of the log, oldest first. The caller must not change them.
func (n *Node) Epochs() []Epoch { return n.epochs.get() }

// StartMaster makes a new node a classic master. With askGroup it first makes sure that
// the group has no other master, and fetches what the slaves have and it lacks. If a slave
// that may have more stays away, the role is Returning and Serve goes on asking.
func (n *Node) StartMaster(ctx context.Context, askGroup bool) error {
	if askGroup {
		switch err := n.returnAsMaster(ctx); {
		case errors.Is(err, errSlaveAway):
			n.term.Store(&term{Role: Role{Returning: true}})
			return nil
		case err != nil:
			return err
		}
	}
	return n.leadClassic(ctx)
}

func (n *Node) leadClassic(ctx context.Context) error {
	if err := n.env.Broker.Promote(ctx); err != nil {
		n.env.Broker.Demote()
		return err
	}
	n.whole.Store(true)
	n.expectCrash()
	n.begin(Role{Master: true}, newClassicQuorum(n.env.Log, n.env.Config))
	return nil
}

// StartSlave makes a new node a classic slave.
func (n *Node) StartSlave(id int64) {
	n.begin(Role{Slave: true, ID: id}, n.plainQuorum()).tasks.run(n.follow)
}

// BecomeMaster applies a controller's decision; an outdated one is ignored. After an
// error the node is fenced and not Healthy until it has a role; the call may be repeated.
func (n *Node) BecomeMaster(ctx context.Context, id int64, epoch, setEpoch int32, set []int64) error {
	n.changing.Lock()
	defer n.changing.Unlock()
	role := Role{Master: true, ID: id, Epoch: epoch}
	if n.closed || epoch < n.newest || n.Role() == role {
		n.Agreed(epoch, setEpoch, set)
		return nil
	}
	n.newest = epoch
	n.promoting.Store(true)
	defer n.promoting.Store(false)
	n.fence()
	n.vouched.Store(false) // a promotion dispatches the whole log, even one that fails
	if err := n.prepareEpoch(ctx, role); err != nil {
		n.cannotLead.Store(&err)
		n.env.Broker.Demote()
		return err
	}
	q := newControlledQuorum(n.env.Log, n.env.Config, id, n.setChanged)
	q.agree(setEpoch, set)
	n.whole.Store(true)
	n.begin(role, q)
	n.env.Broker.RoleChanged(ctx)
	return nil
}

// prepareEpoch completes the log, notes where the epoch starts and promotes the broker.
func (n *Node) prepareEpoch(ctx context.Context, role Role) error {
	if last := n.epochs.get().last().Number; last > role.Epoch {
		return fmt.Errorf("the controller names epoch %d, but %s has epoch %d; if the controller has lost its data, remove that file and its .bak from every broker of the group", role.Epoch, n.epochs.path, last)
	}
	if !n.whole.Load() {
		if _, err := n.reclaim(ctx, n.group.lookup(ctx), role.ID); err != nil {
			return err
		}
	}
	// A new master may be alone in the set, so what it has inherited must be on its disk.
	if err := n.env.Log.Flush(ctx); err != nil {
		return err
	}
	first, start := n.env.Log.Range()
	list := n.epochs.get().upTo(start).since(first)
	if len(list) == 0 { // a log from before controller mode belongs to the first epoch
		start = first
	}
	if err := n.epochs.set(list.with(Epoch{role.Epoch, start})); err != nil {
		return err
	}
	return n.env.Broker.Promote(ctx)
}

// BecomeSlave applies a controller's decision; an outdated one is ignored. masterAddr is
// where the master answers requests, or empty if there is none.
func (n *Node) BecomeSlave(ctx context.Context, id int64, epoch int32, masterAddr string) error {
	n.changing.Lock()
	defer n.changing.Unlock()
	role := Role{Slave: true, ID: id, Epoch: epoch}
	if n.closed || epoch < n.newest || n.Role() == role && n.upstream.master() == masterAddr {
		return nil
	}
	n.newest = epoch
	n.fence()
	n.upstream.setMaster(masterAddr)
	t := n.begin(role, n.plainQuorum())
	n.env.Broker.RoleChanged(ctx)
	t.tasks.run(n.follow)
	return nil
}

func (n *Node) plainQuorum() *Quorum { return &Quorum{log: n.env.Log, config: n.env.Config} }

func (n *Node) begin(role Role, q *Quorum) *term {
	t := &term{Role: role, quorum: q, tasks: newTasks()}
	n.term.Store(t)
	n.cannotLead.Store(nil)
	return t
}

// fence ends the term. When it returns nothing is appended or acknowledged any more.
func (n *Node) fence() {
	if t := n.term.Swap(new(term)); t.quorum != nil {
		t.quorum.close()
		t.tasks.stop()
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
	for t := n.term.Load(); t.Master && !t.quorum.drained() && base.Sleep(ctx, 5*time.Millisecond); {
	}
	n.background.stop()
	n.fence()
	return n.saveCrash(n.MayLack())
}
