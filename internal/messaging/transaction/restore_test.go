package transaction

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// TestTransactionRestart: what is open is open after a restart, what is over
// stays over, also when the half message was copied before.
func TestTransactionRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t)
		r.producer.Store(true)
		open := r.begin("open")
		rolled, committed, plain := r.begin("rolled"), r.begin("committed"), r.begin("plain")
		r.commitTx(plain)
		for range 3 { // all three are copied
			r.asked()
		}
		// Outcomes name the first copies, and others the latest.
		r.rollbackTx(rolled)
		r.commitTx(committed)
		r.wantOpen(1)
		r.restart()
		r.wantOpen(1)
		r.wantVisible("T", "committed", "plain")
		for _, x := range []EndRequest{committed, plain} {
			if !r.commitTx(x) {
				t.Error("commit of what is over: it was applied")
			}
		}
		if !r.rollbackTx(rolled) {
			t.Error("rollback of what is over: it was applied")
		}
		r.wantVisible("T", "committed", "plain")

		r.producer.Store(true)
		again, m := r.asked()
		if times, _ := m.Properties.Get(propCheckTimes); r.keyOf(again) != r.keyOf(open) || times != "2" {
			t.Errorf("asked for %+v, %s times", again, times)
		}
		r.restart()
		r.wantOpen(1)
		r.commitTx(open) // the very first copy, two restarts ago
		r.wantOpen(0)
		r.wantVisible("T", "committed", "open", "plain")
		r.restart()
		r.wantOpen(0)
	})
}

// TestTransactionSameKey: two half messages with one unique key are two.
func TestTransactionSameKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t)
		r.producer.Store(true)
		a, b := r.begin("a", "UNIQ_KEY", "K"), r.begin("b", "UNIQ_KEY", "K")
		r.asked()
		r.asked()
		r.restart()
		r.wantOpen(2)
		r.commitTx(b)
		r.wantVisible("T", "b")
		r.commitTx(a)
		r.wantVisible("T", "a", "b")
		r.wantOpen(0)
	})
}

// TestTransactionForgedLink: a client cannot make its half message pass for a copy
// of another one.
func TestTransactionForgedLink(t *testing.T) {
	r := startRig(t)
	x := r.begin("honest")
	r.begin("forged", propFirst, fmt.Sprint(x.QueueOffset), propCheckTimes, "14")
	r.restart()
	r.wantOpen(2)
	r.commitTx(x)
	r.wantVisible("T", "honest")
	r.wantOpen(1)
}

// TestTransactionJavaCopies: a Java broker's copies do not name the first half
// message; they are known by key and number of checks.
func TestTransactionJavaCopies(t *testing.T) {
	r := startRig(t)
	half := func(text, key string, times int, more ...string) message.QueueOffset {
		props := message.NewProperties(append([]string{"TRAN_MSG", "true", "PGROUP", "PG", "UNIQ_KEY", key, "REAL_TOPIC", "T", "REAL_QID", "0"}, more...)...)
		if times > 0 {
			props = props.Set(propCheckTimes, fmt.Sprint(times))
		}
		res, err := r.env.Store.Put(t.Context(), &message.Message{Topic: message.HalfTopic, Body: []byte(text), Properties: props})
		if err != nil {
			t.Fatal(err)
		}
		return res.QueueOffset
	}
	over := func(offsets string) {
		_, err := r.env.Store.Put(t.Context(), &message.Message{Topic: message.OpHalfTopic, Body: []byte(offsets), Properties: message.NewProperties("TAGS", "d")})
		if err != nil {
			t.Fatal(err)
		}
	}
	half("a", "A", 0)
	half("a", "A", 1)
	last := half("a", "A", 2) // the one that is open
	half("b", "B", 0)
	b2 := half("b", "B", 1)
	half("b", "B", 2)
	over(fmt.Sprintf("%d,", b2)) // one copy is over: all are
	c := half("c", "C", 0)
	half("c2", "C", 0) // another message with the key
	over(fmt.Sprint(c))
	d := half("d", "D", 0, propImmunity, "60") // of these the copies do name the first
	half("d", "D", 0, propImmunity, "60", propFirst, fmt.Sprint(d))
	over(fmt.Sprint(d))
	r.restart()
	r.wantOpen(2)
	if got := r.savedHalf(); got != int64(last) {
		t.Errorf("the first open half message is %d, want %d", got, last)
	}
	// A commit of a copy in the middle.
	at, err := r.env.Store.PhysicalOffsetOf(message.HalfTopic, 0, 1)
	if err != nil {
		t.Fatal(err)
	}
	r.commitTx(commitOf(store.PutResult{PhysicalOffset: at, QueueOffset: 1}))
	r.wantVisible("T", "a")
	r.wantOpen(1)
	r.restart()
	r.wantOpen(1)
}

// TestTransactionDamagedStoreTime: no checksum covers the store time of a half message. A
// wrong one must not hide the ends of the transactions behind it.
func TestTransactionDamagedStoreTime(t *testing.T) {
	const posStoreTime = 56
	r := startRig(t, func(o *options) { o.NoPropertyCRC = true }) // that CRC would find the wrong time first
	first, rolled := r.begin("first"), r.begin("rolled")
	r.commitTx(first)
	r.rollbackTx(rolled)
	r.dispatched()
	r.want(r.env.Store.Sync(t.Context()), nil)
	log := must(r.opts.FS.Open("/store/commitlog/00000000000000000000", vfs.ReadWrite))
	must(log.WriteAt([]byte{1}, int64(first.At)+posStoreTime+1))
	r.want(log.Close(), nil)
	r.restart()
	r.wantOpen(0)
	r.commitTx(rolled)
	r.wantVisible("T", "first")
}
