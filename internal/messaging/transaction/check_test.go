package transaction

import (
	"bytes"
	"context"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// TestTransactionCheck: the producer is asked after a time, again and again, for
// a copy each time; a late answer for the first counts too.
func TestTransactionCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t)
		r.producer.Store(true)
		x := r.begin("m")
		start := time.Now()
		first, m := r.asked()
		if took := time.Since(start); took != 30*time.Second {
			t.Errorf("asked after %v", took)
		}
		times, _ := m.Properties.Get(propCheckTimes)
		if r.keyOf(first) != r.keyOf(x) || first.QueueOffset == x.QueueOffset || m.Topic != "T" || m.QueueID != 0 || string(m.Body) != "m" || times != "1" {
			t.Errorf("asked for %+v with %+v", first, m)
		}
		second, m := r.asked()
		if times, _ := m.Properties.Get(propCheckTimes); times != "2" || second.QueueOffset <= first.QueueOffset {
			t.Errorf("second question %+v %+v", second, m)
		}
		r.answerCommit(x) // the very first copy
		r.answerCommit(second)
		r.answerRollback(first)
		r.wantVisible("T", "m")
		r.wantOpen(0)
		time.Sleep(5 * time.Minute)
		if len(r.checks) > 0 {
			t.Errorf("asked for what is over: %+v", <-r.checks)
		}
	})
}

// TestTransactionLimits: after so many questions without an answer a half message
// is put aside and no longer checked; while no producer is connected no
// question is used up.
func TestTransactionLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t, forDays, func(o *options) { o.checkMax = "3" })
		x := r.begin("m")
		time.Sleep(10 * time.Minute) // no producer is connected
		r.wantOpen(1)
		r.producer.Store(true)
		for range 3 {
			r.asked()
		}
		time.Sleep(time.Minute)
		synctest.Wait()
		r.wantOpen(0)
		m := r.last(metadata.TransCheckMaxTimeTopic)
		if m.UniqKey() != r.keyOf(x) || string(m.Body) != "m" {
			t.Errorf("put aside %+v", m)
		}
		if real, _ := m.Properties.Get("REAL_TOPIC"); real != "T" {
			t.Errorf("it does not say where it belongs: %v", m.Properties.Map())
		}
		if s := r.Stats(); s.GivenUp != 1 || s.Checks != 3 || s.RolledBack != 0 {
			t.Errorf("counted %+v", s)
		}
		r.wantVisible("T")

		r.begin("absent", "PGROUP", "nobody")
		time.Sleep(25 * time.Hour)
		r.wantOpen(1)
	})
}

func TestChecksGoOnEveryTenMinutes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t, forDays)
		r.producer.Store(true)
		r.begin("m")
		for range quickChecks {
			r.asked()
		}
		copies := len(r.messages(message.HalfTopic))
		askedAfter := func(wait time.Duration) EndRequest {
			t.Helper()
			began := time.Now()
			c := <-r.checks
			if took := time.Since(began); took != wait {
				t.Errorf("asked after %v, want %v", took, wait)
			}
			return commitOf(c.Half)
		}
		for range 20 {
			askedAfter(10 * time.Minute)
		}
		if n := len(r.messages(message.HalfTopic)); n != copies || r.table.open[0].checks != 35 {
			t.Errorf("%d checks have made %d copies, and the first 15 have made %d", r.table.open[0].checks, n, copies)
		}
		r.restart()
		r.producer.Store(true)
		askedAfter(30 * time.Second)
		r.answerCommit(askedAfter(10 * time.Minute))
		r.wantVisible("T", "m")
		r.wantOpen(0)
	})
}

func TestTransactionWaitsForItsProducerBeyondTheRetention(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t, forDays, func(o *options) { o.Reserved = 12 * time.Hour })
		r.begin("m")
		time.Sleep(26 * time.Hour)
		r.producer.Store(true)
		x, _ := r.asked()
		r.answerCommit(x)
		r.wantVisible("T", "m")
	})
}

