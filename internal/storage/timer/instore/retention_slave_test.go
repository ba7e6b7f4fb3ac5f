package instore

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// pair opens r as a leader and returns its follower. Both keep their logs for an hour.
func (r *rig) pair(change func(follower *rig)) *rig {
	f := r.follower()
	r.opts.Reserved, f.opts.Reserved = time.Hour, time.Hour
	change(f)
	r.open()
	f.open()
	return f
}

// sendFar sends timers of all sorts, and lets their log file expire on r and its follower.
func (r *rig) sendFar(f *rig) {
	r.send("a", day)
	r.send("b", 3*day)
	twice := delayed("c", day+time.Hour)
	r.put(twice)
	r.put(twice)
	r.cancel("x", r.send("x", day))
	r.fill(4)
	f.copyFrom(r)
	r.jump(2 * time.Hour)
}

func (r *rig) first() message.PhysicalOffset {
	first, _ := r.Range()
	return first
}

func TestFollowerFreesTheFilesOfItsLeader(t *testing.T) {
	rollOn := func(r, f *rig) {
		r.pass(time.Minute)
		r.put(&message.Message{Topic: "Filler", Body: []byte("x")})
		f.copyFrom(r)
	}
	for name, c := range map[string]struct {
		afterCopy func(r, f *rig)
		rollSlots int // of the follower
	}{
		"the log is idle":      {afterCopy: func(_, _ *rig) {}},
		"the log rolls on":     {afterCopy: rollOn},
		"another roll window":  {afterCopy: rollOn, rollSlots: 1800},
		"it restarts":          {afterCopy: func(_, f *rig) { f.stop(); f.open() }},
		"it loses power":       {afterCopy: func(_, f *rig) { f.crash(memfs.LoseUnsynced); f.open() }},
		"it loses power later": {afterCopy: func(r, f *rig) { rollOn(r, f); f.crash(memfs.LoseUnsynced); f.open() }},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(r *rig) {
				f := r.pair(func(f *rig) { f.opts.TimerRollSlots = c.rollSlots })
				r.sendFar(f)
				for round := range 3 { // the copies are copied again
					if n := f.clean() + f.clean(); f.first() != r.first() {
						r.t.Fatalf("the follower removed %d files before it had the copies", n)
					}
					before := r.first()
					r.clean()
					r.clean()
					f.copyFrom(r)
					f.rebuilds.Store(0)
					c.afterCopy(r, f)
					f.copyFrom(r)
					f.clean()
					f.clean()
					if r.first() == before || f.first() != r.first() {
						r.t.Fatalf("round %d: the logs began at %d, and now begin at %d and %d", round, before, r.first(), f.first())
					}
					if c.rollSlots == 0 {
						f.wantRebuilds(0)
					}
					r.fill(3)
					f.copyFrom(r)
					r.jump(2 * time.Hour)
				}
				f.crash(memfs.KeepAll)
				f.open()
				f.lead()
				f.wantPending("a b c c")
				r.jump(3 * day)
				f.want("a c c b")
				if n := f.losses.Load(); n > 0 {
					r.t.Errorf("%d losses were reported", n)
				}
				f.stop()
			})
		})
	}
}

func TestFollowerKeepsTheTimersWhoseCopiesItLacks(t *testing.T) {
	run(t, func(r *rig) {
		f := r.pair(func(*rig) {})
		r.send("a", day)
		r.fill(3)
		r.send("b", day+time.Second)
		r.fill(3)
		f.copyFrom(r)
		r.jump(2 * time.Hour)
		r.clean()
		at, firstCopy, err := r.Replication().RecordAt(f.Replication().Received())
		r.must(err)
		r.must(f.Replication().Append(at, firstCopy))
		f.pass(3 * time.Second)
		if n := f.clean() + f.clean(); n != 2 {
			r.t.Errorf("%d files were removed, want those before the second timer", n)
		}
		f.lead()
		r.jump(day)
		f.want("a b")
	})
}

