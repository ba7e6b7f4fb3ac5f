package transaction

import (
	"math"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/lifetime"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// savedHalf saves the broker's state and returns the offset before which no half
// message is open.
func (r *rig) savedHalf() int64 {
	r.t.Helper()
	r.save()
	off, _ := r.env.Offsets.Query(metadata.TransactionGroup, message.HalfTopic, 0)
	return off
}

// TestTransactionOffsets: the offsets of the broker's own group never lie behind
// an open half message, and move on when nothing is open.
func TestTransactionOffsets(t *testing.T) {
	r := startRig(t, func(o *options) { o.Flush = store.FlushSync })
	saved := func() (half, op int64) {
		r.t.Helper()
		r.want(r.env.Store.Sync(t.Context()), nil)
		half = r.savedHalf()
		op, _ = r.env.Offsets.Query(metadata.TransactionGroup, message.OpHalfTopic, 0)
		return half, op
	}
	a, b, c := r.begin("a"), r.begin("b"), r.begin("c")
	for _, step := range []struct {
		x        EndRequest
		half, op int64
	}{{EndRequest{}, 0, 0}, {b, 0, 0}, {a, 2, 2}, {c, 3, 3}} {
		if step.x.Commit {
			r.commitTx(step.x)
		}
		if half, op := saved(); half != step.half || op != step.op {
			t.Errorf("after %+v: saved %d and %d, want %d and %d", step.x, half, op, step.half, step.op)
		}
	}
}

// TestTransactionNotFlushed: as long as the end of a transaction, or the copy of
// its half message, may be lost with the machine, the saved offset stays before.
func TestTransactionNotFlushed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t, crashable, neverFlushed)
		r.producer.Store(true)
		x, y := r.begin("committed"), r.begin("open")
		r.want(r.env.Store.Sync(t.Context()), nil) // the half messages are on disk
		r.commitTx(x)
		r.asked() // y moves behind its own end
		if half := r.savedHalf(); half != int64(x.QueueOffset) {
			t.Fatalf("saved offset %d, but what lies behind %d may be lost", half, x.QueueOffset)
		}
		r.save()
		// The machine goes down: log and queues are as of the sync, the offsets as
		// of the save.
		r.crash(memfs.LoseUnsynced)
		r.wantOpen(2)
		r.commitTx(x)
		r.rollbackTx(y)
		r.wantVisible("T", "committed")
	})
}

// TestHalfMessageWaitsAlone: a half message that waits for its sync holds up neither
// the saving of offsets nor other transactions, and the offsets do not pass it.
func TestHalfMessageWaitsAlone(t *testing.T) {
	faults := faultfs.New(memfs.New())
	r := startRig(t, func(o *options) { o.FS, o.Flush, o.SyncFlushTimeout = faults, store.FlushSync, time.Hour })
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
	slow.Go(func() { must(r.sendHalf(halfOf("slow"))) })
	<-syncing
	sendQuickly := func(body string) {
		half := must(Wrap(halfOf(body)))
		r.want(r.Begin(&half, func() (store.PutResult, error) { return r.env.Store.PutAside(&half) }), nil)
	}
	sendQuickly("quick")
	r.save()
	sendQuickly("after the save")
	if off, ok := r.env.Offsets.Query(metadata.TransactionGroup, message.HalfTopic, 0); !ok || off != 0 {
		t.Errorf("saved offset %d (%v), want 0", off, ok)
	}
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
		return lifetime.Oldest(r.Holds())
	}
	if from := keptFrom(); from != open.At {
		t.Errorf("the log is kept from %d, and the open transaction is at %d", from, open.At)
	}
	r.Forget() // as on a slave
	if from := keptFrom(); from != open.At {
		t.Errorf("by the offset alone the log is kept from %d, want %d", from, open.At)
	}
	r.restoreTransactions()
	r.commitTx(open)
	if from := keptFrom(); from != math.MaxInt64 {
		t.Errorf("after the commit the log is kept from %d", from)
	}
}
