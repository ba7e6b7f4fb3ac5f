package base

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestSignalDoesNotBlock(t *testing.T) {
	c := make(chan struct{}, 1)
	Signal(c)
	Signal(c)
	if len(c) != 1 {
		t.Error("no signal waits")
	}
}

func TestSleep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		began := time.Now()
		first, second := Sleep(ctx, 2*time.Second), Sleep(ctx, 2*time.Second)
		if took := time.Since(began); !first || second || took != 3*time.Second {
			t.Errorf("got %t, %t after %v; want true, false after 3s", first, second, took)
		}
	})
}

func TestEvery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 7*time.Second)
		defer cancel()
		calls := 0
		Every(ctx.Done(), 2*time.Second, func() { calls++ })
		if calls != 3 {
			t.Errorf("%d calls, want 3", calls)
		}
	})
}
