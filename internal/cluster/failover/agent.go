// Package failover is a broker's client of the controllers, Gantry's or RocketMQ's
// (upstream: ReplicasManager).
//
// An [Agent] sends heartbeats to every controller and polls the leading one. In each
// round it obtains an id and registers if necessary, fetches the group's master and
// in-sync set, and gives the broker the matching role. If the group has no master it asks
// for an election; on the master it sends the proposals for the in-sync set. A
// controller's notification only starts the next round early, so a lost one does no harm.
//
// Gantry's controller learns from the heartbeats that a broker has crashed or cannot
// write. A Java controller ignores those flags, so the agent has to act for it: it
// withholds heartbeats to stay out of an election, and asks for another master by name.
package failover

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/rpc/sitewire"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/remoting"
)

// A Replica is the part of a broker that copies the log and confirms messages.
type Replica interface {
	BecomeMaster(ctx context.Context, id int64, epoch, setEpoch int32, set []int64) error
	// BecomeSlave gets "" as masterAddr while there is no master.
	BecomeSlave(ctx context.Context, id int64, epoch int32, masterAddr string) error
	Position() (epoch int32, end, confirm int64)
	// LogStart returns the offset at which the log begins.
	LogStart() int64
	// Healthy returns an error while the log cannot be written.
	Healthy() error
	// MayLack reports that the log may have lost confirmed messages in a crash.
	MayLack() bool
	// Claims reports that this slave has a log from before controller mode that continues
	// the master's, and should become the master.
	Claims() bool

	// SetChanged signals that Propose or Claims has something new.
	SetChanged() <-chan struct{}
	// Propose returns the wanted in-sync set. The master waits for its members from
	// then on, until Refused or Agreed is called.
	Propose() (epoch, setEpoch int32, set []int64, ok bool)
	Refused(epoch, setEpoch int32, set []int64)
	Agreed(epoch, setEpoch int32, set []int64)

	// Pause stops a master's writes and returns the slaves that have all its state. The master
	// is Paused until it gets another role or gives up waiting for one.
	Pause(ctx context.Context, epoch int32, successor int64) (ready []int64, err error)
	Paused() bool

	// SetMembers gets the newest id of each address of the group now and then, and in each round while a master MissesSlaves.
	MissesSlaves() bool
	SetMembers(ids map[string]int64)
	// SetLayout gets the sites of the group in each round, before the role.
	SetLayout(sitewire.Layout)
	Layout() sitewire.Layout
	// SetRestartBeginsEpoch is also called in each round, before the role. It says whether the
	// controller gives a new epoch to every master that has restarted.
	SetRestartBeginsEpoch(bool)
	// So is SetLosslessEpochs, with ownfield.LosslessSince and the master's epoch.
	SetLosslessEpochs(since, current int32)
}

// Options describe the broker and its controllers.
type Options struct {
	Settings func() *settings.Values // the broker's current settings
	Addr     string                  // of the broker
	Replica  Replica
	// MayJoin, unless it is nil, keeps the broker from registering while it returns false.
	MayJoin func() bool

	FS     vfs.FS
	Dir    string // of the store
	Client remoting.ClientOptions
	Log    *slog.Logger
}

// retryInterval is the longest wait after a failed round.
const retryInterval = 250 * time.Millisecond

// An Agent talks to the controllers on behalf of one broker.
type Agent struct {
	opts         Options
	group        remoting.ReplicaGroup
	wake         chan struct{}
	tasks        chan func()   // for Run
	answered     chan struct{} // closed by markAnswered
	markAnswered func()
	// heartbeatID is the broker id in the heartbeats. While it is 0 no heartbeats are
	// sent, so the broker cannot be elected.
	heartbeatID atomic.Int64
	wg          sync.WaitGroup

	// Heartbeats have their own connections. A controller takes the broker for dead when
	// that connection closes, and a request that times out closes its connection.
	requests, heartbeats *remoting.Client

	controllers struct {
		sync.Mutex
		addrs []string                      // those of opts, and the leaders and peers that they have named
		stops map[string]context.CancelFunc // by address; each ends the heartbeats to that controller
	}

	contact contact

	// Run owns the rest.
	configured   []string // the controllers in the settings, as last seen
	identity     identity
	leader       string // the address of the leading controller; "" if unknown
	registered   bool
	registeredAt time.Time // of the first registration
	listedAt     time.Time // when listMembers last asked
	role         remoting.MasterInfo
	siteWarnings base.RefusalLog
}

