package broker

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// giveUp begins a transaction whose producer is asked once in vain. It returns the
// transaction as it came and as it was asked for.
func (r *rig) giveUp(text string, props ...string) (first, last tx) {
	r.t.Helper()
	p := r.newPeer("producer")
	defer p.close()
	p.heartbeat("PG")
	first = r.begin("T", text, props...)
	last, _ = asked(r.t, p)
	time.Sleep(time.Minute)
	synctest.Wait()
	r.wantOpen(0)
	return first, last
}

func askedOnce(o *Options) { o.Config.TransactionCheckMax = 1 }

// TestLateCommit: what was given up can be committed by the name of each copy, and
// is delivered once, whatever happened between. What the producer rolled back unasked
// is never delivered.
func TestLateCommit(t *testing.T) {
	nothing := func(*rig) {}
	restart := func(r *rig) { r.restart() }
	crash := func(r *rig) {
		if err := r.b.store.Sync(r.t.Context()); err != nil {
			r.t.Fatal(err)
		}
		r.crash(memfs.LoseUnsynced)
	}
	for _, index := range []bool{true, false} {
		for _, c := range []struct {
			name          string
			before, after func(*rig)
		}{{"at once", nothing, nothing}, {"restarted", restart, restart}, {"crashed", crash, crash}} {
			t.Run(fmt.Sprintf("%s/index=%t", c.name, index), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					r := startRig(t, quickChecks, askedOnce, func(o *Options) { o.FS, o.Store.NoIndex = memfs.NewCrashable(1), !index })
					r.createTopic("T", 1)
					a, a2 := r.giveUp("a")
					b, b2 := r.giveUp("b")
					n, n2 := r.giveUp("never")
					undone := r.begin("T", "rolled back while open")
					r.rollbackTx(undone)
					c.before(r)
					for _, x := range []tx{a, b2} {
						if resp := r.commitTx(x); resp.Code != 0 {
							t.Errorf("commit: %v", resp)
						}
					}
					if resp := r.rollbackTx(n); resp.Code != 0 {
						t.Errorf("rollback: %v", resp)
					}
					r.wantVisible("T", "a", "b")
					c.after(r)
					for _, x := range []tx{a, a2, b, b2, n, n2, undone} {
						if resp := r.commitTx(x); resp.Code != 0 || !strings.Contains(resp.Remark, "over") {
							t.Errorf("commit again: %v", resp)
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
		r := startRig(t, quickChecks, askedOnce)
		r.createTopic("T", 1)
		first, last := r.giveUp("m")
		var wg sync.WaitGroup
		for i := range 16 {
			wg.Go(func() { r.commitTx([]tx{first, last}[i%2]) })
		}
		wg.Wait()
		r.wantVisible("T", "m")
	})
}

// TestLateCommitWithImmunity: after the last check, a commit counts also
// after the time in which it may come unasked.
func TestLateCommitWithImmunity(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t, quickChecks, askedOnce)
		r.createTopic("T", 1)
		x, _ := r.giveUp("m", propImmunity, "10")
		if resp := r.commitTx(x); resp.Code != 0 {
			t.Errorf("commit: %v", resp)
		}
		r.wantVisible("T", "m")
	})
}

// TestLateCommitOfSameMessage: a producer that sends one message twice uses its
// unique key twice; the commit of one is not taken for that of the other.
func TestLateCommitOfSameMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t, quickChecks, askedOnce)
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
	var copies []tx
	props := message.NewProperties("TRAN_MSG", "true", "PGROUP", "PG", "UNIQ_KEY", "K", "REAL_TOPIC", "T", "REAL_QID", "0")
	put := func(topic string) store.PutResult {
		res, err := r.b.store.Put(t.Context(), &message.Message{Topic: topic, Body: []byte("m"), Properties: props, BornTimestamp: 5})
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
		copies = append(copies, tx{"K", int64(res.PhysicalOffset), int64(res.QueueOffset)})
	}
	if _, _, err := r.b.topics.CreateTransCheckMaxTime(); err != nil {
		t.Fatal(err)
	}
	aside := put(metadata.TransCheckMaxTimeTopic)
	r.b.offsets.Commit(metadata.TransactionGroup, message.HalfTopic, 0, 4)
	r.restart()
	r.wantOpen(0)
	r.ok(remoting.ReqResumeCheckHalfMessage, &remoting.ResumeCheckRequest{MsgID: aside.MsgID()}, nil)
	r.wantOpen(1)
	for _, x := range append(copies, copies...) {
		if resp := r.commitTx(x); resp.Code != 0 {
			t.Errorf("commit: %v", resp)
		}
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
		r := startRig(t, quickChecks, askedOnce, func(o *Options) { o.Store.CommitLogFileSize, o.Store.Reserved = 64<<10, time.Hour })
		r.createTopic("T", 1)
		x, _ := r.giveUp("m")
		for range 3 {
			r.send("T", 0, strings.Repeat("x", 40<<10))
		}
		time.Sleep(2 * time.Hour)
		if gone, err := r.b.store.Clean(t.Context(), store.CleanOptions{AnyHour: true}); err != nil || len(gone) == 0 {
			t.Fatalf("removed %v: %v", gone, err)
		}
		if remark := r.refused(remoting.CodeSystemError, remoting.ReqEndTransaction, x.end(remoting.TransactionCommit, false), nil); !strings.Contains(remark, "Find prepared transaction message failed") {
			t.Error(remark)
		}
	})
}

