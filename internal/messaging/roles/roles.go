// Package roles makes a broker's store, tables and operations follow its role in a
// group of replicas. It starts and stops a master's work, and copies what a master
// keeps outside its log.
//
// Package replica decides the role, and calls from one goroutine at a time. Changes and
// ChangeUsers serve requests, and may be called concurrently.
package roles

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/internal/messaging/archived"
	"github.com/gantrymq/gantry/internal/messaging/changes"
	"github.com/gantrymq/gantry/internal/messaging/deadletter"
	"github.com/gantrymq/gantry/internal/messaging/lifetime"
	"github.com/gantrymq/gantry/internal/messaging/lookup"
	"github.com/gantrymq/gantry/internal/messaging/membership"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/offsets"
	"github.com/gantrymq/gantry/internal/messaging/registrar"
	"github.com/gantrymq/gantry/internal/messaging/retries"
	"github.com/gantrymq/gantry/internal/messaging/statictopic"
	"github.com/gantrymq/gantry/internal/messaging/subscriptions"
	"github.com/gantrymq/gantry/internal/messaging/transaction"
	"github.com/gantrymq/gantry/internal/messaging/undo"
	"github.com/gantrymq/gantry/internal/storage/logrestore"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// Operations are the steps of a change of role that concern several parts. ops.Broker explains them.
type Operations interface {
	Reconcile()
	ReconcileCopy() error
	StartPop(ctx context.Context) error
	StopPop()
	WatchLatecomers(ctx context.Context)
	DropDeletedTopic(ctx context.Context, topic string, from message.PhysicalOffset) error
	AddRemovals(ctx context.Context, theirs map[string]message.PhysicalOffset) error
}

// Env holds the parts that follow the role.
type Env struct {
	Ops           Operations
	Archive       *archived.Store
	DeadLetters   *deadletter.Keeper
	Lifetime      *lifetime.Keeper
	Lookup        *lookup.Finder
	Positions     *offsets.Keeper // has the rules for the table Offsets
	Publisher     *changes.Publisher
	Retries       *retries.Mover
	Subscriptions *subscriptions.Tracker
	Transactions  *transaction.Coordinator
	Undo          *undo.Keeper
	StoreHost     netip.AddrPort // the address in this broker's message ids

	Store     *store.Store
	Topics    *metadata.Topics
	Groups    *metadata.Groups
	Offsets   *metadata.Offsets
	Modes     *metadata.Modes
	Versions  *metadata.Versions
	Static    *statictopic.Table
	Registrar *registrar.Registrar
	Access    *access.Control // nil: off
	Clients   *membership.Registry
	Role      func() replica.Role
	Paused    func() bool
	IsInSync  func(id int64, end message.PhysicalOffset) bool
	// Forward sends a client's request to the master, which judges it as the client's.
	Forward func(ctx context.Context, master string, client netip.Addr, req *remoting.Command) (*remoting.Command, error)

	// IsNew reports whether the broker has yet to save its first copy of the tables. Until then it gives the
	// ChangedSettings of the member that it copies to InheritSettings. All three may be nil.
	IsNew           func() bool
	ChangedSettings func() json.RawMessage
	InheritSettings func(context.Context, json.RawMessage) error

	InGroup    bool // the store was opened as a follower, because there may be other replicas
	MayFollow  bool // the settings let the broker be a slave
	Controlled bool // a controller gives the broker its role
	Log        *slog.Logger
}

// Roles implements replica.Broker. The operations need the replica.Node, which needs
// Roles; so set Env after both exist, and before the node gets a role.
type Roles struct {
	Env
	stopWork func() // of a master; nil while there is none

	hasQueueEnds  bool // since the start, the ends of the queues were copied for the present log
	markIsOfSlave bool // since the start, the mark of a restore was taken from a slave
	// pendingResets are the master's resets that no pull had taken at the last copy.
	// They take effect with a promotion.
	pendingResets metadata.OffsetTable
	// handover is what a paused master had at handedAt. It takes effect with a promotion that follows soon.
	handover *membership.Handover
	handedAt time.Time
	// usersFrom is the address of the master whose users this slave has, "" if its master gives
	// out none, and nil before the first copy.
	usersFrom atomic.Pointer[string]
}

// Promote implements replica.Broker.
func (r *Roles) Promote(ctx context.Context) error {
	err := r.promote(ctx)
	if errors.Is(err, logrestore.ErrAwaitsReplica) {
		return fmt.Errorf(`%w. A replica can be retired only while its master runs; if that replica is gone, stop this broker and run "gantry store repair"`, err)
	}
	return err
}

func (r *Roles) promote(ctx context.Context) error {
	if r.InGroup { // any other store leads from the start, and may be read-only
		if err := r.Store.Replication().Lead(ctx); err != nil {
			return err
		}
	}
	if !r.MayFollow && !r.Role().Returning {
		r.Ops.Reconcile()
	} else if err := r.Ops.ReconcileCopy(); err != nil {
		return err
	}
	if err := r.Transactions.Restore(); err != nil {
		return err
	}
	if err := r.Ops.StartPop(ctx); err != nil {
		return err
	}
	r.Positions.ResumeResets(r.pendingResets)
	r.pendingResets = nil
	r.inheritClients()
	var work sync.WaitGroup
	working, stop := context.WithCancel(context.Background())
	work.Go(func() { r.Transactions.RunChecks(working) })
	work.Go(func() { r.Retries.Run(working) })
	work.Go(func() { r.DeadLetters.Run(working) })
	work.Go(func() { r.Ops.WatchLatecomers(working) })
	r.stopWork = func() { stop(); work.Wait() }
	return nil
}

// handoverValidity is how soon after a master's pause the election must come. Otherwise that
// master has resumed, and its locks may have changed hands.
const handoverValidity = 5 * time.Second

func (r *Roles) inheritClients() {
	if r.handover != nil && time.Since(r.handedAt) < handoverValidity {
		if err := r.Clients.Inherit(r.handover); err != nil {
			r.Log.Warn("some consumers of the old master are unknown until their next heartbeat", "err", err)
		}
	}
	r.handover = nil
}

// Demote implements replica.Broker.
func (r *Roles) Demote() {
	r.Publisher.AwaitChanges()
	if r.stopWork != nil {
		r.stopWork()
		r.stopWork = nil
	}
	r.usersFrom.Store(nil)
	r.Ops.StopPop()
	r.Store.Replication().Follow()
	r.Transactions.Forget()
}

// RoleChanged implements replica.Broker.
func (r *Roles) RoleChanged(ctx context.Context) { r.Registrar.BrokerChanged(ctx) }

// LogCut implements replica.Broker.
func (r *Roles) LogCut(ctx context.Context) error { return r.Positions.ReconcileCut(ctx) }