func TestFollowerWaitsUntilTheCopiesAreReplicated(t *testing.T) {
	// A leader with a shorter roll window rolls the second timer before the first. The follower
	// cannot match that record, and has to rebuild before it frees a file.
	for name, rollSlots := range map[string]int{"matched": 0, "rebuilt": 3600} {
		for _, outcome := range []string{"replicated", "cut"} {
			t.Run(name+" and "+outcome, func(t *testing.T) {
				run(t, func(r *rig) {
					var safe atomic.Bool
					r.opts.TimerRollSlots = rollSlots
					f := r.pair(func(f *rig) { f.opts.IsReplicated = func(message.PhysicalOffset) bool { return safe.Load() } })
					r.send("b", day)
					r.send("a", 70*time.Minute)
					r.fill(4)
					_, common := r.Range()
					f.copyFrom(r)
					f.rebuilds.Store(0)
					for _, d := range []time.Duration{31 * time.Minute, time.Minute, time.Hour, time.Minute} {
						r.jump(d)
						r.put(&message.Message{Topic: "Filler", Body: []byte("x")})
						r.clean()
						f.copyFrom(r)
					}
					if n := f.clean() + f.clean(); n > 0 {
						r.t.Fatalf("%d files were removed while a fail-over could cut the copies", n)
					}
					f.wantRebuilds(int32(min(rollSlots, 1)))
					if outcome == "cut" {
						_, err := f.Replication().Cut(r.t.Context(), common)
						r.must(err)
					}
					safe.Store(true)
					if n := f.clean() + f.clean(); n > 0 != (outcome == "replicated") {
						r.t.Fatalf("%d files were removed", n)
					}
					f.lead()
					r.jump(day)
					f.want("a b")
				})
			})
		}
	}
}

// The delivery is the last record, so the follower's read time stays in the timer's slot.
func TestIdleFollowerFreesTheFileOfADeliveredTimer(t *testing.T) {
	run(t, func(r *rig) {
		f := r.pair(func(*rig) {})
		r.send("a", time.Minute)
		r.fill(3)
		r.jump(2 * time.Hour)
		f.copyFrom(r)
		if n, want := f.clean()+f.clean(), r.clean(); n != want || n == 0 {
			r.t.Errorf("the follower removed %d files, and its leader %d", n, want)
		}
		f.lead()
		f.want("a")
	})
}

func TestLeaderCopiesNothingOutsideItsOldFiles(t *testing.T) {
	run(t, func(r *rig) {
		r.open()
		r.send("a", day)
		r.fill(2)
		_, confirmed := r.Range()
		r.Replication().Confirm(confirmed)
		r.fill(1)
		r.send("b", day)
		r.fill(2)
		_, end := r.Range()
		for _, wanted := range [][2]message.PhysicalOffset{{0, 1 << 40}, {0, end}, {0, end >> 14 << 14}, {1 << 14, 0}, {-1 << 62, 1}} {
			r.Replication().CopyTimers(wanted[0], wanted[1])
			r.pass(2 * time.Second)
			if _, now := r.Range(); now != end {
				r.t.Fatalf("timers were copied for the range %v", wanted)
			}
		}
		r.Replication().Confirm(1 << 62)
		r.jump(day)
		r.want("a b")
	})
}

func TestSuccessorFreesTheFileOfATimerThatAWrongClockHasDelivered(t *testing.T) {
	run(t, func(r *rig) {
		var behind atomic.Int64 // the follower's clock, in ms; it is the true one
		f := r.pair(func(f *rig) {
			now := f.opts.Now
			f.opts.Now = func() int64 { return now() - behind.Load() }
		})
		r.send("a", day)
		r.send("b", 3*day)
		r.fill(4)
		f.copyFrom(r)
		behind.Store((2*day - 2*time.Hour).Milliseconds())
		r.jump(2 * day)
		f.copyFrom(r)
		f.lead()
		if f.clean()+f.clean()+f.clean() == 0 {
			r.t.Error("the log is kept for a timer that is delivered")
		}
		f.crash(memfs.KeepAll)
		f.opts.Follower = false
		f.open()
		r.jump(4 * day)
		f.want("a b")
		f.stop()
	})
}

// Another roll window makes the follower rebuild, and no record follows.
func TestIdleFollowerFreesTheFileOfACancelledTimerAfterARebuild(t *testing.T) {
	run(t, func(r *rig) {
		r.opts.TimerRollSlots = 3600
		f := r.pair(func(*rig) {})
		r.cancel("x", r.send("x", time.Minute))
		r.send("b", day)
		r.send("a", 70*time.Minute)
		r.fill(4)
		f.copyFrom(r)
		for _, d := range []time.Duration{31 * time.Minute, time.Minute, time.Hour, time.Minute} {
			r.jump(d)
			r.put(&message.Message{Topic: "Filler", Body: []byte("x")})
			r.clean()
			f.copyFrom(r)
		}
		f.rebuilds.Store(0)
		f.clean()
		f.clean()
		f.wantRebuilds(1)
		if r.first() == 0 || f.first() != r.first() {
			r.t.Errorf("the logs begin at %d and %d", r.first(), f.first())
		}
		f.lead()
		r.jump(day)
		f.want("a b")
	})
}

