package ops

import (
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/archived"
	"github.com/gantrymq/gantry/internal/rpc/letterwire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

func (r *rig) sendBackAt(at message.PhysicalOffset, level int32) {
	r.t.Helper()
	r.want(r.SendBack(r.t.Context(), SendBackRequest{Group: "G", At: at, DelayLevel: level, MaxRetries: -1}), nil)
}

func (r *rig) sendBorn(ago time.Duration, body string, props ...string) message.PhysicalOffset {
	req := sendOf("T", 0, body, props...)
	req.Message.BornTimestamp = time.Now().Add(-ago).UnixMilli()
	return r.put(req).Stored.PhysicalOffset
}

func TestErasureCoversWhatIsSentUntilTheRemoval(t *testing.T) {
	withRetries(t, func(r *rig) {
		release := must(r.changes.Claim(r.t.Context(), "T")) // the deletion waits for it after the first mark
		erased := make(chan error, 1)
		go func() { erased <- r.changes.EraseTopic(r.t.Context(), "T") }()
		r.pass(time.Second)
		synctest.Wait()
		r.sendTo("T", 0, "timer", message.PropTimerDelaySec, "30")
		half := r.begin("half")
		r.failPulled("T", "letter", -1)
		release()
		r.want(<-erased, nil)
		r.createTopic("T", 1)
		r.want(errOf(r.EndTransaction(r.t.Context(), half)), ErrNoMessage)
		r.pass(time.Minute)
		r.wantServed("T", "")
		r.wantServed(lettersOfG, "")
	})
}

// All of this happens within one millisecond.
func TestSecondMarkSparesWhatFollowsThePurge(t *testing.T) {
	withRetries(t, func(r *rig) {
		finish := r.beginErasure(r.t.Context(), "T", math.MaxInt64)
		r.sendTo("T", 0, "old timer", message.PropTimerDelaySec, "30")
		r.failPulled("T", "old", -1)
		must(r.changes.Purge(r.t.Context(), archived.Purge{Topic: "T", Before: math.MaxInt64}))
		r.failPulled("T", "during the purge", -1)
		logEnd := r.logEnd()
		r.sendBorn(time.Hour, "new timer", message.PropTimerDelaySec, "30")
		r.want(finish(logEnd), nil)
		r.pass(time.Minute)
		r.wantServed("T", "during the purge new timer")
		r.wantServed(lettersOfG, "during the purge")
	})
}

func TestErasureBeforeATimeIsNotMisledByBornTimes(t *testing.T) {
	for name, lags := range map[string][]time.Duration{"born early, first": {time.Hour, 0}, "born early, last": {0, time.Hour}} {
		t.Run(name, func(t *testing.T) {
			withRetries(t, func(r *rig) {
				r.updateGroup("P", func(*remoting.GroupConfig) {})
				old := r.sendBorn(0, "old")
				r.want(r.Ack(r.t.Context(), "P", "T", r.popOne("P", "old")), nil)
				r.pass(time.Second)
				cut := time.Now().UnixMilli()
				for _, lag := range lags {
					at := r.sendBorn(lag, "young")
					r.sendBackAt(at, -1)
					r.sendBackAt(at, 2)
					must(r.ChangeInvisible(r.t.Context(), "P", "T", r.popOne("P", "young"), time.Second))
				}
				r.sendBackAt(old, -1)
				r.sendBackAt(old, 2)
				r.pass(5 * time.Second)
				r.eraseBefore(cut)
				r.wantServed(lettersOfG, "young young")
				r.wantServed("%RETRY%P_T", "young young")
				r.pullsFor(2*time.Minute, "T young 1", "T young 1")
			})
		})
	}
}

func TestErasureBeforeATimeKeepsALaterTimerOfASlowClock(t *testing.T) {
	withRetries(t, func(r *rig) {
		r.sendBorn(0, "old")
		r.pass(time.Second)
		cut := time.Now().UnixMilli()
		r.sendBorn(time.Hour, "timer", message.PropTimerDelaySec, "30")
		r.eraseBefore(cut)
		r.pass(time.Minute)
		r.wantServed("T", "timer")
	})
}

func TestLetterOfAForwardedRetryBelongsToItsLastTopic(t *testing.T) {
	withRetries(t, func(r *rig) {
		r.sendBackAt(r.sendTo("T", 0, "from U", propRetryTopic, "U").Stored.PhysicalOffset, -1)
		r.sendBackAt(r.sendTo("U", 0, "from T", propRetryTopic, "T").Stored.PhysicalOffset, -1)
		r.sendBackAt(r.sendTo("U", 0, "and back", propRetryTopic, "U", letterwire.PropForwardedTo, "T").Stored.PhysicalOffset, -1)
		r.eraseBefore(math.MaxInt64)
		r.wantServed(lettersOfG, "from T and back")
	})
}
