package subscriptions

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/waitwire"
)

func TestForgottenVersionStaysSoAfterAPowerCut(t *testing.T) {
	withRig(t, nil, func(r *rig) {
		r.Asked("G", subscription("a || b"), 20*time.Second, true)
		r.Asked("G", subscription("c"), 0, true)
		f := waitwire.Forgetting{Group: "G", Topic: "T", Type: "TAG", Expression: "b||a"}
		r.pass(5 * time.Second)
		want := []waitwire.Subscription{{Topic: "T", Type: "TAG", Expression: "a || b", InUse: true}, {Topic: "T", Type: "TAG", Expression: "c", LeftMs: 5000}}
		if got := r.Counting("G"); !slices.Equal(got.All, want) || got.WaitMs != testWait.Milliseconds() {
			r.t.Errorf("the list is %+v, want %+v", got, want)
		}
		if err := r.ForgetVersion(f); !errors.Is(err, ErrInUse) {
			r.t.Errorf("while its request waits: %v", err)
		}
		r.pass(20 * time.Second)
		if err := errors.Join(r.ForgetVersion(f), r.ForgetVersion(f)); err != nil || r.wakes.Load() == 0 {
			r.t.Errorf("%v, and %d queues were woken", err, r.wakes.Load())
		}
		r.wantCounting("c")
		r.start(nil)
		r.wantCounting("c")
	})
}

func TestOnlyAMastersTableMakesAReplicaForget(t *testing.T) {
	for ofMaster, want := range map[bool][]string{true: nil, false: {"a"}} {
		withRig(t, nil, func(r *rig) {
			r.SetMaster(false)
			if err := errors.Join(r.Take(tableOf("a"), true), r.Take(metadata.VersionTable{}, ofMaster)); err != nil {
				r.t.Fatal(err)
			}
			r.SetMaster(true)
			r.wantCounting(want...)
		})
	}
}
