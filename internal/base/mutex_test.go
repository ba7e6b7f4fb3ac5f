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

func TestWriterWaitsForEarlierReadersAndKeepsLaterOnesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu RWMutex
		var holders sync.WaitGroup
		began := time.Now()
		hold := func(lock, unlock func(), wait time.Duration) {
			holders.Go(func() {
				lock()
				defer unlock()
				if got := time.Since(began); got != wait {
					t.Errorf("locked after %v, want %v", got, wait)
				}
				time.Sleep(time.Hour)
			})
			synctest.Wait()
		}
		hold(mu.RLock, mu.RUnlock, 0)
		hold(mu.RLock, mu.RUnlock, 0)
		hold(mu.Lock, mu.Unlock, time.Hour)
		hold(mu.RLock, mu.RUnlock, 2*time.Hour)
		holders.Wait()
	})
}
