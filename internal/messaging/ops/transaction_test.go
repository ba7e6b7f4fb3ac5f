package ops

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/offsets"
	"github.com/gantrymq/gantry/internal/messaging/transaction"
	"github.com/gantrymq/gantry/internal/rpc/waitwire"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

func (r *rig) wantOpen(n int) {
	r.t.Helper()
	if got := r.transactions.Stats().Open; got != n {
		r.t.Errorf("%d transactions are open, want %d", got, n)
	}
}

// begin sends a half message for queue 0 of T and returns the request that commits it.
func (r *rig) begin(body string, props ...string) transaction.EndRequest {
	r.t.Helper()
	return commitOf(r.put(halfOf(0, body, props...)).Stored)
}

func halfOf(queue int32, body string, props ...string) *SendRequest {
	req := sendOf("T", queue, body, append([]string{"TRAN_MSG", "true", "PGROUP", "PG"}, props...)...)
	req.Message.SysFlag = message.SysFlag(message.TxPrepared)
	return req
}

// commitOf returns the request that commits a half message.
func commitOf(half store.PutResult) transaction.EndRequest {
	return transaction.EndRequest{ProducerGroup: "PG", At: half.PhysicalOffset, QueueOffset: half.QueueOffset, Commit: true}
}

// end ends a transaction, which has to succeed. Any goroutine may call it.
func (r *rig) end(x transaction.EndRequest, commit bool) (wasOver bool) {
	r.t.Helper()
	x.Commit = commit
	wasOver, err := r.EndTransaction(r.t.Context(), x)
	if err != nil {
		r.t.Errorf("%+v: %v", x, err)
	}
	return wasOver
}

func (r *rig) commitTx(x transaction.EndRequest) (wasOver bool) { r.t.Helper(); return r.end(x, true) }

func (r *rig) rollbackTx(x transaction.EndRequest) (wasOver bool) {
	r.t.Helper()
	return r.end(x, false)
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

// TestCommitIsReachable: a message whose topic has fewer queues when it is
// committed, or is gone, goes where consumers find it, or is rejected.
func TestCommitIsReachable(t *testing.T) {
	r := startRig(t)
	r.createTopic("T", 8)
	begin := func(text string) transaction.EndRequest { return commitOf(r.put(halfOf(7, text)).Stored) }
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
	first, _ := r.QueueRange("T", 7) // it continues the deleted topic
	r.commitTx(c)
	r.dispatched()
	if got := r.bodies("T", 7, first); !slices.Equal(got, []string{"c"}) {
		t.Errorf("queue 7 has %q", got)
	}
}

// The rejections of the coordinator have the kinds that the edges know.
func TestTransactionRefusals(t *testing.T) {
	r := newRig(t)
	r.want(errOf(r.Send(t.Context(), halfOf(0, "m", "k", strings.Repeat("v", message.MaxPropertiesSize-250)))), NotStored(store.PropertiesSizeExceeded))
	r.want(errOf(r.EndTransaction(t.Context(), r.begin("m", "CHECK_IMMUNITY_TIME_IN_SECONDS", "1"))), ErrBeingChecked)
	x := r.begin("m")
	x.ProducerGroup = "other"
	wantRefusal(t, errOf(r.EndTransaction(t.Context(), x)), ErrNoMessage, "The producer group wrong")
}

// Recovery starts at the offsets of the transactions' group, so clients cannot move them.
func TestTransactionOffsetsAreTheBrokers(t *testing.T) {
	r := startRig(t)
	r.createTopic("T", 1)
	r.commitTx(r.begin("m"))
	const own = metadata.TransactionGroup
	r.want(errors.Join(r.env.Store.Sync(t.Context()), r.Save()), nil)
	r.want(errOf(r.CommitOffset(own, message.HalfTopic, 0, 99)), ErrForbidden)
	_, _, err := r.ResetOffsets(offsets.ResetRequest{Group: own, Topic: message.HalfTopic, Timestamp: -1, QueueID: -1, Offset: -1})
	r.want(err, ErrForbidden)
	r.want(r.CloneOffsets("G", own, message.HalfTopic), ErrForbidden)
	r.want(r.DeleteGroup(own, true), ErrForbidden)
	if got, _ := r.env.Offsets.Query(own, message.HalfTopic, 0); got != 1 {
		t.Errorf("the offset is %d, want 1", got)
	}
}

// Under SYNC_FLUSH a record cannot be read until it is flushed, and the copy for a check does not wait for that.
func TestCommitOfUnflushedHalfMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := faultfs.New(memfs.New())
		r := startRig(t, func(o *options) { o.FS, o.Flush = disk, store.FlushSync })
		r.createTopic("T", 1)
		r.send("first")
		disk.Inject(faultfs.Rule{
			Ops:   faultfs.OpSync | faultfs.OpMapFlush,
			Match: func(c faultfs.Call) bool { return strings.Contains(c.Name, "commitlog/") },
			Hook:  func(faultfs.Call) { time.Sleep(10 * time.Millisecond) },
		})
		r.commitTx(commitOf(r.BeginSends(t.Context(), []*SendRequest{halfOf(0, "m")}).Outcomes[0].Stored))
		r.wantBodies("T", "first", "m")
	})
}

func TestRollbackByHandSurvivesAPowerLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t, crashable, func(o *options) { o.Flush = store.FlushSync })
		r.createTopic("T", 1)
		x := r.begin("m", "UNIQ_KEY", "id")
		must(r.EndTransactionByHand(t.Context(), waitwire.Outcome{ID: "id"}))
		r.crash(memfs.LoseUnsynced)
		r.wantOpen(0)
		r.commitTx(x)
		r.wantVisible("T")
	})
}
