package instore

import (
	"context"
	"testing"
	"time"

	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// strandedAt lets the follower r find the timers that its leader lacks.
func (r *rig) strandedAt(leader *rig) store.StrandedTimers {
	r.t.Helper()
	leader.Replication().RestoreFrom(func(context.Context) []store.RecordSource {
		return []store.RecordSource{func(_ context.Context, at message.PhysicalOffset) []byte {
			record, _ := r.RecordAt(at)
			return record
		}}
	})
	r.Replication().NoteLeaderStart(leader.first())
	r.clean()
	r.clean()
	stranded := r.Replication().TakeStrandedTimers()
	if stranded == nil {
		r.t.Fatal("the follower has found no timer that its leader lacks")
	}
	return *stranded
}

func (r *rig) wantFreed(leader *rig) {
	r.t.Helper()
	r.copyFrom(leader)
	r.clean()
	r.clean()
	if r.first() < leader.first() {
		r.t.Fatalf("the follower keeps its log from %d, and the leader from %d", r.first(), leader.first())
	}
}

// lateLeader returns a store that has copied only the last file of r, and has taken over.
func (r *rig) lateLeader() *rig {
	late := r.follower()
	late.open()
	_, end := r.Range()
	at := end - end%message.PhysicalOffset(r.Replication().FileSize())
	ends, err := r.Replication().QueueEnds(r.t.Context(), at, at)
	r.must(err)
	r.must(late.Replication().SetQueueEnds(ends, true))
	r.must(late.Replication().Append(at, nil))
	late.copyFrom(r)
	r.Replication().Follow()
	late.lead()
	return late
}

func TestLeaderAdoptsTheTimersThatItLacks(t *testing.T) {
	run(t, func(r *rig) {
		r.opts.Reserved = time.Hour
		r.open()
		r.send("done", time.Second)
		r.send("overdue", time.Hour)
		r.send("a", day)
		twice := delayed("c", 3*day)
		r.put(twice)
		r.put(twice)
		r.cancel("x", r.send("x", day))
		r.cancel("passed", r.send("passed", time.Hour))
		due := r.send("y", day)
		r.pass(3 * time.Second)
		r.fill(4)
		r.cancel("y", due)
		r.must(r.WaitDispatched(r.t.Context()))
		late := r.lateLeader()
		r.jump(2 * time.Hour)

		stranded := r.strandedAt(late)
		for range 2 { // the response was lost, or another slave has the same timers
			r.must(late.Replication().AdoptTimers(t.Context(), stranded))
			late.pass(3 * time.Second)
		}
		late.want("overdue")
		late.wantPending("a c c")
		r.wantFreed(late)
		r.jump(3 * day)
		late.want("overdue a c c")
	})
}

func TestFollowerFreesACancelledTimerThatItsLeaderHasPassed(t *testing.T) {
	run(t, func(r *rig) {
		f := r.pair(func(*rig) {})
		r.cancel("x", r.send("x", day))
		r.fill(4)
		f.copyFrom(r)
		f.setClock(r.now())
		f.stop()
		f.opts.Now = f.now
		f.open()
		r.jump(day + time.Hour)
		r.clean()
		r.jump(-day + time.Hour)
		f.jump(2 * time.Hour)

		r.must(r.Replication().AdoptTimers(t.Context(), f.strandedAt(r)))
		r.pass(time.Second) // until the leader has synced what it has written
		f.wantFreed(r)
		r.jump(2 * day)
		r.want("")
	})
}

func TestLeaderAdoptsOnlyWhatItCanCheck(t *testing.T) {
	for name, spoil := range map[string]func(*store.StrandedTimers){
		"another history":     func(s *store.StrandedTimers) { s.Records[0].CRC++ },
		"no record":           func(s *store.StrandedTimers) { s.Records[0].At = -1 },
		"read before the log": func(s *store.StrandedTimers) { s.ReadTo = 0 },
		"read beyond the log": func(s *store.StrandedTimers) { s.ReadTo = 1 << 40 },
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(r *rig) {
				r.opts.Reserved = time.Hour
				r.open()
				r.send("a", day)
				r.fill(4)
				r.pass(time.Second)
				late := r.lateLeader()
				r.jump(2 * time.Hour)
				stranded := r.strandedAt(late)
				spoil(&stranded)
				if err := late.Replication().AdoptTimers(t.Context(), stranded); err == nil {
					t.Error("no error")
				}
				late.wantPending("")
			})
		})
	}
}