// TestTransactionImmunity: a producer may ask not to be asked for longer, and may
// not answer unasked after that.
func TestTransactionImmunity(t *testing.T) {
	for _, c := range []struct {
		own      string
		accepted time.Duration // at this age a commit counts still
		refused  time.Duration // at this one it does not; 0: always
		asked    time.Duration // then its producer is asked
	}{
		{"100", 100 * time.Second, 101 * time.Second, 120 * time.Second},
		{"3", 6 * time.Second, 7 * time.Second, 30 * time.Second},
		{"0", 6 * time.Second, 7 * time.Second, 30 * time.Second},
		{"-5", 6 * time.Second, 7 * time.Second, 30 * time.Second},
		{"soon", 6 * time.Second, 7 * time.Second, 30 * time.Second},
		{" 60", 6 * time.Second, 7 * time.Second, 30 * time.Second},
		{"99999999999999999", 48 * time.Hour, 0, 0},
		{"", 29 * time.Second, 0, 30 * time.Second},
	} {
		t.Run(c.own, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				start := time.Now()
				r := startRig(t, forDays, func(o *options) { // messages are born at this time
					o.Now = func() int64 { return bornAt + time.Since(start).Milliseconds() }
				})
				a, b := r.begin("a", propImmunity, c.own), r.begin("b", propImmunity, c.own)
				time.Sleep(c.accepted - time.Since(start))
				r.commitTx(a)
				r.wantVisible("T", "a")
				if c.refused > 0 {
					time.Sleep(c.refused - time.Since(start))
					for _, b.Commit = range []bool{true, false} {
						r.want(errOf(r.End(t.Context(), b)), ErrBeingChecked)
					}
				}
				if c.asked == 0 {
					return
				}
				r.producer.Store(true)
				copied, _ := r.asked()
				if took := time.Since(start); took != c.asked {
					t.Errorf("asked after %v, want %v", took, c.asked)
				}
				if r.asked(); time.Since(start) != c.asked+30*time.Second {
					t.Errorf("asked again after %v", time.Since(start))
				}
				r.answerCommit(copied)
				r.wantVisible("T", "a", "b")
			})
		})
	}
}

// A master whose slaves are away does not dispatch the end of its log. The check of a restored
// transaction waits for that, and a change of role waits for the check.
func TestCheckEndsWhileTheLogIsUnconfirmed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t)
		r.begin("restored")
		r.restart()
		log := r.env.Store.Replication()
		log.Confirm(log.Readable())
		must(r.sendHalf(halfOf("unconfirmed")))
		time.Sleep(10 * time.Minute)

		var stopped atomic.Bool
		go func() { r.stop(); stopped.Store(true) }()
		time.Sleep(time.Minute)
		if !stopped.Load() {
			t.Error("the check still waits for the dispatcher")
			log.Confirm(math.MaxInt64)
			time.Sleep(time.Minute)
		}
		r.restart()
		r.wantOpen(2)
	})
}

// Under SYNC_FLUSH a record cannot be read until it is flushed, and nothing waits for the flush of
// the copy that a check writes.
func TestCheckOfUnflushedCopy(t *testing.T) {
	for name, next := range map[string]func(*rig){
		"response":     func(*rig) {},
		"second check": func(r *rig) { r.table.checkAll(r.t.Context()) },
		"copy forward": func(r *rig) { r.want(r.table.copyForward(r.table.open[0]), nil) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk := faultfs.New(memfs.New())
				r := startRig(t, func(o *options) { o.master, o.FS, o.Flush = false, disk, store.FlushSync })
				r.cfg.Store(settings.TransactionTimeout.With(r.cfg.Load(), 0))
				r.producer.Store(true)
				r.begin("m")
				disk.Inject(faultfs.Rule{
					Ops:   faultfs.OpSync | faultfs.OpMapFlush,
					Match: func(c faultfs.Call) bool { return strings.Contains(c.Name, "commitlog/") },
					Hook:  func(faultfs.Call) { time.Sleep(10 * time.Millisecond) },
				})
				r.table.checkAll(t.Context())
				check, _ := r.asked()
				next(r)
				r.wantOpen(1)
				r.answerCommit(check)
				r.wantVisible("T", "m")
				r.wantOpen(0)
			})
		})
	}
}

// TestTransactionLost: a half message that cannot be read does not stop the check of others.
func TestTransactionLost(t *testing.T) {
	r := newRig(t)
	r.begin("lost")
	r.begin("good")
	r.table.open[0].physical = 1 // no record starts here
	r.table.checkAll(t.Context())
	if len(r.checks) != 1 {
		t.Fatalf("%d checks, want 1", len(r.checks))
	}
	if _, m := r.asked(); string(m.Body) != "good" || m.Topic != "T" {
		t.Errorf("asked for %+v", m)
	}
	if s := r.Stats(); s.Lost != 1 || s.Open != 1 {
		t.Errorf("counted %+v", s)
	}
}

func TestCheckFetchesACorruptHalfMessageFromAReplica(t *testing.T) {
	r := newRig(t)
	at := r.begin("intact elsewhere").At
	r.dispatched()
	intact := must(r.env.Store.RecordAt(at))
	log := must(r.opts.FS.Open("/store/commitlog/00000000000000000000", vfs.ReadWrite))
	must(log.WriteAt([]byte("?"), int64(at)+int64(bytes.Index(intact, []byte("elsewhere")))))
	r.want(log.Close(), nil)
	r.env.Store.Replication().RestoreFrom(func(context.Context) []store.RecordSource {
		return []store.RecordSource{func(context.Context, message.PhysicalOffset) []byte { return intact }}
	})
	r.table.checkAll(t.Context())
	if s := r.Stats(); s.Lost != 0 || len(r.checks) != 1 {
		t.Errorf("%d checks, counted %+v", len(r.checks), s)
	}
}

