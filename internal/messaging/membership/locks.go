package membership

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/remoting"
)

// Locks are the queue locks of orderly consumers: a client of a group holds a
// queue until it gives it back, or has not asked for it again for a minute
// (upstream: RebalanceLockManager). Clients ask every 20 s and trust their lock
// for 30 s. The closing of a connection frees no lock: the client may continue
// consuming, and come back.
type Locks struct {
	meter *base.Meter
	now   func() time.Time
	max   int64

	mu struct {
		sync.Mutex
		groups map[string]map[remoting.MessageQueue]lock
		bytes  int64 // what they cost
		swept  time.Time
	}
}

type lock struct {
	clientID string
	at       time.Time // of the last request
}

func newLocks(opts *Options) *Locks {
	l := &Locks{now: opts.now, max: opts.maxLockBytes, meter: opts.Quota.Meter(base.ForClients, "locks")}
	l.mu.groups = make(map[string]map[remoting.MessageQueue]lock)
	return l
}

func checkLocks(b *remoting.LockBatch) error {
	return cmp.Or(
		checkName("consumerGroup", b.ConsumerGroup, maxNameLen),
		checkName("clientId", b.ClientID, maxClientIDLen),
		checkLen("mqSet", len(b.Queues), maxLockBatch, "queues"),
		checkEach(b.Queues, checkLockedQueue),
	)
}

// A queue is only the name of its lock, so it may lack a topic, as in Java.
func checkLockedQueue(q *remoting.MessageQueue) error {
	return cmp.Or(checkLen("mqSet.topic", len(q.Topic), maxNameLen, "bytes"), checkLen("mqSet.brokerName", len(q.BrokerName), maxNameLen, "bytes"))
}

func costOfLock(group string, q *remoting.MessageQueue, clientID string) int64 {
	return lockCost + int64(len(group)+len(q.Topic)+len(q.BrokerName)+len(clientID))
}

// TryLock gives the client those of the queues that are free, its own, or whose
// lock has expired, and returns them (41). When the memory for locks is used up
// nothing is free. The error is a *FieldError.
func (l *Locks) TryLock(b *remoting.LockBatch) ([]remoting.MessageQueue, error) {
	if err := checkLocks(b); err != nil {
		return nil, err
	}
	now := l.now()
	l.mu.Lock()
	defer l.mu.Unlock()
	locks := l.mu.groups[b.ConsumerGroup]
	var granted []remoting.MessageQueue
	asked := make(map[remoting.MessageQueue]bool) // Java reads the queues as a set
	for _, q := range b.Queues {
		if asked[q] {
			continue
		}
		asked[q] = true
		if k, ok := locks[q]; ok && k.clientID != b.ClientID && !l.expired(k, now) {
			continue
		}
		more := l.moreLocked(b, &q)
		if !l.fitsLocked(more) {
			if now.Sub(l.mu.swept) < time.Second {
				continue // expired locks were freed already
			}
			l.sweepLocked(now)
			locks = l.mu.groups[b.ConsumerGroup]
			if more = l.moreLocked(b, &q); !l.fitsLocked(more) {
				continue
			}
		}
		if locks == nil {
			locks = make(map[remoting.MessageQueue]lock)
			l.mu.groups[b.ConsumerGroup] = locks
		}
		locks[q] = lock{clientID: b.ClientID, at: now}
		l.chargeLocked(more)
		granted = append(granted, q)
	}
	return granted, nil
}

func (l *Locks) fitsLocked(more int64) bool {
	return more <= 0 || (l.mu.bytes+more <= l.max && l.meter.Check(more) == nil)
}

func (l *Locks) chargeLocked(n int64) {
	l.mu.bytes += n
	l.meter.Add(n)
}

// moreLocked returns how many bytes it takes to give a queue to b's client.
func (l *Locks) moreLocked(b *remoting.LockBatch, q *remoting.MessageQueue) int64 {
	locks := l.mu.groups[b.ConsumerGroup]
	if k, ok := locks[*q]; ok {
		return int64(len(b.ClientID) - len(k.clientID))
	}
	more := costOfLock(b.ConsumerGroup, q, b.ClientID)
	if locks == nil {
		more += lockGroupCost
	}
	return more
}

func (l *Locks) expired(k lock, now time.Time) bool { return now.Sub(k.at) > lockExpiry }

// Unlock gives back those of the queues that the client holds (42). The error
// is a *FieldError.
func (l *Locks) Unlock(b *remoting.LockBatch) error {
	if err := checkLocks(b); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	locks := l.mu.groups[b.ConsumerGroup]
	for i := range b.Queues {
		q := b.Queues[i]
		if k, ok := locks[q]; ok && k.clientID == b.ClientID {
			l.dropLocked(b.ConsumerGroup, locks, q, k)
		}
	}
	return nil
}

func (l *Locks) dropLocked(group string, locks map[remoting.MessageQueue]lock, q remoting.MessageQueue, k lock) {
	delete(locks, q)
	l.chargeLocked(-costOfLock(group, &q, k.clientID))
	if len(locks) == 0 {
		delete(l.mu.groups, group)
		l.chargeLocked(-lockGroupCost)
	}
}

// HasLocks reports whether any client of the group holds a queue: then a
// message that it sends to its retry topic is one that it gives up, and goes to
// the dead letters.
func (l *Locks) HasLocks(group string) bool {
	now := l.now()
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, k := range l.mu.groups[group] {
		if !l.expired(k, now) {
			return true
		}
	}
	return false
}

// Groups returns, sorted, the groups for which HasLocks is true.
func (l *Locks) Groups() []string {
	l.mu.Lock()
	groups := slices.Sorted(maps.Keys(l.mu.groups))
	l.mu.Unlock()
	return slices.DeleteFunc(groups, func(group string) bool { return !l.HasLocks(group) })
}

// expire forgets expired locks.
func (l *Locks) expire() {
	now := l.now()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.sweepLocked(now)
}

func (l *Locks) sweepLocked(now time.Time) {
	l.mu.swept = now
	for group, locks := range l.mu.groups {
		for q, k := range locks {
			if l.expired(k, now) {
				l.dropLocked(group, locks, q, k)
			}
		}
	}
}
