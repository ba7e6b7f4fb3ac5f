package bench

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestStallShowsInThePutsBehindIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		got, err := Case{Messages: 100, Writers: 1, Batch: 1, Rate: 100}.drive(t.Context(), nil, func() step {
			return func(i, _ int) error {
				if i == 0 {
					time.Sleep(time.Second)
				}
				return nil
			}
		})
		if err != nil || int(got.P50) != 500 || int(got.Max) != 1000 || got.PerSecond != 100 {
			t.Fatalf("%+v, %v", got, err)
		}
	})
}
