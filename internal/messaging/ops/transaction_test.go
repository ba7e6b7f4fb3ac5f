package ops

import (
	"fmt"
	"slices"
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

// restoreTransactions forgets the transactions and restores them from the store.
func (r *rig) restoreTransactions() {
	r.want(r.env.Store.WaitDispatched(r.t.Context()), nil)
	r.transactions = newTransactions(r.Broker)
	r.want(r.RestoreTransactions(), nil)
}

func (r *rig) wantOpen(n int) {
	r.t.Helper()
	if got := r.TransactionStats().Open; got != n {
		r.t.Errorf("%d transactions are open, want %d", got, n)
	}
}

// TestTransactionCrashBeforeOp: the broker ends between a commit and its op message.
// Afterwards neither a check nor a second commit delivers the message twice.
func TestTransactionCrashBeforeOp(t *testing.T) {
	for _, how := range []string{"commit again", "check"} {
		t.Run(how, func(t *testing.T) {
			r := newRig(t)
			x, other := r.begin("m"), r.begin("other")
			m := must(r.env.Store.MessageAt(x.At))
			must(r.transactions.commit(t.Context(), &m, r.transactions.open[x.QueueOffset]))
			r.restoreTransactions()
			r.wantOpen(2)
			if how == "check" {
				r.env.FindProducer = func(_, _ string) func(Check) error { return nil } // none is needed
				r.transactions.checkAll(t.Context())
			} else if !r.commitTx(x) {
				t.Error("the second commit was applied")
			}
			r.wantOpen(1)
			r.commitTx(other)
			r.wantBodies("T", "m", "other")
		})
	}
}

// TestTransactionLost: a half message that cannot be read does not stop the check of others.
func TestTransactionLost(t *testing.T) {
	r := newRig(t)
	r.begin("lost")
	r.begin("good")
	r.transactions.open[0].physical = 1 // no record starts here
	r.transactions.checkAll(t.Context())
	if len(r.checks) != 1 {
		t.Fatalf("%d checks, want 1", len(r.checks))
	}
	if _, m := r.asked(); string(m.Body) != "good" || m.Topic != "T" {
		t.Errorf("asked for %+v", m)
	}
	if s := r.TransactionStats(); s.Lost != 1 || s.Open != 1 {
		t.Errorf("counted %+v", s)
	}
}

// TestTransactionBounds: what is over behind an open half message does not grow
// without end, and more open ones than there may be are refused.
func TestTransactionBounds(t *testing.T) {
	r := newRig(t)
	tr := r.transactions
	old := r.begin("old")
	for range 10 {
		r.commitTx(r.begin("m"))
	}
	tr.mu.Lock()
	ended := tr.opRefs[len(tr.opRefs)-1]
	for range maxOps {
		tr.opRefs = append(tr.opRefs, ended)
	}
	tr.mu.Unlock()
	tr.copyOldForward(t.Context())
	if err := r.env.Store.Sync(t.Context()); err != nil {
		t.Fatal(err)
	}
	tr.saveOffsets()
	if n := len(tr.opRefs); n > 0 {
		t.Errorf("%d ended transactions are remembered", n)
	}
	if half, _ := r.env.Offsets.Query(metadata.TransactionGroup, message.HalfTopic, 0); half != 11 {
		t.Errorf("saved offset %d, want 11: the open one has moved", half)
	}
	r.restoreTransactions()
	r.wantOpen(1)
	r.commitTx(old)
	r.wantBodies("T", append(slices.Repeat([]string{"m"}, 10), "old")...)

	tr = r.transactions
	h := &half{}
	tr.mu.Lock()
	for i := range maxOpenHalves {
		tr.open[message.QueueOffset(-1-i)] = h
	}
	tr.mu.Unlock()
	r.want(errOf(r.Send(t.Context(), request("T", "m", "TRAN_MSG", "true"))), NotStored(store.OSPageCacheBusy))
}

// TestTransactionClockSetBack: store times never fall, so they are ahead of a clock that
// was set back. The producer is asked after the timeout all the same.
func TestTransactionClockSetBack(t *testing.T) {
	for _, when := range []string{"before the send", "after the send", "before a start"} {
		t.Run(when, func(t *testing.T) {
			r := newRig(t)
			r.set("transactionTimeOut", "6000")
			now := r.env.Now() - (365 * 24 * time.Hour).Milliseconds()
			setBack := func() { r.env.Now = func() int64 { return now } }
			if when == "before the send" {
				setBack()
			}
			r.begin("m")
			setBack()
			if when == "before a start" {
				r.restoreTransactions()
			}
			for i, want := range []int{0, 0, 1, 1, 2} {
				r.transactions.checkAll(t.Context())
				if len(r.checks) != want {
					t.Fatalf("%d checks after %d s, want %d", len(r.checks), 4*i, want)
				}
				r.want(r.transactions.copyForward(t.Context(), r.transactions.open[0]), nil) // changes no due time
				now += 4000
			}
		})
	}
}

// TestTransactionFullProperties: a check needs a copy with more properties. A half message
// without room for them would be neither checked nor given up.
func TestTransactionFullProperties(t *testing.T) {
	r := newRig(t)
	r.set("transactionCheckMax", "1")
	accepted := 0
	for n := message.MaxPropertiesSize - 400; n < message.MaxPropertiesSize; n += 40 {
		_, err := r.Send(t.Context(), request("T", "m", "TRAN_MSG", "true", "PGROUP", "PG", "k", strings.Repeat("v", n)))
		if err == nil {
			accepted++
		} else {
			r.want(err, NotStored(store.PropertiesSizeExceeded))
		}
	}
	r.transactions.checkAll(t.Context())
	r.transactions.checkAll(t.Context())
	if s := r.TransactionStats(); accepted == 0 || len(r.checks) != accepted || s.GivenUp != int64(accepted) {
		t.Errorf("%d half messages were accepted, and counted are %+v", accepted, s)
	}
}

// begin sends a half message for queue 0 of T and returns the request that commits it.
func (r *rig) begin(body string, props ...string) EndRequest {
	r.t.Helper()
	return commitOf(r.put(halfOf(0, body, props...)).Stored)
}

func halfOf(queue int32, body string, props ...string) *SendRequest {
	req := sendOf("T", queue, body, append([]string{"TRAN_MSG", "true", "PGROUP", "PG"}, props...)...)
	req.Message.SysFlag = message.SysFlag(message.TxPrepared)
	return req
}

// commitOf returns the request that commits a half message.
func commitOf(half store.PutResult) EndRequest {
	return EndRequest{ProducerGroup: "PG", At: half.PhysicalOffset, QueueOffset: half.QueueOffset, Commit: true}
}

// end ends a transaction, which has to succeed. Any goroutine may call it.
func (r *rig) end(x EndRequest, commit, fromCheck bool) (wasOver bool) {
	r.t.Helper()
	x.Commit, x.FromCheck = commit, fromCheck
	wasOver, err := r.EndTransaction(r.t.Context(), x)
	if err != nil {
		r.t.Errorf("%+v: %v", x, err)
	}
	return wasOver
}

func (r *rig) commitTx(x EndRequest) (wasOver bool)   { r.t.Helper(); return r.end(x, true, false) }
func (r *rig) rollbackTx(x EndRequest) (wasOver bool) { r.t.Helper(); return r.end(x, false, false) }

// These end a transaction as a producer does that was asked.
func (r *rig) answerCommit(x EndRequest)   { r.t.Helper(); r.end(x, true, true) }
func (r *rig) answerRollback(x EndRequest) { r.t.Helper(); r.end(x, false, true) }

// keyOf returns the unique key of a half message.
func (r *rig) keyOf(x EndRequest) string {
	m := must(r.env.Store.MessageAt(x.At))
	return m.UniqKey()
}

// asked waits until the producer is asked. It returns the request that commits the copy
// which the check names, and the message that the producer is shown.
func (r *rig) asked() (EndRequest, message.Message) {
	r.t.Helper()
	select {
	case c := <-r.checks:
		return commitOf(c.Half), c.Message
	case <-time.After(200 * time.Second):
		r.t.Fatal("the producer is not asked")
		return EndRequest{}, message.Message{}
	}
}

// wantVisible is wantBodies for messages in any order; want is sorted.
func (r *rig) wantVisible(topic string, want ...string) {
	r.t.Helper()
	if got := r.visible(topic); !slices.Equal(got, want) {
		r.t.Errorf("visible are %q, want %q", got, want)
	}
}

func (r *rig) visible(topic string) []string {
	r.t.Helper()
	return slices.Sorted(slices.Values(r.bodies(topic, 0, 0)))
}

// TestTransaction: what the three outcomes make of a half message.
func TestTransaction(t *testing.T) {
	r := startRig(t)
	r.createTopic("T", 1)
	a, b, c := r.begin("a", "KEYS", "k", "DELAY", "3"), r.begin("b"), r.begin("c")
	r.wantVisible("T")
	r.wantOpen(3)
	r.commitTx(a)
	r.rollbackTx(b)
	r.wantVisible("T", "a")
	r.wantOpen(1)
	m := r.last("T", 0)
	props := m.Properties.Map()
	want := map[string]string{"KEYS": "k", "TRAN_MSG": "true", "PGROUP": "PG", "UNIQ_KEY": r.keyOf(a), "__transactionId__": r.keyOf(a)}
	for name, v := range want {
		if props[name] != v {
			t.Errorf("property %s=%q, want %q", name, props[name], v)
		}
	}
	for _, name := range []string{"REAL_TOPIC", "REAL_QID", "DELAY"} {
		if v, ok := props[name]; ok {
			t.Errorf("property %s=%q", name, v)
		}
	}
	if m.SysFlag.Transaction() != message.TxCommit || m.PreparedTransactionOffset != a.At || m.ReconsumeTimes != 0 {
		t.Errorf("committed %+v", m)
	}
	s := r.TransactionStats()
	if s.Halves != 3 || s.Committed != 1 || s.RolledBack != 1 {
		t.Errorf("counted %+v", s)
	}

	for _, bad := range []struct {
		name   string
		change func(*EndRequest)
		text   string
	}{
		{"group", func(x *EndRequest) { x.ProducerGroup = "other" }, "The producer group wrong"},
		{"half offset", func(x *EndRequest) { x.QueueOffset++ }, "The transaction state table offset wrong"},
		{"no message", func(x *EndRequest) { x.At++ }, "Find prepared transaction message failed"},
		{"far away", func(x *EndRequest) { x.At = 1 << 62 }, "Find prepared transaction message failed"},
		{"negative", func(x *EndRequest) { x.At = -1 }, "Find prepared transaction message failed"},
		{"no half message", func(x *EndRequest) { x.At = m.PhysicalOffset }, "is none"},
	} {
		t.Run(bad.name, func(t *testing.T) {
			x := c
			bad.change(&x)
			refused(t, errOf(r.EndTransaction(t.Context(), x)), ErrNoMessage, bad.text)
		})
	}
	r.wantVisible("T", "a")
}

// TestTransactionOnce: a second commit, one at the same time, and a rollback after
// it change nothing. A commit overrules a rollback that answered a check: producers
// that are asked too early say rollback, and commit when they have ended.
func TestTransactionOnce(t *testing.T) {
	r := startRig(t)
	r.createTopic("T", 1)
	for i := range 20 {
		x := r.begin(fmt.Sprintf("m%02d", i))
		var wg sync.WaitGroup
		for range 8 {
			wg.Go(func() {
				r.commitTx(x)
			})
		}
		wg.Wait()
		if !r.rollbackTx(x) {
			t.Error("rollback after it: it was applied")
		}
	}
	if got := r.visible("T"); len(got) != 20 || len(slices.Compact(got)) != 20 {
		t.Errorf("visible are %q", got)
	}
	x := r.begin("z")
	r.answerRollback(x)
	r.commitTx(x)
	r.commitTx(x)
	if got := r.visible("T"); len(got) != 21 || got[20] != "z" {
		t.Errorf("visible after a rollback and two commits: %q", got)
	}
	r.wantOpen(0)
}

// TestTransactionDisk: a commit that cannot be stored can be tried again.
func TestTransactionDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t)
		r.createTopic("T", 1)
		x := r.begin("m")
		r.fillDisk(true)
		r.want(errOf(r.EndTransaction(t.Context(), x)), NotStored(store.CreateMappedFileFailed))
		r.wantOpen(1)
		r.fillDisk(false)
		r.commitTx(x)
		r.wantVisible("T", "m")
		r.wantOpen(0)
	})
}

