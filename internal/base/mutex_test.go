package base

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestVirtualTimePassesWhileAMutexIsAwaited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu Mutex
		var holders sync.WaitGroup
		began := time.Now()
		for range 3 {
			holders.Go(func() {
				mu.Lock()
				defer mu.Unlock()
				time.Sleep(time.Hour)
			})
		}
		synctest.Wait()
		if mu.TryLock() {
			t.Error("TryLock takes a lock that is held")
		}
		holders.Wait()
		if took := time.Since(began); took != 3*time.Hour {
			t.Errorf("three holders took %v, want an hour each", took)
		}
		if !mu.TryLock() {
			t.Error("TryLock fails on a free lock")
		}
	})
}
