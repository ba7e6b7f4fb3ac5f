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

// begin sends a half message and returns the request that commits it.
func (r *rig) begin(body string) EndRequest {
	at := r.send(body, message.PropTransactionPrepared, "true", message.PropProducerGroup, "PG")
	return EndRequest{ProducerGroup: "PG", At: at.PhysicalOffset, QueueOffset: at.QueueOffset, Commit: true}
}

func (r *rig) commitTx(req EndRequest) (wasOver bool) {
	return must(r.EndTransaction(r.t.Context(), req))
}

// restart forgets the transactions and restores them from the store.
func (r *rig) restart() {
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
			r.restart()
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
	if len(r.checks) != 1 || string(r.checks[0].Message.Body) != "good" || r.checks[0].Message.Topic != "T" {
		t.Errorf("asked for %+v", r.checks)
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
	ended := tr.ops[len(tr.ops)-1]
	for range maxOps {
		tr.ops = append(tr.ops, ended)
	}
	tr.mu.Unlock()
	tr.catchUp(t.Context())
	if err := r.env.Store.Sync(t.Context()); err != nil {
		t.Fatal(err)
	}
	tr.saveOffsets()
	if n := len(tr.ops); n > 0 {
		t.Errorf("%d ended transactions are remembered", n)
	}
	if half, _ := r.env.Offsets.Query(metadata.TransactionGroup, message.HalfTopic, 0); half != 11 {
		t.Errorf("saved offset %d, want 11: the open one has moved", half)
	}
	r.restart()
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
			r.cfg.TransactionTimeout = 6 * time.Second
			now := r.env.Now() - (365 * 24 * time.Hour).Milliseconds()
			setBack := func() { r.env.Now = func() int64 { return now } }
			if when == "before the send" {
				setBack()
			}
			r.begin("m")
			setBack()
			if when == "before a start" {
				r.restart()
			}
			for i, want := range []int{0, 0, 1, 1, 2} {
				r.transactions.checkAll(t.Context())
				if len(r.checks) != want {
					t.Fatalf("%d checks after %d s, want %d", len(r.checks), 4*i, want)
				}
				r.want(r.transactions.move(t.Context(), r.transactions.open[0]), nil) // changes no due time
				now += 4000
			}
		})
	}
}

// TestTransactionFullProperties: a check needs a copy with more properties. A half message
// without room for them would be neither checked nor given up.
func TestTransactionFullProperties(t *testing.T) {
	r := newRig(t)
	r.cfg.TransactionCheckMax = 1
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
