package broker

import (
	"context"
	"sync"

	"github.com/gantrymq/gantry/internal/cluster/replica"
)

// roles implements replica.Broker. The node changes the role from one goroutine at a time.
type roles struct {
	b        *Broker
	stopWork func() // of a master; nil while there is none
}

// takeRole makes a configured master ready. Any other broker stays fenced until it serves.
func (b *Broker) takeRole(ctx context.Context) error {
	cfg := b.config()
	if !cfg.mayFollow() {
		if err := b.replica.StartMaster(ctx, b.inGroup); err != nil || b.replica.Role().Master {
			return err
		}
	}
	if err := b.openAgent(); err != nil {
		return err
	}
	b.ops.Reconcile()
	return nil
}

func (r *roles) Promote(ctx context.Context) error {
	b := r.b
	if b.inGroup { // any other store leads from the start, and may be read-only
		if err := b.store.Replication().Lead(ctx); err != nil {
			return err
		}
	}
	if !b.config().mayFollow() && !b.replica.Role().Returning {
		b.ops.Reconcile()
	} else if err := b.ops.ReconcileCopy(); err != nil {
		return err
	}
	if err := b.ops.RestoreTransactions(); err != nil {
		return err
	}
	if err := b.ops.StartPop(ctx); err != nil {
		return err
	}
	var work sync.WaitGroup
	working, stop := context.WithCancel(context.Background())
	work.Go(func() { b.ops.CheckTransactions(working) })
	r.stopWork = func() { stop(); work.Wait() }
	return nil
}

func (r *roles) Demote() {
	if r.stopWork != nil {
		r.stopWork()
		r.stopWork = nil
	}
	r.b.ops.StopPop()
	r.b.store.Replication().Follow()
	r.b.ops.ForgetTransactions()
}

func (r *roles) RoleChanged(ctx context.Context) {
	r.b.registrar.permissions.Add(1)
	r.b.registrar.update(ctx)
}

func (r *roles) LogCut(ctx context.Context) error { return r.b.ops.ReconcileCut(ctx) }

// routeID is the id under which routes show a broker. A fenced one has none.
func routeID(r replica.Role) int64 {
	switch {
	case r.Master, r.Returning:
		return 0
	case r.Slave:
		return r.ID
	}
	return -1
}
