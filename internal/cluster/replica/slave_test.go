package replica

import (
	"context"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/rpc/handler"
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
			if err := (&Node{env: *env}).copyProgress(t.Context(), env.peer("master"), &m); err != nil || m.applied != want {
				t.Errorf("log to %d: applied %v, %v", end, m.applied, err)
			}
		}
	})
}
