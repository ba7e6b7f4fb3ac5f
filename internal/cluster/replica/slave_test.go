package replica

import (
	"context"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/rpc/handler"
	"github.com/gantrymq/gantry/internal/rpc/sitewire"
	"github.com/gantrymq/gantry/remoting"
)

// stalledLog is a healthy log that does not grow.
type stalledLog struct {
	Log
	end offset
}

func (stalledLog) Failure() error { return nil }

func (stalledLog) CopyFailure() error { return nil }

func (stalledLog) Resume(context.Context) error { return nil }

func (stalledLog) Flush(context.Context) error { return nil }

func (l stalledLog) Wait(ctx context.Context, beyond offset) error {
	if l.end <= beyond {
		<-ctx.Done()
	}
	return ctx.Err()
}

func TestSlaveWithoutAMasterDoesNotSpin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var asked atomic.Int64
		env := testEnv(func(*remoting.Command) (*remoting.Command, error) { asked.Add(1); return nil, io.EOF })
		env.Log = stalledLog{}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if fencedNode(env).runSlave(ctx); asked.Load() < 60 || asked.Load() > 130 {
			t.Errorf("%d requests in a minute", asked.Load())
		}
	})
}

// A laggingLog gets every byte a minute late.
type laggingLog struct{ stalledLog }

func (laggingLog) Wait(ctx context.Context, _ offset) error {
	base.Sleep(ctx, time.Minute)
	return ctx.Err()
}

type progressMirror struct {
	Mirror
	applied bool
}

func (m *progressMirror) FetchProgress(context.Context) (func(), error) {
	return func() { m.applied = true }, nil
}

func TestOffsetsNeverRunAheadOfTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		env := testEnv(func(*remoting.Command) (*remoting.Command, error) {
			return handler.BodyResponse(&remoting.KVTable{Table: map[string]string{"commitLogMinOffset": "0", "commitLogMaxOffset": "100"}}), nil
		})
		for end, want := range map[offset]bool{99: false, 100: true} {
			var m progressMirror
			env.Log = stalledLog{end: end}
			if err := fencedNode(env).copyProgress(t.Context(), env.peer("master"), &m); err != nil || m.applied != want {
				t.Errorf("log to %d: applied %v, %v", end, m.applied, err)
			}
		}
		env.Log = laggingLog{}
		for site, want := range map[string]bool{"east": false, "west": true} {
			var m progressMirror
			n := fencedNode(env)
			n.SetLayout(sitewire.Layout{Home: "east", Sites: map[int64]string{0: site}})
			if err := n.copyProgress(t.Context(), env.peer("master"), &m); err != nil || m.applied != want {
				t.Errorf("a minute behind in the %s: applied %v, %v", site, m.applied, err)
			}
		}
	})
}