// TestHalfMessageWaitsAlone: a half message that waits for its sync holds up neither
// the saving of offsets nor other transactions, and the offsets do not pass it.
func TestHalfMessageWaitsAlone(t *testing.T) {
	faults := faultfs.New(memfs.New())
	r := startRig(t, func(o *options) { o.FS, o.Flush, o.SyncFlushTimeout = faults, store.FlushSync, time.Hour })
	r.createTopic("T", 1)
	r.send("creates the log")
	var slow sync.WaitGroup
	syncing, end := make(chan struct{}), make(chan struct{})
	defer slow.Wait()
	defer close(end)
	began := sync.OnceFunc(func() { close(syncing) })
	faults.Inject(faultfs.Rule{
		Ops:   faultfs.OpSync | faultfs.OpMapFlush | faultfs.OpSyncDir,
		Match: func(c faultfs.Call) bool { return strings.Contains(c.Name, "commitlog/") },
		Hook:  func(faultfs.Call) { began(); <-end },
	})
	slow.Go(func() { must(r.Send(t.Context(), halfOf(0, "slow"))) })
	<-syncing
	must(r.Send(t.Context(), halfOf(0, "quick", message.PropWait, "false")))
	r.want(r.Save(), nil)
	must(r.Send(t.Context(), halfOf(0, "after the save", message.PropWait, "false")))
	if off, ok := r.env.Offsets.Query(metadata.TransactionGroup, message.HalfTopic, 0); !ok || off != 0 {
		t.Errorf("saved offset %d (%v), want 0", off, ok)
	}
}
