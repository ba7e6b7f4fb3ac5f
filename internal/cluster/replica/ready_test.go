package replica

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/rpc/handler"
	"github.com/gantrymq/gantry/remoting"
)

// replicas 17
func TestSlaveIsNotReadyDuringALongCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		env := testEnv(func(*remoting.Command) (*remoting.Command, error) {
			return handler.BodyResponse(&remoting.KVTable{Table: map[string]string{"commitLogMinOffset": "0", "commitLogMaxOffset": "100"}}), nil
		})
		for end, want := range map[offset]bool{99: false, 100: true} {
			env.Log = stalledLog{end: end}
			n := &Node{env: *env}
			n.upstream.reached.Store(!want)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			_ = n.watchCatchingUp(ctx, remoteLog{Peer: env.peer("master"), end: 100})
			if cancel(); n.upstream.reached.Load() != want {
				t.Errorf("log to %d of 100: caught up: %v", end, !want)
			}
		}
	})
}

// replicas 17
func TestNodeThatIsNotReadySaysWhy(t *testing.T) {
	for want, role := range map[string]Role{"no role": {}, "waits for a slave": {Returning: true}} {
		n := new(Node)
		n.state.Store(&roleState{Role: role})
		if err := n.Ready(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v", role, err)
		}
	}
}
