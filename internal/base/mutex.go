package base

import "sync"

// A Mutex is a lock that may be held across a request to another server, or a sleep. Package
// synctest does not see the wait for a sync.Mutex, so its clock would stop, and the holder
// would never wake. The wait for a Mutex is a wait on a channel, which it sees.
//
// A Mutex costs two operations on a channel. That is little beside a system call, and too much for
// each message. The zero value is unlocked, and waiters get the lock in the order of their arrival.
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

// An RWMutex is to a sync.RWMutex what a Mutex is to a sync.Mutex. A writer that waits keeps
// new readers out. The zero value is unlocked.
type RWMutex struct {
	writer Mutex // a reader holds it only while it enters

	mu      sync.Mutex
	readers int
	drained chan struct{} // not nil while the writer waits for the readers
}

// Lock waits until no reader or writer has the lock.
func (m *RWMutex) Lock() {
	m.writer.Lock()
	m.mu.Lock()
	if m.readers == 0 {
		m.mu.Unlock()
		return
	}
	drained := make(chan struct{})
	m.drained = drained
	m.mu.Unlock()
	<-drained
}

// Unlock undoes Lock.
func (m *RWMutex) Unlock() { m.writer.Unlock() }

// RLock waits for the writers that came before.
func (m *RWMutex) RLock() {
	m.writer.Lock()
	defer m.writer.Unlock()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.readers++
}

// RUnlock undoes RLock.
func (m *RWMutex) RUnlock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.readers == 0 {
		panic("base: RUnlock of an RWMutex without a reader")
	}
	m.readers--
	if m.readers == 0 && m.drained != nil {
		close(m.drained)
		m.drained = nil
	}
}
