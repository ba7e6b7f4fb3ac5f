package base

// A Gate limits how many goroutines do something at a time: make(Gate, n) has n
// places.
type Gate chan struct{}

// TryEnter takes a place if one is free.
func (g Gate) TryEnter() bool {
	select {
	case g <- struct{}{}:
		return true
	default:
		return false
	}
}

// Enter waits for a place. It returns false if done is closed first.
func (g Gate) Enter(done <-chan struct{}) bool {
	if g.TryEnter() {
		return true
	}
	select {
	case g <- struct{}{}:
		return true
	case <-done:
		return false
	}
}

// Leave gives a place back.
func (g Gate) Leave() { <-g }
