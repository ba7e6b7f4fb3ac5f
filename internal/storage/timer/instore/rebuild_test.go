package instore

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/storage/timer"
	"github.com/gantrymq/gantry/internal/testkit/golden"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/message"
)

// The files in testdata list what the Java client sent, less what it recalled
// and what the Java broker had delivered when it stopped.
func TestTakeOverFromJava(t *testing.T) {
	for name, g := range map[string]struct {
		stopped int64
		count   int
	}{"5.4.0-timer-clean": {1798116902651, 137}, "5.4.0-timer-killed": {1798118337147, 196}} {
		want, err := os.ReadFile("testdata/" + name + ".txt")
		left := memfs.NewCrashable(1)
		if err == nil {
			err = golden.UnpackTo(left, "/s", "waiting/"+name)
		}
		if err != nil {
			t.Fatal(err)
		}
		for _, down := range []time.Duration{0, 3 * day, 8 * day, 1000 * day} {
			t.Run(fmt.Sprint(name, "/", down), func(t *testing.T) {
				run(t, func(r *rig) {
					r.fs = left.CrashClone(memfs.KeepAll)
					r.opts.CommitLogFileSize, r.opts.ConsumeQueueFileSize, r.opts.TimerLogFileSize = 0, 0, 0
					r.setClock(g.stopped + down.Milliseconds())
					r.open()
					end := r.Recovery().EndOffset
					r.pass(25500 * time.Millisecond)
					r.crash(memfs.KeepAll)
					r.open()
					for range 4 {
						r.jump(day)
					}
					var got []string
					for i := range int32(16) {
						for _, m := range r.messages("Timer"+"AB"[i%2:i%2+1], i/2) {
							if slot := prop(&m, "TIMER_OUT_MS"); m.PhysicalOffset >= end && fmt.Sprint(m.StoreTimestamp) > slot {
								got = append(got, fmt.Sprintf("%s %s/%d %s\n", m.UniqKey(), m.Topic, m.QueueID, slot))
							}
						}
					}
					if slices.Sort(got); len(got) != g.count || strings.Join(got, "") != string(want) {
						r.t.Errorf("%d deliveries, want the %d of testdata; got\n%s", len(got), g.count, got)
					}
					if size := r.Options().TimerLogFileSize; size != 4096 {
						r.t.Errorf("files of the timer log have %d bytes, Java's had 4096", size)
					}
					r.stop()
				})
			})
		}
	}
}

func TestFilesAreDerivedFromTheLog(t *testing.T) {
	const log = "timerlog/00000000000000000000"
	remove := func(name string) func(*rig) { return func(r *rig) { r.must(r.fs.Remove("/s/" + name)) } }
	for name, tc := range map[string]struct {
		damage   func(*rig)
		rebuilds int32
	}{
		"intact":           {func(*rig) {}, 0},
		"no wheel":         {remove(timer.WheelFile), 0},
		"garbage in wheel": {func(r *rig) { r.flip(timer.WheelFile, 7) }, 0},
		"no timer log":     {remove(log), 1},
		"no checkpoint":    {remove(statefile.TimerCheckpoint.Rel()), 1},
		"read time":        {func(r *rig) { r.flip(statefile.TimerCheckpoint.Rel(), 4) }, 1},
		"unit's time":      {func(r *rig) { r.flip(log, 19) }, 1},
		"unit's record":    {func(r *rig) { r.flip(log, 35) }, 1},
		"other precision":  {func(r *rig) { r.opts.TimerPrecision = 200 * time.Millisecond }, 1},
		"other file size":  {func(r *rig) { r.opts.TimerLogFileSize = 100 }, 1},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(r *rig) {
				r.open()
				r.send("b", time.Minute)
				r.send("b", time.Minute)
				r.send("a", time.Second)
				r.send("c", 3*day)
				r.cancel("x", r.send("x", time.Minute))
				r.pass(3 * time.Second)
				r.stop()
				tc.damage(r)
				r.open()
				r.wantPending("b b c")
				r.wantRebuilds(tc.rebuilds)
				r.jump(3 * day)
				r.want("a b b c")
				r.stop()
			})
		})
	}
}

func TestTimerLogDamagedWhileRunning(t *testing.T) {
	run(t, func(r *rig) {
		r.open()
		r.send("a", time.Minute)
		r.pass(3 * time.Second)
		r.flip("timerlog/00000000000000000000", 35)
		r.jump(time.Minute)
		r.want("a")
	})
}

func TestRebuildAfterACancellationHasExpired(t *testing.T) {
	run(t, func(r *rig) {
		r.open()
		due := r.send("x", 3*day)
		r.jump(day + time.Hour)
		r.cancel("x", due)
		r.fill(2)
		r.jump(day) // x is rolled
		r.send("a", day)
		r.jump(2*day + time.Hour)
		if r.clean() == 0 {
			r.t.Fatal("nothing has expired")
		}
		r.stop()
		r.must(r.fs.Remove("/s/" + statefile.TimerCheckpoint.Rel()))
		r.open()
		r.pass(time.Second)
		r.want("a")
	})
}

