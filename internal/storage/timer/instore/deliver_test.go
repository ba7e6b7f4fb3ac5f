package instore

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/storage/timer"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

func TestDeliveryIsOnTimeAndInOrder(t *testing.T) {
	for _, flush := range []store.FlushMode{store.FlushAsync, store.FlushSync} {
		run(t, func(r *rig) {
			r.opts.Flush = flush
			r.open()
			const n = 2000 // several batches in each slot
			for i := range n {
				r.put(msg(fmt.Sprintf("%04d", i), "TIMER_DELIVER_MS", fmt.Sprint(start+500+int64(i*37%350*10))))
			}
			r.pass(5 * time.Second)
			var order []string
			for _, m := range r.messages("T", 0) {
				if due := prop(&m, "TIMER_DELIVER_MS"); fmt.Sprint(m.StoreTimestamp) != due {
					r.t.Fatalf("due at %s, delivered at %d", due, m.StoreTimestamp)
				}
				order = append(order, fmt.Sprint(m.StoreTimestamp, m.UniqKey()))
			}
			if len(order) != n || !slices.IsSorted(order) {
				r.t.Errorf("%d deliveries, sorted: %t", len(order), slices.IsSorted(order))
			}
			want := []store.TimerTopicStats{{Topic: "T", Scheduled: n, Delivered: n}}
			if st := r.Timers(); !slices.Equal(st.Topics, want) || st.DeliveredTo != r.now() {
				r.t.Errorf("got %+v", st)
			}
			r.stop()
			if files, _ := r.fs.List("/s/timerlog"); len(files) != 1 {
				r.t.Errorf("%d files of the timer log are left", len(files))
			}
		})
	}
}

func TestCancel(t *testing.T) {
	run(t, func(r *rig) {
		r.open()
		const d = 5500 * time.Millisecond
		due := r.send("stays", d)
		for _, key := range []string{"twice", "late", "old"} {
			r.send(key, d)
		}
		for _, key := range []string{"twice", "twice", "T+old", "unknown"} {
			r.cancel(key, due)
		}
		r.cancel("stays", due+1000)
		r.must(r.CancelTimer(r.t.Context(), "Other", "stays", due))
		r.wantPending("late stays")
		r.pass(d - time.Millisecond)
		r.cancel("late", due)
		r.want("")
		r.pass(d)
		r.want("stays")
		r.stop()
	})
}

func TestRolling(t *testing.T) {
	for name, wait := range map[string]func(*rig){
		"running": func(r *rig) {
			for range 10 {
				r.jump(day)
			}
		},
		"down for days":   func(r *rig) { r.stop(); r.jump(6 * day); r.open(); r.jump(4 * day) },
		"down for a year": func(r *rig) { r.stop(); r.jump(365 * day); r.open() },
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(r *rig) {
				r.opts.TimerMaxDelay = 30 * day
				r.open()
				r.send("c", 9*day)
				r.send("b", 3*day)
				r.send("a", 2*day+time.Minute)
				r.cancel("before", r.send("before", 5*day))
				due := r.send("between", 5*day)
				r.jump(2 * day)
				r.cancel("between", due)
				r.want("")
				r.wantPending("a b c")
				wait(r)
				r.pass(time.Second)
				r.want("a b c")
				if m := r.messages("T", 0)[0]; prop(&m, "TIMER_ROLL_TIMES") != "1" {
					r.t.Errorf("got %q, want one roll", m.Properties)
				}
				r.stop()
			})
		})
	}
}

func TestClockSetBack(t *testing.T) {
	for _, by := range []time.Duration{time.Minute, 400 * day} {
		run(t, func(r *rig) {
			r.open()
			r.send("a", time.Second)
			r.send("c", 10*time.Second)
			r.pass(3 * time.Second)
			r.jump(-by)
			r.send("b", time.Second)
			r.pass(20 * time.Second)
			r.want("a b")
			r.jump(by)
			r.want("a b c")
			r.stop()
		})
	}
}

// Its timers would wait in a slot that is days ahead, and keep the log until then.
func TestSlaveRebuildsAfterItsClockIsSetBack(t *testing.T) {
	run(t, func(r *rig) {
		r.open()
		r.jump(30 * day)
		r.send("a", time.Hour)
		r.pass(3 * time.Second)
		r.Replication().Follow()
		r.pass(3 * time.Second)
		r.rebuilds.Store(0)
		r.jump(-30 * day)
		r.pass(time.Minute)
		r.wantRebuilds(1)
		r.stop()
	})
}

// A Java broker delivers the whole slot of the read time.
func TestCleanStopLeavesNoSlotHalfDelivered(t *testing.T) {
	t.Run("leader", func(t *testing.T) { stopInASlot(t, func(*rig) {}) })
	t.Run("follower", func(t *testing.T) { stopInASlot(t, func(r *rig) { r.Replication().Follow() }) })
}

