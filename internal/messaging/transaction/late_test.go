package transaction

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// giveUp begins a transaction whose producer is asked once in vain. It returns the
// transaction as it came and as it was asked for.
func (r *rig) giveUp(text string, props ...string) (first, last EndRequest) {
	r.t.Helper()
	r.producer.Store(true)
	defer r.producer.Store(false)
	first = r.begin(text, props...)
	last, _ = r.asked()
	time.Sleep(time.Minute)
	synctest.Wait()
	r.wantOpen(0)
	return first, last
}

// TestLateCommit: what was given up can be committed by the name of each copy, and
// is delivered once, whatever happened between. What the producer rolled back unasked
// is never delivered.
func TestLateCommit(t *testing.T) {
	nothing := func(*rig) {}
	restart := func(r *rig) { r.restart() }
	crash := func(r *rig) {
		r.want(r.env.Store.Sync(r.t.Context()), nil)
		r.crash(memfs.LoseUnsynced)
	}
	for _, index := range []bool{true, false} {
		for _, c := range []struct {
			name          string
			before, after func(*rig)
		}{{"at once", nothing, nothing}, {"restarted", restart, restart}, {"crashed", crash, crash}} {
			t.Run(fmt.Sprintf("%s/index=%t", c.name, index), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					r := startRig(t, askedOnce, func(o *options) { o.FS, o.NoIndex = memfs.NewCrashable(1), !index })
					a, a2 := r.giveUp("a")
					b, b2 := r.giveUp("b")
					n, n2 := r.giveUp("never")
					undone := r.begin("rolled back while open")
					r.rollbackTx(undone)
					c.before(r)
					for _, x := range []EndRequest{a, b2} {
						r.commitTx(x)
					}
					r.rollbackTx(n)
					r.wantVisible("T", "a", "b")
					c.after(r)
					for _, x := range []EndRequest{a, a2, b, b2, n, n2, undone} {
						if !r.commitTx(x) {
							t.Error("commit again: it was applied")
						}
					}
					r.wantVisible("T", "a", "b")
					r.wantOpen(0)
				})
			})
		}
	}
}

func TestLateCommitIsNotRepeatedWhileTheIndexLacksMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := faultfs.New(memfs.New())
		rule := disk.Inject(faultfs.Rule{Ops: faultfs.OpCreate, Name: "/*/index/*", Err: faultfs.ErrNoSpace})
		defer rule.Remove()
		r := startRig(t, askedOnce, func(o *options) { o.FS = disk })
		first, last := r.giveUp("m")
		r.commitTx(first)
		r.commitTx(last)
		r.wantVisible("T", "m")
	})
}

// TestLateCommitsAtOnce: of commits that come at the same time, for different
// copies, one counts.
func TestLateCommitsAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t, askedOnce)
		first, last := r.giveUp("m")
		var wg sync.WaitGroup
		for i := range 16 {
			wg.Go(func() { r.commitTx([]EndRequest{first, last}[i%2]) })
		}
		wg.Wait()
		r.wantVisible("T", "m")
	})
}

// TestLateCommitWithImmunity: after the last check, a commit counts also
// after the time in which it may come unasked.
func TestLateCommitWithImmunity(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t, askedOnce)
		x, _ := r.giveUp("m", propImmunity, "10")
		r.commitTx(x)
		r.wantVisible("T", "m")
	})
}

// TestLateCommitOfSameMessage: a producer that sends one message twice uses its
// unique key twice; the commit of one is not taken for that of the other.
func TestLateCommitOfSameMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t, askedOnce)
		a, _ := r.giveUp("m", "UNIQ_KEY", "K")
		b, _ := r.giveUp("m", "UNIQ_KEY", "K")
		for range 2 {
			r.commitTx(a)
			r.commitTx(b)
		}
		r.wantVisible("T", "m", "m")
		r.restart()
		r.commitTx(a)
		r.wantVisible("T", "m", "m")
	})
}

// TestLateCommitAfterJava: a Java broker gives up without an op message. Its copies
// do not name each other; the offset of its group lies behind them.
func TestLateCommitAfterJava(t *testing.T) {
	r := startRig(t)
	var copies []EndRequest
	props := message.NewProperties("TRAN_MSG", "true", "PGROUP", "PG", "UNIQ_KEY", "K", "REAL_TOPIC", "T", "REAL_QID", "0")
	put := func(topic string) store.PutResult {
		res, err := r.env.Store.Put(t.Context(), &message.Message{Topic: topic, Body: []byte("m"), Properties: props, BornTimestamp: 5})
		if err != nil {
			t.Fatal(err)
		}
		return res
	}
	for times := range 4 {
		if times > 0 {
			props = props.Set(propCheckTimes, fmt.Sprint(times))
		}
		res := put(message.HalfTopic)
		copies = append(copies, commitOf(res))
	}
	if _, _, err := r.env.Topics.CreateTransCheckMaxTime(); err != nil {
		t.Fatal(err)
	}
	aside := put(metadata.TransCheckMaxTimeTopic)
	r.env.Offsets.Commit(metadata.TransactionGroup, message.HalfTopic, 0, 4)
	r.restart()
	r.wantOpen(0)
	r.want(r.ResumeCheck(t.Context(), aside.MsgID()), nil)
	r.wantOpen(1)
	for _, x := range append(copies, copies...) {
		r.commitTx(x)
	}
	r.wantVisible("T", "m")
	r.restart()
	for _, x := range copies {
		r.commitTx(x)
	}
	r.wantVisible("T", "m")
}

// TestLateCommitOfLostMessage: when the log no longer has the half message, its
// commit is rejected.
func TestLateCommitOfLostMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t, askedOnce, smallLog, forDays, func(o *options) { o.Reserved = time.Hour })
		x, _ := r.giveUp("m")
		for range 3 {
			r.send(strings.Repeat("x", 40<<10))
		}
		time.Sleep(2 * time.Hour)
		if gone, err := r.env.Store.Clean(t.Context(), store.CleanOptions{AnyHour: true}); err != nil || len(gone) == 0 {
			t.Fatalf("removed %v: %v", gone, err)
		}
		refused(t, errOf(r.End(t.Context(), x)), "Find prepared transaction message failed")
	})
}

// A master whose switchover fails resumes while it stops.
func TestCommitsStayAbandonedInALaterTable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.AbandonCommits()
		r.Forget()
		if r.current().whileMaster.Err() == nil {
			t.Error("a commit would wait for the slaves again")
		}
	})
}
