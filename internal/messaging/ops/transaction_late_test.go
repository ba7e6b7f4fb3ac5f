package ops

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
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

var askedOnce = with("transactionCheckMax", "1")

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
					r.createTopic("T", 1)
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

// TestLateCommitsAtOnce: of commits that come at the same time, for different
// copies, one counts.
func TestLateCommitsAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t, askedOnce)
		r.createTopic("T", 1)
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
		r.createTopic("T", 1)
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
		r.createTopic("T", 1)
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
	r.createTopic("T", 1)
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
// commit is refused.
func TestLateCommitOfLostMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t, askedOnce, smallLog, forDays, func(o *options) { o.Reserved = time.Hour })
		r.createTopic("T", 1)
		x, _ := r.giveUp("m")
		for range 3 {
			r.sendTo("T", 0, strings.Repeat("x", 40<<10))
		}
		time.Sleep(2 * time.Hour)
		if gone, err := r.env.Store.Clean(t.Context(), store.CleanOptions{AnyHour: true}); err != nil || len(gone) == 0 {
			t.Fatalf("removed %v: %v", gone, err)
		}
		refused(t, errOf(r.EndTransaction(t.Context(), x)), ErrNoMessage, "Find prepared transaction message failed")
	})
}

// TestOpenHalfOutlivesFile: a half message whose outcome is open moves on before
// the file that it is in is removed.
func TestOpenHalfOutlivesFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t, smallLog, forDays, func(o *options) { o.Reserved = time.Hour })
		r.createTopic("T", 1)
		r.begin("m")
		r.begin("immune", propImmunity, "99999999")
		for range 6 { // no producer is connected
			r.sendTo("T", 0, strings.Repeat("x", 40<<10))
			time.Sleep(45 * time.Minute)
			if _, err := r.env.Store.Clean(t.Context(), store.CleanOptions{AnyHour: true}); err != nil {
				t.Fatal(err)
			}
		}
		r.producer.Store(true)
		var got []string
		for range 2 {
			x, m := r.asked()
			got = append(got, string(m.Body))
			r.answerCommit(x)
		}
		if slices.Sort(got); !slices.Equal(got, []string{"immune", "m"}) {
			t.Errorf("asked for %q", got)
		}
		if s := r.TransactionStats(); s.Lost != 0 || s.Committed != 2 {
			t.Errorf("counted %+v", s)
		}
	})
}

// A broker that was down for longer than its log lasts runs retention before it has moved its open
// transactions forward.
func TestRetentionWaitsForAnOpenTransaction(t *testing.T) {
	r := newRig(t)
	r.commitTx(r.begin("ended"))
	open := r.begin("open")
	keptFrom := func() message.PhysicalOffset {
		if err := r.env.Store.Sync(t.Context()); err != nil {
			t.Fatal(err)
		}
		return r.transactionsFrom()
	}
	if from := keptFrom(); from != open.At {
		t.Errorf("the log is kept from %d, and the open transaction is at %d", from, open.At)
	}
	r.ForgetTransactions() // as on a slave
	if from := keptFrom(); from != open.At {
		t.Errorf("by the offset alone the log is kept from %d, want %d", from, open.At)
	}
	r.restoreTransactions()
	r.commitTx(open)
	if from := keptFrom(); from != math.MaxInt64 {
		t.Errorf("after the commit the log is kept from %d", from)
	}
}

// TestResumeCheck: an administrator has a producer asked again.
func TestResumeCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t, askedOnce)
		r.createTopic("T", 1)
		x, _ := r.giveUp("m")
		resume := func(m message.Ext) {
			t.Helper()
			r.want(r.ResumeCheck(t.Context(), m.MsgID()), nil)
		}
		aside := r.last(metadata.TransCheckMaxTimeTopic, 0)
		resume(aside)
		r.wantOpen(1)
		r.restart()
		r.wantOpen(1)
		r.producer.Store(true)
		again, m := r.asked()
		if r.keyOf(again) != r.keyOf(x) || string(m.Body) != "m" || m.Topic != "T" {
			t.Errorf("asked for %+v %+v", again, m)
		}
		r.answerCommit(again)
		r.commitTx(x) // and the first half message
		r.wantVisible("T", "m")
		r.wantOpen(0)
		resume(aside) // it is committed
		r.wantOpen(0)
		r.restart()
		r.wantOpen(0)
		r.wantVisible("T", "m")

		// One that is open is asked for as often as a new one.
		y := r.begin("open")
		half, err := r.env.Store.MessageAt(y.At)
		if err != nil {
			t.Fatal(err)
		}
		resume(half)
		r.wantOpen(1)

		sent := r.last("T", 0)
		for name, id := range map[string]string{
			"no id": "", "garbage": "zz", "no transaction": message.OffsetID(sent.StoreHost, sent.PhysicalOffset),
			"nowhere": message.OffsetID(sent.StoreHost, 1<<40),
		} {
			if r.ResumeCheck(t.Context(), id) == nil {
				t.Errorf("%s: it was resumed", name)
			}
		}
	})
}

// TestCommitIsReachable: a message whose topic has fewer queues when it is
// committed, or is gone, goes where consumers find it, or is refused.
func TestCommitIsReachable(t *testing.T) {
	r := startRig(t)
	r.createTopic("T", 8)
	begin := func(text string) EndRequest { return commitOf(r.put(halfOf(7, text)).Stored) }
	a, b := begin("a"), begin("b")
	r.createTopic("T", 4)
	r.commitTx(a)
	r.dispatched()
	if got := r.bodies("T", 3, 0); !slices.Equal(got, []string{"a"}) {
		t.Errorf("queue 3 has %q", got)
	}
	r.want(r.DeleteTopic(t.Context(), "T"), nil)
	r.commitTx(b)
	topic, ok := r.env.Topics.Get("T")
	if !ok {
		t.Fatal("no topic T")
	}
	r.dispatched()
	if got := r.bodies("T", 7%topic.ReadQueueNums, 0); !slices.Equal(got, []string{"b"}) {
		t.Errorf("the new topic has %q", got)
	}

	r.restart(with("autoCreateTopicEnable", "false"))
	c := begin("c")
	r.want(r.DeleteTopic(t.Context(), "T"), nil)
	r.want(errOf(r.EndTransaction(t.Context(), c)), ErrNoTopic)
	r.wantOpen(1)
	r.createTopic("T", 8)
	r.commitTx(c)
	r.dispatched()
	if got := r.bodies("T", 7, 0); !slices.Equal(got, []string{"c"}) {
		t.Errorf("queue 7 has %q", got)
	}
}