// TestOpenHalfOutlivesFile: a half message whose outcome is open moves on before
// the file that it is in is removed.
func TestOpenHalfOutlivesFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t, quickChecks, func(o *Options) { o.Store.CommitLogFileSize, o.Store.Reserved = 64<<10, time.Hour })
		r.createTopic("T", 1)
		r.begin("T", "m")
		r.begin("T", "immune", propImmunity, "99999999")
		for range 6 { // no producer is connected
			r.send("T", 0, strings.Repeat("x", 40<<10))
			time.Sleep(45 * time.Minute)
			if _, err := r.b.store.Clean(t.Context(), store.CleanOptions{AnyHour: true}); err != nil {
				t.Fatal(err)
			}
		}
		p := r.newPeer("producer")
		p.heartbeat("PG")
		var got []string
		for range 2 {
			x, m := asked(t, p)
			got = append(got, string(m.Body))
			r.call(remoting.ReqEndTransaction, x.end(remoting.TransactionCommit, true), nil)
		}
		if slices.Sort(got); !slices.Equal(got, []string{"immune", "m"}) {
			t.Errorf("asked for %q", got)
		}
		if s := r.b.ops.TransactionStats(); s.Lost != 0 || s.Committed != 2 {
			t.Errorf("counted %+v", s)
		}
	})
}

// TestResumeCheck: an administrator has a producer asked again.
func TestResumeCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t, quickChecks, askedOnce)
		r.createTopic("T", 1)
		x, _ := r.giveUp("m")
		resume := func(m message.Ext) {
			t.Helper()
			id := message.OffsetID(m.StoreHost, m.PhysicalOffset)
			r.ok(remoting.ReqResumeCheckHalfMessage, &remoting.ResumeCheckRequest{Topic: m.Topic, MsgID: id}, nil)
		}
		aside, _ := r.last(metadata.TransCheckMaxTimeTopic, 0)
		resume(aside)
		r.wantOpen(1)
		r.restart()
		r.wantOpen(1)
		p := r.newPeer("producer")
		p.heartbeat("PG")
		again, m := asked(t, p)
		if again.key != x.key || string(m.Body) != "m" || m.Topic != "T" {
			t.Errorf("asked for %+v %+v", again, m)
		}
		r.call(remoting.ReqEndTransaction, again.end(remoting.TransactionCommit, true), nil)
		r.commitTx(x) // and the first half message
		r.wantVisible("T", "m")
		r.wantOpen(0)
		resume(aside) // it is committed
		r.wantOpen(0)
		r.restart()
		r.wantOpen(0)
		r.wantVisible("T", "m")

		// One that is open is asked for as often as a new one.
		y := r.begin("T", "open")
		half, err := r.b.store.MessageAt(message.PhysicalOffset(y.offset))
		if err != nil {
			t.Fatal(err)
		}
		resume(half)
		r.wantOpen(1)

		sent, _ := r.last("T", 0)
		for name, id := range map[string]string{
			"no id": "", "garbage": "zz", "no transaction": message.OffsetID(sent.StoreHost, sent.PhysicalOffset),
			"nowhere": message.OffsetID(sent.StoreHost, 1<<40),
		} {
			if remark := r.refused(remoting.CodeSystemError, remoting.ReqResumeCheckHalfMessage, &remoting.ResumeCheckRequest{MsgID: id}, nil); !strings.Contains(remark, "RMQ_SYS_TRANS_HALF_TOPIC") {
				t.Errorf("%s: %s", name, remark)
			}
		}
	})
}

// TestCommitIsReachable: a message whose topic has fewer queues when it is
// committed, or is gone, goes where consumers find it, or is refused.
func TestCommitIsReachable(t *testing.T) {
	r := startRig(t)
	r.createTopic("T", 8)
	begin := func(text string) tx {
		h := sendHeader("T", 7, "TRAN_MSG", "true", "PGROUP", "PG")
		h.SysFlag = 4
		return txOf(t, r.ok(remoting.ReqSendMessageV2, h, []byte(text)))
	}
	a, b := begin("a"), begin("b")
	r.createTopic("T", 4)
	r.commitTx(a)
	r.dispatched()
	if got := r.bodies("T", 3, 0); !slices.Equal(got, []string{"a"}) {
		t.Errorf("queue 3 has %q", got)
	}
	r.ok(remoting.ReqDeleteTopicInBroker, &remoting.DeleteTopicRequest{Topic: "T"}, nil)
	r.commitTx(b)
	topic, ok := r.b.topics.Get("T")
	if !ok {
		t.Fatal("no topic T")
	}
	r.dispatched()
	if got := r.bodies("T", 7%topic.ReadQueueNums, 0); !slices.Equal(got, []string{"b"}) {
		t.Errorf("the new topic has %q", got)
	}

	r.restart(func(o *Options) { o.Config.AutoCreateTopic = false })
	c := begin("c")
	r.ok(remoting.ReqDeleteTopicInBroker, &remoting.DeleteTopicRequest{Topic: "T"}, nil)
	r.refused(remoting.CodeTopicNotExist, remoting.ReqEndTransaction, c.end(remoting.TransactionCommit, false), nil)
	r.wantOpen(1)
	r.createTopic("T", 8)
	r.commitTx(c)
	r.dispatched()
	if got := r.bodies("T", 7, 0); !slices.Equal(got, []string{"c"}) {
		t.Errorf("queue 7 has %q", got)
	}
}
