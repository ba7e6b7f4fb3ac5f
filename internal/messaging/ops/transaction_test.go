package ops

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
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
