package vfs

import "sync/atomic"

// maxWaitingReads bounds the reads of a process that wait for a disk. Each holds a thread, and the runtime
// ends the process when the system rejects it another one. No disk gains from more requests at a time.
const maxWaitingReads = 256

var waitingReads = newTurnstile(maxWaitingReads)

// A turnstile lets so many goroutines in at a time, and parks the others. While there is room,
// entering and leaving cost one atomic addition each.
type turnstile struct {
	room   atomic.Int64 // below 0: the number of parked goroutines
	passes chan struct{}
}

func newTurnstile(n int) *turnstile {
	t := &turnstile{passes: make(chan struct{}, n)}
	t.room.Store(int64(n))
	return t
}

func (t *turnstile) enter() {
	if t.room.Add(-1) < 0 {
		<-t.passes
	}
}

func (t *turnstile) leave() {
	if t.room.Add(1) <= 0 {
		t.passes <- struct{}{}
	}
}

// readWaiting is the ReadAt of package os, among the waitingReads.
func (f *osFile) readWaiting(p []byte, off int64) (int, error) {
	waitingReads.enter()
	defer waitingReads.leave()
	return f.f.ReadAt(p, off)
}
