package ops

import (
	"math"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/archived"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/internal/rpc/waitwire"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// erasuresOfT leave an empty topic T.
var erasuresOfT = map[string]func(*rig){
	"deletion": func(r *rig) {
		r.want(r.changes.EraseTopic(r.t.Context(), "T"), nil)
		r.createTopic("T", 1)
	},
	"deletion, erased later": func(r *rig) {
		r.want(r.changes.DeleteTopic(r.t.Context(), "T"), nil)
		r.want(r.changes.EraseTopic(r.t.Context(), "T"), nil)
		r.createTopic("T", 1)
	},
	"purge": func(r *rig) { r.eraseBefore(math.MaxInt64) },
}

func (r *rig) eraseBefore(ms int64) {
	r.t.Helper()
	_, _, err := r.PurgeWithRetries(r.t.Context(), archived.Purge{Topic: "T", Before: ms, Erase: true})
	r.want(err, nil)
}

// wantServed checks the bodies that a queue has from its start on.
func (r *rig) wantServed(topic, want string) {
	r.t.Helper()
	r.dispatched()
	first, _ := r.lookup.QueueRange(topic, 0)
	var got []string
	for _, m := range must(must(r.env.Store.Get(topic, 0, first, store.GetOptions{})).Messages()) {
		got = append(got, string(m.Body))
	}
	if got := strings.Join(got, " "); got != want {
		r.t.Errorf("%s has %q, want %q", topic, got, want)
	}
}

// wantNoSecret fails if a look-up by key or by position finds a record with the key "secret".
func (r *rig) wantNoSecret() {
	r.t.Helper()
	records := 0
	for _, q := range r.env.Store.Queues() {
		if found := must(r.lookup.Query(r.t.Context(), q.Topic, "secret", store.QueryOptions{})); len(found) > 0 {
			r.t.Errorf("a query of %s finds an erased message", q.Topic)
		}
	}
	for _, topic := range []string{"T", message.TimerTopic, message.ScheduleTopic, message.HalfTopic, pullRetries, "%RETRY%P_T", lettersOfG, "%DLQ%P"} {
		for _, m := range must(r.env.Store.Query(r.t.Context(), topic, "secret", store.QueryOptions{WithPurged: true})) {
			records++
			if _, err := r.lookup.AnyRecordAt(r.t.Context(), m.PhysicalOffset, false); err == nil {
				r.t.Errorf("the erased message %q of %s is found by its id", m.Body, topic)
			}
		}
	}
	if records < 12 {
		r.t.Errorf("only %d records were looked up", records)
	}
}

func TestErasureCoversWhatWaitsAndWhatWasCopied(t *testing.T) {
	events := map[string]func(*rig){
		"nothing": func(*rig) {},
		"restart": func(r *rig) { r.restart() },
		"crash":   func(r *rig) { r.crash(memfs.LoseUnsynced) },
	}
	for erasure, erase := range erasuresOfT {
		for event, happen := range events {
			t.Run(erasure+"/"+event, func(t *testing.T) {
				withRetries(t, func(r *rig) {
					ctx, secret := r.t.Context(), []string{message.PropKeys, "secret"}
					r.updateGroup("P", func(*remoting.GroupConfig) {})
					r.sendTo("T", 0, "dead after a pop", secret...)
					r.want(r.DeadLetter(ctx, popwire.Failure{}, "P", "T", r.popRetry("P", "dead after a pop")), nil)
					r.sendTo("T", 0, "POP retry", secret...)
					must(r.ChangeInvisible(ctx, "P", "T", r.popOne("P", "POP retry"), 0))
					for _, level := range []int32{-1, 1, 2} { // a dead letter, a retry that is due, and one that waits
						at := r.sendTo("T", 0, "pulled", secret...).Stored.PhysicalOffset
						r.want(r.SendBack(ctx, SendBackRequest{Group: "G", At: at, DelayLevel: level, MaxRetries: -1}), nil)
					}
					r.failPulled("U", "letter of U", -1)
					r.failPulled("U", "retry of U", 2)
					r.sendTo("T", 0, "timer", message.PropKeys, "secret", message.PropTimerDelaySec, "30")
					r.sendTo("T", 0, "level", message.PropKeys, "secret", message.PropDelay, "2")
					r.sendTo("U", 0, "timer of U", message.PropTimerDelaySec, "30")
					half := r.begin("half", secret...)
					r.pass(2 * time.Second)
					must(r.letters.Tally(ctx, lettersOfG)) // the broker remembers that count

					erase(r)
					happen(r)

					r.wantOpen(0)
					r.want(errOf(r.EndTransaction(ctx, half)), ErrNoMessage)
					r.wantNoSecret()
					r.wantServed(lettersOfG, "letter of U")
					r.wantServed("%DLQ%P", "")
					if open, resent := must(r.letters.Tally(ctx, lettersOfG))[0].Count(0, 2); open != 1 || resent != 0 {
						t.Errorf("%d dead letters count as open, and %d as resent", open, resent)
					}
					if got := must(r.ListDelayed(ctx, waitwire.Query{Topic: "T"})); got.Total != 0 || len(got.Messages) != 0 {
						t.Errorf("the list of what waits is %+v", got)
					}
					r.sendTo("T", 0, "new timer", message.PropTimerDelaySec, "40")
					r.pullsFor(2*time.Minute, "U retry of U 1")
					r.wantServed("T", "new timer")
					r.wantServed("U", "letter of U retry of U timer of U")
					r.wantNoSecret()
					r.popOne("P", "new timer")
				})
			})
		}
	}
}

func TestErasureBeforeATimeLeavesLaterCopies(t *testing.T) {
	for name, clockLag := range map[string]time.Duration{"right clock": 0, "slow clock": time.Hour} {
		t.Run(name, func(t *testing.T) {
			withRetries(t, func(r *rig) {
				send := func(body string, props ...string) message.PhysicalOffset {
					req := sendOf("T", 0, body, props...)
					req.Message.BornTimestamp = time.Now().Add(-clockLag).UnixMilli()
					return r.put(req).Stored.PhysicalOffset
				}
				old := send("old")
				send("old timer", message.PropTimerDelaySec, "30")
				r.pass(time.Second)
				cut := time.Now().UnixMilli()
				young := send("young")
				send("young timer", message.PropTimerDelaySec, "30")
				for _, at := range []message.PhysicalOffset{old, young} {
					r.want(r.SendBack(r.t.Context(), SendBackRequest{Group: "G", At: at, DelayLevel: -1}), nil)
				}
				r.pass(time.Second)
				r.eraseBefore(cut)
				r.pass(time.Minute)
				r.wantServed("T", "young young timer")
				r.wantServed(lettersOfG, "young")
			})
		})
	}
}

func TestErasureIsRejectedWhileAnArchiveHasDeadLetters(t *testing.T) {
	withArchive(t, "", func(r *archiveRig) {
		r.createTopic(lettersOfG, 1, changing("+reserve.time=24"))
		r.failPulled("T", "a", -1)
		r.expireLetters()
		wantRefusal(t, r.changes.EraseTopic(r.t.Context(), "T"), ErrInvalid, "gantry deadletter purge G --erase")
		must(r.Topic("T"))
		must(r.changes.Purge(r.t.Context(), archived.Purge{Topic: lettersOfG, Before: math.MaxInt64, Erase: true}))
		r.want(r.changes.EraseTopic(r.t.Context(), "T"), nil)
	})
}

// Retention copies the timers that keep an old file. A copy lies after the mark, and would be delivered.
func TestErasedTimerIsNotCopiedForward(t *testing.T) {
	withArchive(t, "", func(r *archiveRig) {
		r.sendTo("T", 0, "erased", message.PropTimerDelaySec, "3000")
		r.eraseBefore(math.MaxInt64)
		r.sendTo("T", 0, "kept", message.PropTimerDelaySec, "3000")
		r.expireLetters()
		r.pass(time.Hour)
		r.wantServed("T", "kept")
	}, func(o *options) { o.Timers = true })
}
