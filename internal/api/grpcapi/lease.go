package grpcapi

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/message"
)

const (
	leaseTime   = time.Minute      // the invisible time of a pop and of each renewal
	renewBefore = 30 * time.Second // a lease is renewed when it has less than this left
	maxLeaseAge = 3 * time.Hour
	releaseTime = time.Second // the invisible time of a message whose consumer is gone

	maxLeases    = 1 << 20
	renewWorkers = 16 // for each broker
)

// leases keeps messages invisible while push consumers work on them. Losing a lease
// loses no message: it comes again when its invisible time is over.
type leases struct {
	cluster Cluster
	log     *slog.Logger
	wake    chan struct{}

	mu  sync.Mutex
	all map[leaseKey]*lease
}

type leaseKey struct {
	group, topic, broker string
	at                   message.PhysicalOffset
}

func (r Receipt) key() leaseKey { return leaseKey{r.Group, r.Topic, r.Handle.Broker, r.At} }

type lease struct {
	client *Client // nil if the message did not reach it
	given  Receipt // what the client has
	since  time.Time
	until  time.Time // only the renewing uses it

	mu     sync.Mutex     // held across calls of the broker, and taken before leases.mu
	handle popwire.Handle // of the last renewal
}

func (l *lease) currentLocked() Receipt {
	r := l.given
	r.Handle = l.handle
	return r
}

func (l *lease) isOver() bool {
	return l.client == nil || l.client.isGone() || time.Since(l.since) >= maxLeaseAge
}

func newLeases(cluster Cluster, log *slog.Logger) *leases {
	return &leases{cluster: cluster, log: log, wake: make(chan struct{}, 1), all: make(map[leaseKey]*lease)}
}

func (ls *leases) checkRoom() error {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if len(ls.all) >= maxLeases {
		return refuse(pb.Code_TOO_MANY_REQUESTS, "push consumers hold %d unacknowledged messages, the limit of a server", maxLeases)
	}
	return nil
}

// add begins to renew a message for c, in place of an earlier delivery of it.
func (ls *leases) add(c *Client, r Receipt) {
	if c != nil {
		c.leasing.Store(true)
	}
	now := time.Now()
	ls.mu.Lock()
	defer ls.mu.Unlock()
	ls.all[r.key()] = &lease{client: c, given: r, since: now, until: now.Add(leaseTime), handle: r.Handle}
}

// abandon frees a message that did not reach its consumer.
func (ls *leases) abandon(r Receipt) {
	if l := ls.find(r); l == nil || l.given == r {
		ls.add(nil, r)
		base.Signal(ls.wake)
	}
}

// find returns the lease of any delivery of a message, or nil.
func (ls *leases) find(r Receipt) *lease {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	return ls.all[r.key()]
}

func (ls *leases) remove(l *lease) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if key := l.given.key(); ls.all[key] == l {
		delete(ls.all, key)
	}
}

// settle calls f with the renewed form of r, and ends the lease unless the client
// will try again.
func (ls *leases) settle(r Receipt, f func(Receipt) error) error {
	l := ls.find(r)
	if l == nil || l.given != r {
		return f(r)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	err := f(l.currentLocked())
	if err == nil || isVoid(err) {
		ls.remove(l)
	}
	return err
}

// run renews and releases leases until ctx ends.
func (ls *leases) run(ctx context.Context) {
	tick := time.NewTicker(sweepInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		case <-ls.wake:
		}
		ls.sweep(ctx)
	}
}

// sweep asks the brokers concurrently and for a limited time, so that one that does
// not answer lets no leases at the others run out.
func (ls *leases) sweep(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, sweepInterval)
	defer cancel()
	var wg sync.WaitGroup
	for broker, due := range ls.due() {
		wg.Go(func() {
			var failed atomic.Pointer[error]
			_ = base.Parallel(ctx, renewWorkers, len(due), func(_, i int) error { // the next sweep does what is left
				if err := ls.renew(ctx, due[i]); err != nil {
					failed.Store(&err)
				}
				return nil
			})
			if err := failed.Load(); err != nil {
				ls.log.Warn("cannot renew messages of push consumers; they may be delivered twice", "broker", broker, "err", *err)
			}
		})
	}
	wg.Wait()
}

// due returns the leases to renew or release, by broker.
func (ls *leases) due() map[string][]*lease {
	due, soon := make(map[string][]*lease), time.Now().Add(renewBefore)
	ls.mu.Lock()
	defer ls.mu.Unlock()
	for key, l := range ls.all {
		if l.until.Before(soon) || l.isOver() {
			due[key.broker] = append(due[key.broker], l)
		}
	}
	return due
}

// renew prolongs a lease, or frees its message if the lease is over.
func (ls *leases) renew(ctx context.Context, l *lease) error {
	if !l.mu.TryLock() { // the client is settling it
		return nil
	}
	defer l.mu.Unlock()
	d, over, now := leaseTime, l.isOver(), time.Now()
	if over {
		d = releaseTime
	}
	// ctx is checked after isOver: Shutdown ends the clients, but must not free their messages.
	if ctx.Err() != nil || ls.find(l.given) != l {
		return nil
	}
	var handle popwire.Handle
	broker, err := ls.cluster.Broker(ctx, l.given.Handle.Broker)
	if err == nil {
		handle, err = broker.ChangeInvisible(ctx, l.currentLocked(), d)
	}
	if err == nil {
		l.handle, l.until = handle, now.Add(d)
	}
	if err == nil && over || isVoid(err) || now.After(l.until) {
		ls.remove(l)
	}
	return err
}
