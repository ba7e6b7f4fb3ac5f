package ops

import (
	"math"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/archived"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/letterwire"
	"github.com/gantrymq/gantry/internal/rpc/waitwire"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// endRetries ends the retries of G that a seek to the end of T covers, and expects their number.
func (r *rig) endRetries(want int64) {
	r.t.Helper()
	r.dispatched()
	req := waitwire.RetryEnd{Group: "G", Topic: "T", Next: map[int32]int64{0: int64(r.env.Store.QueueEnd("T", 0))}}
	for _, req.DryRun = range []bool{true, false} {
		if got := must(r.EndRetries(r.t.Context(), req)).Count; got != want {
			r.t.Errorf("with dryRun=%t, %d retries end, want %d", req.DryRun, got, want)
		}
	}
}

// failAt sends the record at a position back, and lets the group's policy choose the delay.
func (r *rig) failAt(group string, at message.PhysicalOffset) {
	r.t.Helper()
	r.want(r.SendBack(r.t.Context(), SendBackRequest{Group: group, At: at, MaxRetries: -1}), nil)
	r.dispatched()
}

// floodOfG leaves G a retry of T that is due, one that waits for a level, one that waits as a timer, and one of U.
func (r *rig) floodOfG() {
	r.updateGroup("G", func(g *remoting.GroupConfig) {
		g.RetryPolicy = remoting.RawJSON(`{"type":"CUSTOMIZED","customizedRetryPolicy":{"next":[30000]}}`)
	})
	r.failPulled("U", "other", 1)
	r.failPulled("T", "due", 1)
	r.failPulled("T", "level", 2)
	r.failPulled("T", "timer", 0)
	r.pass(2 * time.Second)
	if n := len(r.bodies(message.TimerTopic, 0, 0)); n != 1 {
		r.t.Fatalf("%d retries are timers", n)
	}
}

func TestEndedRetriesAreNotPulled(t *testing.T) {
	ends := map[string]func(*rig){
		"seek": func(r *rig) { r.endRetries(3) },
		"purge": func(r *rig) {
			for _, dryRun := range []bool{true, false} {
				if _, n, err := r.PurgeWithRetries(r.t.Context(), archived.Purge{Topic: "T", Before: math.MaxInt64, DryRun: dryRun}); n != 3 || err != nil {
					r.t.Errorf("with dryRun=%t, %d retries end: %v", dryRun, n, err)
				}
			}
		},
	}
	events := map[string]func(*rig){
		"nothing": func(*rig) {},
		"restart": func(r *rig) { r.restart() },
		"crash": func(r *rig) {
			r.want(r.env.Store.Replication().Flush(r.t.Context()), nil)
			r.crash(memfs.LoseUnsynced)
		},
	}
	for end, endThem := range ends {
		for event, happen := range events {
			t.Run(end+"/"+event, func(t *testing.T) {
				withRetries(t, func(r *rig) {
					r.floodOfG()
					r.want(r.Save(), nil)
					endThem(r)
					r.failPulled("T", "new", 2)
					happen(r)
					r.pass(time.Second) // the new retry is dispatched, and after a crash the levels find out what they have delivered
					if got := must(r.ListDelayed(r.t.Context(), waitwire.Query{Group: "G"})); got.Total != 1 || len(got.Messages) != 1 {
						r.t.Errorf("the list of what waits is %+v", got)
					}
					r.pullsFor(2*time.Minute, "T new 1", "U other 1")
					r.endRetries(0)
				})
			})
		}
	}
}

func TestRetryEndsOnlyOnce(t *testing.T) {
	withRetries(t, func(r *rig) {
		r.floodOfG()
		r.endRetries(3)
		r.failPulled("T", "new", 2)
		r.endRetries(1)
		r.pullsFor(2*time.Minute, "U other 1")
	})
}

func TestRetryThatFailsAgainAfterTheSeekStaysEnded(t *testing.T) {
	withRetries(t, func(r *rig) {
		r.failPulled("T", "in hand", 1)
		r.pass(2 * time.Second)
		held := r.last(pullRetries, 0)
		r.endRetries(1)
		r.failAt("G", held.PhysicalOffset)
		r.pullsFor(2 * time.Minute)
	})
}

func TestRetriesThatAnEndingDoesNotCoverStay(t *testing.T) {
	for name, tc := range map[string]struct {
		play func(*rig)
		want []string
	}{
		"a message that fails again after a seek back": {func(r *rig) {
			r.failPulled("T", "m", 2)
			r.endRetries(1)
			r.failAt("G", r.last("T", 0).PhysicalOffset)
		}, []string{"T m 1"}},
		"a message that has come after the seek and before its mark": {func(r *rig) {
			r.failPulled("T", "skipped", 2)
			r.pass(time.Second)
			r.failPulled("T", "kept", 2)
			r.dispatched()
			must(r.EndRetries(r.t.Context(), waitwire.RetryEnd{Group: "G", Topic: "T", Next: map[int32]int64{0: 1}}))
		}, []string{"T kept 1"}},
		"a message after the time of a purge": {func(r *rig) {
			old := r.sendTo("T", 0, "purged").Stored
			r.pass(2 * time.Second)
			r.failPulled("T", "kept", 2)
			r.failAt("G", old.PhysicalOffset)
			if _, n, err := r.PurgeWithRetries(r.t.Context(), archived.Purge{Topic: "T", Before: old.StoreTimestamp + 1000}); n != 1 || err != nil {
				r.t.Errorf("%d retries end: %v", n, err)
			}
		}, []string{"T kept 1"}},
		"the seek of another group": {func(r *rig) {
			r.failPulled("T", "m", 2)
			r.failAt("H", r.last("T", 0).PhysicalOffset)
			if got := must(r.EndRetries(r.t.Context(), waitwire.RetryEnd{Group: "H", Topic: "T"})); got.Count != 1 {
				r.t.Errorf("%d retries of H end", got.Count)
			}
		}, []string{"T m 1"}},
		"a dead letter that is resent afterwards": {func(r *rig) {
			r.failPulled("T", "m", 1)
			r.pass(2 * time.Second)
			r.want(r.SendBack(r.t.Context(), SendBackRequest{Group: "G", At: r.last(pullRetries, 0).PhysicalOffset, DelayLevel: -1}), nil)
			r.endRetries(1)
			letter := r.last(metadata.DLQTopic("G"), 0)
			must(r.ResendDeadLetters(r.t.Context(), letterwire.Resend{Group: "G", Letters: []letterwire.LetterMove{{At: letter.PhysicalOffset, To: pullRetries}}}))
		}, []string{"T m 0"}},
		"a client's copy with the failure of another broker": {func(r *rig) {
			r.failPulled("T", "m", 2)
			r.endRetries(1)
			r.sendTo(pullRetries, 0, "copy", propRetryTopic, "T", letterwire.PropFailure, "0 1 T", message.PropDelay, "2")
		}, []string{"T copy 0"}},
		"a retry that its consumer has sent on to another topic": {func(r *rig) {
			r.failPulled("T", "m", 2)
			r.failAt("G", r.sendTo("U", 0, "sent on", propRetryTopic, "T", letterwire.PropFailure, "0 1 T").Stored.PhysicalOffset)
			r.endRetries(1)
		}, []string{"T sent on 1"}},
	} {
		t.Run(name, func(t *testing.T) {
			withRetries(t, func(r *rig) {
				tc.play(r)
				r.pullsFor(2*time.Minute, tc.want...)
			})
		})
	}
}

func TestClientsOwnCopyEnds(t *testing.T) {
	withRetries(t, func(r *rig) {
		r.failPulled("T", "m", 2)
		r.sendTo(pullRetries, 0, "copy", propRetryTopic, "T", message.PropDelay, "2")
		r.endRetries(2)
		r.pullsFor(2 * time.Minute)
	})
}

func TestEndedRetriesDoNotFollowAGroupThatBeginsToPop(t *testing.T) {
	withRetries(t, func(r *rig) {
		r.floodOfG()
		r.endRetries(3)
		r.failPulled("T", "new", 2)
		r.popsFor(2*time.Minute, popOf("G", "T"), "new 1")
	})
}

func TestOfflineGroupIsMovedPastItsEndedRetries(t *testing.T) {
	withRetries(t, func(r *rig) {
		r.failPulled("T", "due", 1)
		r.failPulled("T", "level", 2)
		r.pass(2 * time.Second)
		r.endRetries(2)
		r.failPulled("T", "new", 2)
		r.pass(2 * time.Minute)
		r.wantOffset("G", pullRetries, 0, 2)
	})
}

func TestNobodySendsAMark(t *testing.T) {
	r := newRig(t)
	_, err := r.Send(t.Context(), &SendRequest{Message: message.Message{Topic: metadata.EndedRetriesTopic, Body: []byte("{}")}})
	r.want(err, ErrForbidden)
}

func TestSeekOnAFullDiskLeavesTheRetries(t *testing.T) {
	withRetries(t, func(r *rig) {
		r.failPulled("T", "m", 2)
		r.dispatched()
		r.fillDisk(true)
		if got := must(r.EndRetries(r.t.Context(), waitwire.RetryEnd{Group: "G", Topic: "T"})); got != (waitwire.Ended{Left: 1}) {
			t.Errorf("got %+v", got)
		}
		r.fillDisk(false)
		r.endRetries(1)
	})
}
