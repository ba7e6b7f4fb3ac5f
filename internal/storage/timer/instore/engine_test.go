package instore

import (
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/storage/timer"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// follower returns a store that follows r, with r's clock.
func (r *rig) follower() *rig {
	f := newRig(r.t)
	f.opts.Follower, f.opts.Now = true, r.now
	return f
}

// copyFrom is appendFrom with time for r's timers to follow.
func (r *rig) copyFrom(leader *rig) {
	r.appendFrom(leader)
	r.pass(3 * time.Second)
}

// appendFrom appends what the leader's log has and r's lacks.
func (r *rig) appendFrom(leader *rig) {
	for at := r.Replication().Received(); at < leader.Replication().Readable(); at = r.Replication().Received() {
		data, err := leader.Replication().Read(at, make([]byte, 0, 4096))
		r.must(err)
		r.must(r.Replication().Append(at, data))
	}
}

func (r *rig) lead() {
	r.must(r.Replication().Lead(r.t.Context()))
	r.pass(time.Second)
}

func TestPromotedFollowerDeliversTheRest(t *testing.T) {
	for name, rollSlots := range map[string]int{"same roll window": 0, "shorter": 3600, "longer": 600000} {
		t.Run(name, func(t *testing.T) {
			run(t, func(r *rig) {
				f := r.follower()
				f.opts.TimerRollSlots = rollSlots
				r.open()
				f.open()
				r.send("a", time.Hour)
				r.send("b", 2*day+time.Hour)
				r.send("c", 2*day+5*time.Hour)
				r.send("d", 3*day)
				r.cancel("x", r.send("x", 3*day))
				for _, d := range []time.Duration{0, day, day, 2 * time.Hour} {
					r.jump(d)
					f.copyFrom(r)
				}
				f.crash(memfs.KeepAll)
				f.open()
				r.jump(4 * time.Hour) // the delivery of c does not reach the follower
				f.want("a b")
				f.lead()
				f.want("a b c")
				r.jump(day)
				f.want("a b c d")
				if rollSlots == 0 {
					f.wantRebuilds(0)
				}
				f.stop()
			})
		})
	}
}

func TestFollowerLetsDeliveredTimersExpire(t *testing.T) {
	run(t, func(r *rig) {
		f := r.follower()
		r.open()
		f.open()
		r.send("a", time.Minute)
		for range 3 {
			r.fill(2)
			f.copyFrom(r)
			r.jump(2 * day)
		}
		if f.clean() == 0 {
			r.t.Error("the follower keeps its whole log")
		}
	})
}

func TestCutTakesBackDeliveriesAndTimers(t *testing.T) {
	run(t, func(r *rig) {
		r.open()
		r.send("a", time.Second)
		r.send("b", time.Minute)
		r.pass(3 * time.Second)
		_, common := r.Range()
		r.send("cut", time.Hour)
		r.jump(time.Minute)
		r.Replication().Follow()
		_, err := r.Replication().Cut(r.t.Context(), common)
		r.must(err)
		r.jump(time.Hour)
		r.want("a")
		r.lead()
		r.send("c", time.Second)
		r.pass(time.Second)
		r.want("a b c")
		r.stop()
	})
}

func TestStoresThatDoNotDeliver(t *testing.T) {
	run(t, func(r *rig) {
		noFiles := func() {
			r.stop()
			for _, name := range []string{timer.WheelFile, timer.LogDir, statefile.TimerCheckpoint.Rel()} {
				if _, err := r.fs.Stat("/s/" + name); err == nil {
					r.t.Fatalf("%s exists", name)
				}
			}
		}
		r.open()
		r.fill(1)
		r.pass(3 * time.Second)
		noFiles()
		r.opts.NoDelivery = true
		r.open()
		r.send("a", time.Second)
		noFiles()
		r.opts.Timers, r.opts.NoDelivery = false, false
		r.open()
		r.jump(time.Hour)
		r.wantPending("a")
		r.want("")
		noFiles()
		r.opts.Timers = true
		r.open()
		r.want("a")
	})
}

// replicas 2
func TestFollowerOfALeaderThatBeginsTheTimerTopicAgain(t *testing.T) {
	run(t, func(r *rig) {
		r.opts.Follower = true
		r.open()
		r.lead()
		r.send("a", time.Second)
		r.send("b", time.Second)
		r.pass(3 * time.Second)
		r.fill(3)
		r.jump(4 * day)
		r.clean()
		leader := r.follower() // it gets the log and no ends, as a Java broker does
		leader.open()
		first, _ := r.Range()
		r.must(leader.Replication().Append(first, nil))
		leader.copyFrom(r)
		if queues := leader.TopicQueues(message.TimerTopic); len(queues) > 0 {
			r.t.Fatalf("the timers have not expired: %v", queues)
		}
		r.Replication().Follow()
		leader.lead()
		for _, body := range []string{"c", "d", "e"} {
			leader.send(body, time.Hour)
		}
		r.copyFrom(leader)
		r.lead()
		r.wantPending("c d e")
	})
}

// A Java master tells only where the timer topic ends now, not where it ended before the records
// that are still to come.
func TestFollowerSkipsNoTimerBeforeAnEndThatWasTooHigh(t *testing.T) {
	run(t, func(r *rig) {
		r.open()
		r.send("a", time.Second)
		r.pass(3 * time.Second)
		r.fill(3)
		r.jump(4 * day)
		r.clean()
		r.send("b", time.Hour)
		f := r.follower()
		f.open()
		f.must(f.Replication().SetQueueEnds([]store.QueueEnd{{Topic: message.TimerTopic, Offset: 2}}, true))
		f.wantPending("")
		first, _ := r.Range()
		f.must(f.Replication().Append(first, nil))
		f.copyFrom(r)
		f.lead()
		f.wantPending("b")
	})
}
