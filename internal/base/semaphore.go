package base

// A Semaphore limits how many goroutines do something at a time: make(Semaphore, n)
// has n permits.
type Semaphore chan struct{}

// TryAcquire takes a permit if one is free.
func (s Semaphore) TryAcquire() bool {
	select {
	case s <- struct{}{}:
		return true
	default:
		return false
	}
}

// Acquire waits for a permit. It returns false if done is closed first.
func (s Semaphore) Acquire(done <-chan struct{}) bool {
	if s.TryAcquire() {
		return true
	}
	select {
	case s <- struct{}{}:
		return true
	case <-done:
		return false
	}
}

// Release returns a permit.
func (s Semaphore) Release() { <-s }