func stopInASlot(t *testing.T, beforeStop func(*rig)) {
	run(t, func(r *rig) {
		r.open()
		r.send("a", 100*time.Millisecond)
		r.send("b", 900*time.Millisecond)
		r.cancel("x", r.send("x", 900*time.Millisecond))
		r.pass(500 * time.Millisecond)
		beforeStop(r)
		r.stop()
		data, err := vfs.ReadFile(r.fs, "/s/"+statefile.TimerCheckpoint.Rel(), timer.CheckpointSize)
		r.must(err)
		want := timer.Checkpoint{ReadTime: start + 1000, Flushed: 6 * timer.UnitSize, QueueOffset: 4, MasterOffset: 4}
		if got, _ := timer.DecodeCheckpoint(data); got != want {
			r.t.Errorf("got %+v, want %+v", got, want)
		}
		r.open()
		units, err := vfs.ReadFile(r.fs, "/s/timerlog/00000000000000000000", 4096)
		r.must(err)
		if last, _ := timer.DecodeUnit(units[5*timer.UnitSize:]); last.Physical != r.messages(message.TimerTopic, 0)[3].PhysicalOffset {
			r.t.Errorf("the last unit is %+v; Java would schedule the records behind it again", last)
		}
		r.pass(400 * time.Millisecond)
		r.want("a b")
		r.wantRebuilds(0)
	})
}

func TestUnusableRecordsHoldUpNothing(t *testing.T) {
	run(t, func(r *rig) {
		r.open()
		r.send("damaged", 5*time.Second)
		slot := fmt.Sprint(int64(start))
		for _, m := range []*message.Message{
			msg("no slot", "REAL_TOPIC", "T"),
			msg("bad topic", "REAL_TOPIC", "../T", "TIMER_OUT_MS", slot),
			msg("loop", "REAL_TOPIC", message.TimerTopic, "TIMER_OUT_MS", slot),
		} {
			m.Topic = message.TimerTopic
			r.put(m)
		}
		r.send("a", 5*time.Second)
		r.pass(time.Second)
		r.flip("commitlog/00000000000000000000", 90)
		r.pass(5 * time.Second)
		r.want("a")
		if n := r.losses.Load(); n != 4 {
			r.t.Errorf("%d losses were reported, want 4", n)
		}
	})
}

// In a record without a property CRC, a wrong digit looks like another time.
func TestDamagedTimeHoldsUpNothing(t *testing.T) {
	run(t, func(r *rig) {
		const log, before = "commitlog/00000000000000000000", "TIMER_OUT_MS\x01"
		r.opts.NoPropertyCRC = true
		r.open()
		r.send("damaged", 5*time.Second)
		r.send("a", 8*time.Second)
		r.pass(time.Second)
		data, err := vfs.ReadFile(r.fs, "/s/"+log, 1<<20)
		r.must(err)
		sixthDigit := bytes.Index(data, []byte(before)) + len(before) + 5
		r.flipBits(log, int64(sixthDigit), data[sixthDigit]^'9')
		r.pass(4*time.Second - time.Millisecond)
		r.want("")
		r.pass(4 * time.Second)
		r.want("damaged a")
		if n := r.losses.Load(); n != 1 {
			r.t.Errorf("damage was reported %d times, want once", n)
		}
	})
}

// A recall handle names the first ms of the slot that the timer got when it was sent.
// A Go program names the time itself, which a finer precision puts into a later slot.
func TestRecallAfterThePrecisionHasChanged(t *testing.T) {
	const delay = 5750 * time.Millisecond
	for _, p := range [][2]int64{{200, 1000}, {1000, 200}, {1000, 100}, {500, 200}, {200, 500}} {
		for name, c := range map[string]struct {
			byHandle bool
			after    time.Duration
		}{"handle": {true, 0}, "time": {false, 0}, "time, in the open slot": {false, delay - 20*time.Millisecond}} {
			t.Run(fmt.Sprint(p, name), func(t *testing.T) {
				run(t, func(r *rig) {
					r.opts.TimerPrecision = time.Duration(p[0]) * time.Millisecond
					r.open()
					due := r.send("x", delay)
					r.send("kept", delay)
					r.stop()
					r.opts.TimerPrecision = time.Duration(p[1]) * time.Millisecond
					r.open()
					r.pass(c.after)
					if c.byHandle {
						due = timer.SlotOf(due, p[0]) + 1
					}
					r.cancel("x", due)
					r.pass(10 * time.Second)
					r.want("kept")
				})
			})
		}
	}
}

func TestDamagedCancellationCancelsNoOtherTimer(t *testing.T) {
	run(t, func(r *rig) {
		const log = "commitlog/00000000000000000000"
		r.open()
		r.put(&message.Message{Topic: "T", Body: []byte("keyless"), Properties: message.NewProperties("TIMER_DELAY_SEC", "5")})
		r.cancel("x", r.now()+5000)
		r.pass(time.Second)
		data, err := vfs.ReadFile(r.fs, "/s/"+log, 1<<20)
		r.must(err)
		r.flipBits(log, int64(bytes.Index(data, []byte(timer.PropCancels))), 1)
		r.pass(5 * time.Second)
		r.want("keyless")
		if n := r.losses.Load(); n != 1 {
			r.t.Errorf("damage was reported %d times, want once", n)
		}
	})
}

// The first timer in an empty wheel sets the read time by its store time, which only a
// property CRC covers.
func TestDamagedStoreTimeHoldsUpNothing(t *testing.T) {
	run(t, func(r *rig) {
		const storeTime = 56
		r.opts.NoPropertyCRC = true
		r.open()
		r.send("first", time.Second)
		r.pass(3 * time.Second)
		r.stop()
		r.opts.NoDelivery = true
		r.open()
		res, err := r.Put(r.t.Context(), delayed("damaged", 5*time.Second))
		r.must(err)
		r.send("a", 8*time.Second)
		r.stop()
		r.opts.NoDelivery = false
		r.flipBits("commitlog/00000000000000000000", int64(res.PhysicalOffset)+storeTime, 0x80)
		r.open()
		r.pass(10 * time.Second)
		r.want("first damaged a")
	})
}