// TestTransactionBounds: what is over behind an open half message does not grow
// without end, and more open ones than there may be are rejected.
func TestTransactionBounds(t *testing.T) {
	r := newRig(t)
	tr := r.table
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
	r.wantInOrder("T", append(slices.Repeat([]string{"m"}, 10), "old")...)

	tr = r.table
	h := &half{}
	tr.mu.Lock()
	for i := range maxOpenHalves {
		tr.open[message.QueueOffset(-1-i)] = h
	}
	tr.mu.Unlock()
	if _, err := r.sendHalf(halfOf("m")); store.PutStatusOf(err) != store.OSPageCacheBusy {
		t.Errorf("error %v, want the status %v", err, store.OSPageCacheBusy)
	}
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
				r.table.checkAll(t.Context())
				if len(r.checks) != want {
					t.Fatalf("%d checks after %d s, want %d", len(r.checks), 4*i, want)
				}
				r.want(r.table.copyForward(r.table.open[0]), nil) // changes no due time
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
		_, err := r.sendHalf(halfOf("m", "k", strings.Repeat("v", n)))
		if err == nil {
			accepted++
		} else if !strings.Contains(err.Error(), "the properties of the half message") {
			t.Fatal(err)
		}
	}
	r.table.checkAll(t.Context())
	r.table.checkAll(t.Context())
	if s := r.Stats(); accepted == 0 || len(r.checks) != accepted || s.GivenUp != int64(accepted) {
		t.Errorf("%d half messages were accepted, and counted are %+v", accepted, s)
	}
}

// TestOpenHalfOutlivesFile: a half message whose outcome is open moves on before
// the file that it is in is removed.
func TestOpenHalfOutlivesFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t, smallLog, forDays, func(o *options) { o.Reserved = time.Hour })
		r.begin("m")
		r.begin("immune", propImmunity, "99999999")
		for range 6 { // no producer is connected
			r.send(strings.Repeat("x", 40<<10))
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
		if s := r.Stats(); s.Lost != 0 || s.Committed != 2 {
			t.Errorf("counted %+v", s)
		}
	})
}

// TestResumeCheck: an administrator has a producer asked again.
func TestResumeCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t, askedOnce)
		x, _ := r.giveUp("m")
		resume := func(m message.Ext) {
			t.Helper()
			r.want(r.ResumeCheck(t.Context(), m.MsgID()), nil)
		}
		aside := r.last(metadata.TransCheckMaxTimeTopic)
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

		sent := r.last("T")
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

func TestClockThatJumpsAheadGivesUpNoTransaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ahead atomic.Int64
		r := startRig(t, forDays, func(o *options) {
			o.Now = func() int64 { return time.Now().UnixMilli() + ahead.Load() }
		})
		r.begin("m")
		time.Sleep(10 * time.Minute) // no producer is connected
		ahead.Store((48 * time.Hour).Milliseconds())
		time.Sleep(10 * time.Minute)
		r.wantOpen(1)
		r.producer.Store(true)
		check, _ := r.asked()
		r.answerCommit(check)
		r.wantVisible("T", "m")
	})
}

func TestColdChecksOverlapTheirReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const halves = 200
		disk := faultfs.New(memfs.New())
		r := startRig(t, func(o *options) { o.FS, o.master = disk, false })
		r.producer.Store(true)
		for i := range halves {
			r.begin(strings.Repeat("m", 1+i))
			must(r.env.Store.Put(t.Context(), &message.Message{Topic: "Filler", Body: make([]byte, 36<<10)}))
		}
		time.Sleep(time.Minute)
		defer disk.SlowReads(100 * time.Millisecond).Remove()
		began := time.Now()
		r.table.checkAll(t.Context())
		if took := time.Since(began); len(r.checks) != halves || took > time.Second {
			t.Fatalf("%d checks after %v", len(r.checks), took)
		}
		for i := range halves {
			if c := <-r.checks; len(c.Message.Body) != 1+i {
				t.Fatalf("check %d is for half message %d", i, len(c.Message.Body)-1)
			}
		}

		began = time.Now()
		r.want(r.Restore(), nil)
		if took := time.Since(began); r.Stats().Open != halves || took > 5*time.Second {
			t.Errorf("%d transactions were restored after %v", r.Stats().Open, took)
		}
	})
}
