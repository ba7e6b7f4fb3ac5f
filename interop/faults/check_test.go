//go:build interop && linux

package faults

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

// eventually polls a check that takes many requests. On a starved machine one attempt may use up
// all patience, so it makes several in any case. It logs what took long, which may be a fault
// that heals by a time-out.
func (c *cluster) eventually(check func() error) (err error) {
	const leastAttempts = 10
	begin := time.Now()
	for attempt := 0; attempt < leastAttempts || time.Since(begin) < patience; attempt++ {
		late := err
		if err = check(); err == nil {
			if took := time.Since(begin); late != nil && took > patience/8 {
				c.t.Logf("%s waited %v for: %v", time.Now().Format(clock), took.Round(time.Second), late)
			}
			return nil
		}
		time.Sleep(pollInterval)
	}
	return err
}

// awaitHealth waits until all brokers are in sync and a message has been acknowledged
// since. It returns the master. Without a controller "in sync" speaks of the log alone,
// so it also waits for a change, which shows that the slave has the tables.
func (l *load) awaitHealth() (master *host) {
	l.t.Helper()
	var since time.Time
	must(l.t, l.eventually(func() (err error) {
		if master, err = l.inSync(); err != nil {
			since = time.Time{}
			return err
		}
		if since.IsZero() {
			since = time.Now()
		}
		if _, err = l.firstAck(since); err == nil && l.classic() {
			return l.changedSince(since)
		}
		return err
	}))
	return master
}

// acksSoFar returns the acknowledged messages of Faults.
func (l *load) acksSoFar() []ack {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clip(l.history.acks)
}

// checkBrokers returns nil if every broker serves some acknowledged messages at their offsets.
func (l *load) checkBrokers(acks []ack) error {
	for _, b := range l.brokers {
		var stored [queues][]string
		for q := range stored {
			var err error
			if stored[q], err = readQueue(l.client, b.addr, inspector(q)); err != nil {
				return fmt.Errorf("%s, queue %d: %w", b.name, q, err)
			}
		}
		if err := checkStored(acks, stored, l.mayLackBefore()); err != nil {
			return fmt.Errorf("%s: %w", b.name, err)
		}
	}
	return nil
}

// underLock returns a func that runs a check of the history while no client adds to it.
func (l *load) underLock(checks ...func(*history) error) func() error {
	return func() (err error) {
		l.mu.Lock()
		defer l.mu.Unlock()
		for _, check := range checks {
			err = errors.Join(err, check(&l.history))
		}
		return err
	}
}

// finish ends the load and checks what the clients were told against the brokers and their stores.
func (l *load) finish(stopConsumers func()) {
	l.awaitHealth()
	l.stopProducers()
	checkConsumers := l.underLock((*history).checkSubscriptions, (*history).checkAwaited)
	err := l.eventually(func() error { return errors.Join(checkConsumers(), l.checkBrokers(l.acksSoFar()), l.checkKeyed()) })
	stopConsumers() // one that reads from a slave keeps changing the offsets there
	must(l.t, errors.Join(err, l.eventually(l.checkTables)))
	must(l.t, l.eventually(l.backupIsCurrent(time.Now())))
	l.compareStores(l.horizon.expired > 0)
	l.checkBackup()
}
