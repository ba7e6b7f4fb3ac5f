package grpctransport

import (
	"testing"
	"testing/synctest"
)

func TestIdleWorkersStayUntilTheNextSweep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewServer(Options{})
		defer s.Close()
		gate := make(chan struct{})
		for range 2 * maxIdleWorkers {
			s.Go(func() { <-gate })
		}
		close(gate)
		synctest.Wait()
		equal(t, "idle workers after the burst", s.workers.idle.Load(), maxIdleWorkers)
		pass(sweepInterval)
		equal(t, "idle workers after the sweep", s.workers.idle.Load(), 0)
	})
}
