package base

import "sync"

// A Mutex is a lock that may be held across a request to another server, or a sleep. Package
// synctest does not see the wait for a sync.Mutex, so its clock would stop, and the holder
// would never wake. The wait for a Mutex is a wait on a channel, which it sees.
//
// A Mutex is slower than a sync.Mutex: keep it off the path of a message. The zero value is
// unlocked, and waiters get the lock in the order of their arrival.
type Mutex struct {
	once sync.Once
	held Semaphore
}

func (m *Mutex) semaphore() Semaphore {
	m.once.Do(func() { m.held = make(Semaphore, 1) })
	return m.held
}

// Lock waits for the lock.
func (m *Mutex) Lock() { m.semaphore().Acquire(nil) }

// TryLock takes the lock if it is free.
func (m *Mutex) TryLock() bool { return m.semaphore().TryAcquire() }

// Unlock releases the lock, which must be held.
func (m *Mutex) Unlock() {
	select {
	case <-m.semaphore():
	default:
		panic("base: unlock of an unlocked Mutex")
	}
}
