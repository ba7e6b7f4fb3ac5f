package replica

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/settings"
)

// hangingLog blocks flushes and appends until the given times.
type hangingLog struct {
	stalledLog
	flushes, appends time.Time
}

func (l hangingLog) Busy() bool { return time.Now().Before(l.appends) }

func (l hangingLog) Flush(ctx context.Context) error {
	base.Sleep(ctx, time.Until(l.flushes))
	return nil
}

func TestBrokerIsUnhealthyWhileItsDiskHangs(t *testing.T) {
	for _, c := range []struct{ flushes, appends time.Duration }{{flushes: 20 * time.Second}, {appends: 20 * time.Second}} {
		synctest.Test(t, func(t *testing.T) {
			n := &Node{env: *testEnv(nil)}
			n.env.Config().Settings = settings.HAMaxLag.With(n.env.Config().Settings, 5*time.Second)
			n.env.Log = hangingLog{flushes: time.Now().Add(c.flushes), appends: time.Now().Add(c.appends)}
			go n.watchDisk(t.Context())
			for i, want := range []error{nil, errDiskHangs, nil} {
				if time.Sleep(8 * time.Second); n.Healthy() != want {
					t.Errorf("%+v, check %d: %v", c, i, n.Healthy())
				}
			}
		})
	}
}
