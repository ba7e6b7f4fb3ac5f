package instore

import (
	"fmt"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/storage/timer"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/message"
)

// putAsRocksDBEngine writes a log as Java's RocksDB engine does. Each timer is copied twice,
// and the original of c has expired. a is delivered, b is overdue, and x is cancelled.
func (r *rig) putAsRocksDBEngine() {
	begin := r.now()
	wrap := func(m *message.Message, after time.Duration) *message.Message {
		m.BornTimestamp = begin
		timer.Wrap(m, begin+after.Milliseconds(), 1000)
		return m
	}
	for _, label := range [][]string{nil, {"TIMER_ROLL_LABEL", "R"}, {"TIMER_ROLL_LABEL", "R"}} {
		r.put(wrap(msg("a", label...), 3*time.Hour))
		r.put(wrap(msg("b", label...), 3*time.Hour))
		if label != nil {
			r.put(wrap(msg("c", label...), 9*time.Hour))
		}
		r.put(wrap(msg("d", label...), 3*day))
		r.put(wrap(msg("x", label...), 9*time.Hour))
		r.jump(time.Hour)
	}
	r.put(wrap(timer.Cancellation("T", "x", 0), 9*time.Hour))
	m := wrap(msg("a"), 3*time.Hour)
	m.Topic, m.Properties = "T", m.Properties.Delete(message.PropRealTopic).Delete(message.PropRealQueueID)
	r.put(m)
}

func TestRecordsOfTheRocksDBEngine(t *testing.T) {
	run(t, func(r *rig) {
		r.opts.NoDelay = true
		r.open()
		// One follower gets the records after its wheel was built, and one all at once.
		early, late := r.follower(), r.follower()
		early.open()
		first := timer.Cancellation("T", "none", 0)
		timer.Wrap(first, r.now()+day.Milliseconds(), 1000)
		r.put(first)
		early.copyFrom(r)
		r.putAsRocksDBEngine()
		late.open()
		for _, f := range []*rig{early, late} {
			f.copyFrom(r)
			f.lead()
		}
		r.stop()
		r.opts.NoDelay = false
		r.open()
		for _, want := range []string{"a b", "a b c", "a b c", "a b c d"} {
			r.pass(3 * time.Second)
			for _, each := range []*rig{r, early, late} {
				each.want(want)
			}
			r.stop()
			r.must(r.fs.Remove("/s/" + statefile.TimerCheckpoint.Rel()))
			r.open()
			r.jump(day)
		}
	})
}

// The copies are the last records of a master that dies. Its slave takes over when the timer is overdue.
func TestCopiesAtTheEndOfTheLog(t *testing.T) {
	for _, restart := range []bool{false, true} {
		run(t, func(r *rig) {
			r.opts.NoDelay = true
			r.open()
			slave := r.follower()
			slave.open()
			begin := r.now()
			for _, label := range [][]string{nil, {"TIMER_ROLL_LABEL", "R"}} {
				m := msg("a", label...)
				m.BornTimestamp = begin
				timer.Wrap(m, begin+(3*time.Hour).Milliseconds(), 1000)
				r.put(m)
				slave.copyFrom(r)
				r.pass(2 * time.Second)
			}
			if restart {
				slave.stop()
				slave.open()
			}
			r.jump(day)
			slave.lead()
			slave.pass(3 * time.Second)
			slave.want("a")
			if label := prop(&slave.messages("T", 0)[0], "TIMER_ROLL_LABEL"); label != "" {
				t.Errorf("the delivery has the label %q", label)
			}
		})
	}
}

// A client's property must not make its timer replace another.
func TestSentTimersAreNoCopies(t *testing.T) {
	run(t, func(r *rig) {
		r.open()
		begin := r.now()
		for range 2 {
			m := msg("a", "TIMER_ROLL_LABEL", "R", "TIMER_DELIVER_MS", fmt.Sprint(begin+60_000))
			m.BornTimestamp = begin
			r.put(m)
		}
		r.stop()
		r.must(r.fs.Remove("/s/" + statefile.TimerCheckpoint.Rel()))
		r.open()
		r.jump(time.Hour)
		r.want("a a")
	})
}