// New reads the broker's identity. It rejects the store of another group.
func New(opts Options) (*Agent, error) {
	a := &Agent{opts: opts, wake: make(chan struct{}, 1), tasks: make(chan func()), answered: make(chan struct{})}
	a.contact = contact{examine: make(chan struct{}, 1), own: map[netip.Addr]time.Time{}, waiting: map[netip.Addr]time.Time{}}
	a.controllers.stops = make(map[string]context.CancelFunc)
	cfg := opts.Settings()
	a.group = remoting.ReplicaGroup{ClusterName: settings.ClusterName.Of(cfg), BrokerName: settings.BrokerName.Of(cfg)}
	a.markAnswered = sync.OnceFunc(func() { close(a.answered) })
	if err := a.loadIdentity(); err != nil {
		return nil, err
	}
	return a, nil
}

// Wake makes the agent ask for the broker's role at once. It does nothing on nil.
func (a *Agent) Wake() {
	if a != nil {
		base.Signal(a.wake)
	}
}

// AwaitFirstAnswer returns when the broker has its first role, a first try has failed,
// or ctx ends.
func (a *Agent) AwaitFirstAnswer(ctx context.Context) {
	select {
	case <-a.answered:
	case <-ctx.Done():
	}
}

// Run polls the controllers until ctx ends. It then closes its connections, which makes
// the controller replace this broker at once if it is the master.
func (a *Agent) Run(ctx context.Context) {
	serving := a.opts.Client
	serving.Mux = a.handlers()
	a.requests, a.heartbeats = remoting.NewClient(a.opts.Client), remoting.NewClient(serving)
	defer a.wg.Wait()
	defer a.requests.Close()
	defer a.heartbeats.Close()
	a.followSettings(ctx)
	a.wg.Go(func() { a.examineHosts(ctx) })
	var problems base.RefusalLog
	for {
		a.followSettings(ctx)
		err := a.round(ctx)
		if ctx.Err() != nil {
			return
		}
		a.logRound(&problems, err)
		if err != nil || a.role.MasterBrokerID != 0 {
			a.markAnswered()
		}
		interval, setChanged := settings.ControllerPoll.Of(a.opts.Settings()), a.opts.Replica.SetChanged()
		if err != nil {
			interval, setChanged = min(interval, retryInterval), nil
		}
		if a.opts.Replica.Paused() { // clients wait, so do not rely on the notification
			interval = min(interval, pausedInterval)
		}
		select {
		case <-time.After(interval):
		case <-a.wake:
		case task := <-a.tasks:
			task()
		case <-setChanged:
		case <-ctx.Done():
			return
		}
	}
}

// round brings the broker up to date with the controller, and the controller with
// the master's in-sync set.
func (a *Agent) round(ctx context.Context) error {
	if a.opts.MayJoin != nil && !a.opts.MayJoin() {
		return errors.New("the other machines have not accepted this one yet")
	}
	if err := a.findLeader(ctx); err != nil {
		return err
	}
	if err := a.register(ctx); err != nil {
		return err
	}
	v, err := a.fetchView(ctx)
	if err != nil {
		return err
	}
	if err := a.updateEligibility(ctx, v); err != nil {
		return err
	}
	a.applyLayout(v.layout)
	a.opts.Replica.SetRestartBeginsEpoch(!v.fromJava)
	a.opts.Replica.SetLosslessEpochs(v.losslessSince, v.MasterEpoch)
	if err := a.applyRole(ctx, v); err != nil {
		return err
	}
	a.noteContact()
	if v.MasterBrokerID == 0 {
		return a.askForElection(ctx)
	}
	defer a.listMembers(ctx)
	switch {
	case a.isMaster(v):
		return errors.Join(a.leaveIfBroken(ctx, v), a.propose(ctx))
	case a.opts.Replica.Claims():
		return a.claim(ctx, v)
	}
	return nil
}

// logRound logs the error of a round, or that the errors have stopped.
func (a *Agent) logRound(problems *base.RefusalLog, err error) {
	if err == nil {
		if problems.Forget() {
			a.opts.Log.Info("in step with the controller")
		}
		return
	}
	// Compare only the first line: the others are joined errors in no fixed order.
	problem, _, _ := strings.Cut(err.Error(), "\n")
	problems.Note(a.opts.Log, slog.LevelWarn, problem, "not in step with the controller", "err", err)
}
