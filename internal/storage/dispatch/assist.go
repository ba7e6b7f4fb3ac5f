package dispatch

// Assist does the dispatcher's work on the caller's goroutine, after Log.AppendQuietly. Waking another
// thread for a few records takes longer than dispatching them. Assist waits for no lock and writes no
// file: what would need that is left to Run.
func (d *Dispatcher) Assist() {
	moved := d.unindexed.count.Load() < maxUnindexed/2 && d.mu.TryLock() && d.assistAndUnlock()
	if d.To() < d.w.Log.Confirmed() {
		d.w.Log.Announce()
	}
	if moved {
		d.moved()
	}
}

func (d *Dispatcher) assistAndUnlock() (moved bool) {
	defer d.mu.Unlock()
	fed, n, _ := d.nextFed(d.visibleEnd())
	if n = d.w.appendPlain(fed.Items[:n]); n == 0 {
		return false
	}
	d.w.advance(fed.Items[:n], fed.Hashes)
	d.announce(fed.Items[:n])
	fed.skip(n)
	return true
}