// The leader has passed the timer and its cancellation, and has no other timer.
func TestFollowerFreesTheFileOfACancelledTimerAfterItsLeadersClockIsCorrected(t *testing.T) {
	run(t, func(r *rig) {
		var behind atomic.Int64 // the follower's clock, in ms; it is the true one
		f := r.pair(func(f *rig) {
			now := f.opts.Now
			f.opts.Now = func() int64 { return now() - behind.Load() }
		})
		r.cancel("x", r.send("x", day))
		r.fill(4)
		f.copyFrom(r)
		behind.Store((2 * day).Milliseconds())
		r.jump(2 * day)
		r.jump(-2 * day)
		behind.Store(0)
		r.jump(2 * time.Hour)
		for range 3 {
			r.put(&message.Message{Topic: "Filler", Body: []byte("x")})
			r.clean()
			f.copyFrom(r)
			f.clean()
		}
		if r.first() == 0 || f.first() != r.first() {
			t.Errorf("the logs begin at %d and %d", r.first(), f.first())
		}
		f.lead()
		r.jump(2 * day)
		f.want("")
	})
}

// Both clocks were ahead, and only the follower has deleted the file of the cancelled timer meanwhile.
func TestSuccessorWithAPartOfTheCopiesDeliversNoCancelledTimer(t *testing.T) {
	run(t, func(r *rig) {
		f := r.pair(func(*rig) {})
		r.cancel("x", r.send("x", day))
		r.fill(4)
		r.jump(2 * day)
		r.put(&message.Message{Topic: "Filler", Body: []byte("x")})
		f.copyFrom(r)
		if f.clean() == 0 {
			t.Fatal("the follower keeps its log")
		}
		r.jump(2*time.Hour - 2*day)
		r.clean()
		at, firstCopy, err := r.Replication().RecordAt(f.Replication().Received())
		r.must(err)
		r.must(f.Replication().Append(at, firstCopy))
		f.pass(3 * time.Second)
		f.lead()
		r.jump(3 * day)
		f.want("")
	})
}

// Each stop of the follower cuts a slot short, so it has passed x and its cancellation when its
// leader frees the file of x.
func TestSuccessorThatHasCutSlotsShortDeliversNoCancelledTimer(t *testing.T) {
	run(t, func(r *rig) {
		f := r.pair(func(*rig) {})
		second := r.now()/1000*1000 + (2 * time.Hour).Milliseconds()
		sendFor := func(key string, ms int64) int64 {
			return r.send(key, time.Duration(second+ms-r.now())*time.Millisecond)
		}
		due := sendFor("x", 1900)
		r.fill(4)
		r.setClock(second - 5000)
		r.cancel("x", due)
		sendFor("a", 100)
		sendFor("b", 400)
		for _, d := range []time.Duration{5200 * time.Millisecond, 300 * time.Millisecond} {
			r.pass(d)
			f.appendFrom(r)
			f.pass(10 * time.Millisecond)
			f.stop()
			f.open()
		}
		_, err := r.Clean(t.Context(), store.CleanOptions{AnyHour: true})
		r.must(err)
		r.pass(100 * time.Millisecond)
		f.appendFrom(r)
		f.lead()
		f.pass(10 * time.Second)
		f.want("a b")
		if r.clean(); r.first() == 0 {
			r.t.Error("the leader keeps the file of x")
		}
		r.want("a b")
	})
}

// The leader delivers a timer whose file the follower has lost, unless the follower leads by then.
func TestFollowerReportsADeletedTimerOnlyIfItLeadsWhenThatIsDue(t *testing.T) {
	for wantLost, leads := range []bool{false, true} {
		run(t, func(r *rig) {
			f, lost := r.follower(), new(atomic.Int64)
			f.opts.Events.DelayedLost = func(n int64) { lost.Add(n) }
			r.open()
			f.open()
			r.send("a", time.Hour)
			r.fill(3)
			f.copyFrom(r)
			f.stop()
			r.must(f.fs.Remove("/s/commitlog/00000000000000000000"))
			f.open()
			if leads {
				f.lead()
			}
			r.jump(2 * time.Hour)
			if !leads {
				r.fill(1)
				f.copyFrom(r)
			}
			if lost.Load() != int64(wantLost) {
				t.Errorf("leads %t: %d timers are reported as lost", leads, lost.Load())
			}
		})
	}
}