// No later delivery shows here that the rolled copy was skipped.
func TestRebuildAfterTheLastTimerWasCancelled(t *testing.T) {
	run(t, func(r *rig) {
		r.open()
		due := r.send("x", 3*day)
		r.jump(day + time.Hour)
		r.cancel("x", due)
		r.fill(2)
		r.jump(day) // x is rolled
		r.jump(2*day + time.Hour)
		if r.clean() == 0 {
			r.t.Fatal("nothing has expired")
		}
		end := r.Timers().End
		r.stop()
		r.must(r.fs.Remove("/s/" + statefile.TimerCheckpoint.Rel()))
		r.open()
		r.pass(time.Second)
		r.want("")
		if got := r.Timers().End; got != end {
			r.t.Errorf("the rebuild added %d records to the timer topic", got-end)
		}
		r.stop()
	})
}

// A stop moves the rest of a slot to the next one.
func TestRebuildAfterAStopWithinTheSlotOfACancelledTimer(t *testing.T) {
	run(t, func(r *rig) {
		r.open()
		second := r.now()/1000*1000 + (3*day - time.Minute).Milliseconds()
		sendFor := func(key string, ms int64) int64 {
			return r.send(key, time.Duration(second+ms-r.now())*time.Millisecond)
		}
		due := sendFor("x", 900)
		r.jump(day + time.Hour)
		r.cancel("x", due)
		r.fill(2)
		r.jump(day) // x is rolled
		sendFor("a", 100)
		r.setClock(second - 5000)
		r.pass(5500 * time.Millisecond)
		r.want("a")
		r.stop()
		r.open()
		r.jump(day + 2*time.Hour)
		if r.clean() == 0 {
			r.t.Fatal("nothing has expired")
		}
		r.stop()
		r.must(r.fs.Remove("/s/" + statefile.TimerCheckpoint.Rel()))
		r.open()
		r.pass(time.Second)
		r.want("a")
	})
}

// A message that another broker's timer delivered may keep its properties when it is sent here.
func TestRebuildKeepsARolledTimerBehindAForeignDelivery(t *testing.T) {
	run(t, func(r *rig) {
		r.opts.Reserved = time.Hour
		r.open()
		due := r.send("x", 3*day)
		r.fill(2)
		r.jump(2*day + time.Hour) // x is rolled
		slot := fmt.Sprint(due + time.Hour.Milliseconds())
		foreign := msg("foreign", "TIMER_OUT_MS", slot, "TIMER_DEQUEUE_MS", slot)
		foreign.Topic = "Imported"
		r.put(foreign)
		if r.clean() == 0 {
			r.t.Fatal("nothing has expired")
		}
		r.stop()
		r.must(r.fs.Remove("/s/" + statefile.TimerCheckpoint.Rel()))
		r.setClock(due + 2*time.Hour.Milliseconds())
		r.open()
		r.pass(time.Second)
		r.want("x")
	})
}

func TestRebuildGoesPastAUnitThatPointsBehindTheLog(t *testing.T) {
	run(t, func(r *rig) {
		r.open()
		const n = 500 // opening checks only the last files of the queue
		for i := range n {
			r.send(fmt.Sprint(i), time.Second)
		}
		r.pass(3 * time.Second)
		r.stop()
		r.flip("consumequeue/"+message.TimerTopic+"/0/00000000000000000000", 20+3) // the position in the second unit
		r.must(r.fs.Remove("/s/" + statefile.TimerCheckpoint.Rel()))
		r.open()
		r.pass(time.Second)
		if got := len(r.delivered()); got != n {
			r.t.Errorf("%d deliveries of %d timers", got, n)
		}
	})
}

// A Go program need not give its messages a unique key or a born time.
func TestRebuildTellsTimersWithOneBodyApart(t *testing.T) {
	for _, name := range []string{"KEYS", "TAGS"} {
		t.Run(name, func(t *testing.T) {
			run(t, func(r *rig) {
				send := func(value string) {
					props := message.NewProperties(name, value, "TIMER_DELIVER_MS", fmt.Sprint(start+3*day.Milliseconds()))
					r.put(&message.Message{Topic: "T", Body: []byte("close"), Properties: props})
				}
				r.open()
				send("a")
				r.jump(day - time.Hour)
				send("b")
				r.jump(day + time.Minute) // b is rolled, a not yet
				r.stop()
				r.must(r.fs.Remove("/s/" + statefile.TimerCheckpoint.Rel()))
				r.open()
				r.jump(2 * day)
				var got []string
				for _, m := range r.messages("T", 0) {
					got = append(got, prop(&m, name))
				}
				if slices.Sort(got); !slices.Equal(got, []string{"a", "b"}) {
					r.t.Errorf("delivered %q", got)
				}
			})
		})
	}
}

// A producer repeats its send after the recall, with the same key and time.
func TestRebuildAfterTheRecallOfARepeatedTimerHasExpired(t *testing.T) {
	run(t, func(r *rig) {
		r.opts.Reserved = time.Hour
		r.open()
		due := r.now() + time.Minute.Milliseconds()
		x := msg("x", "TIMER_DELIVER_MS", fmt.Sprint(due))
		r.put(x)
		r.cancel("x", due)
		r.fill(2)
		r.put(x)
		r.jump(2 * time.Hour)
		if r.clean() == 0 {
			r.t.Fatal("nothing has expired")
		}
		r.stop()
		r.must(r.fs.Remove("/s/" + statefile.TimerCheckpoint.Rel()))
		r.open()
		r.pass(time.Second)
		r.want("")
	})
}
