package vfs

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestTurnstile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gate := newTurnstile(3)
		var entered atomic.Int32
		for range 10 {
			go func() {
				gate.enter()
				defer gate.leave()
				entered.Add(1)
				time.Sleep(time.Second)
			}()
		}
		for _, want := range []int32{3, 6, 9, 10} {
			synctest.Wait()
			if got := entered.Load(); got != want {
				t.Errorf("%d have entered, want %d", got, want)
			}
			time.Sleep(time.Second)
		}
	})
}
