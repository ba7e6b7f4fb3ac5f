package doctor

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
)

// commitAt commits an offset of group G in a queue of T, as a program does that is no member.
func (r *rig) commitAt(queueID int32, offset int64) {
	r.check(r.Commit(r.Context(), "G", admin.QueueRef{Topic: "T", QueueID: queueID, Addr: r.a.Addr()}, offset))
}

var unreadPlants = []plant{
	{UnreadQueues, "a program that does not look for new queues", nil, func(r *rig) func() {
		r.startAtZero("G", 2)
		r.send(5, "a", 0, 1)
		r.commitAt(0, 5)
		return func() {
			r.send(1, "a", 0)
			r.commitAt(0, 6)
		}
	}, []string{"does not read 1 of its 2 queues", "Nobody reads broker-a/1. Waiting messages: 5, the oldest for "}},
}

func TestQueuesAreUnreadOnlyIfTheirGroupHasPassedThem(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		do    func(r *rig) (between func())
		found bool
	}{
		"a quiet topic whose reader has had a later message": {func(r *rig) func() {
			r.send(5, "a", 1)
			time.Sleep(2 * time.Minute)
			r.send(1, "a", 0)
			r.commitAt(0, 1)
			return nil
		}, true},
		"a job that has stopped": {func(r *rig) func() {
			r.send(5, "a", 0, 1)
			r.commitAt(0, 5)
			return nil
		}, false},
		"a job that reads one queue after the other": {func(r *rig) func() {
			r.send(5, "a", 0, 1)
			return func() { r.commitAt(0, 2) }
		}, false},
		"a queue that has just got its first messages": {func(r *rig) func() {
			r.older.Store(int64(90*time.Second - past))
			r.send(5, "a", 0, 1)
			r.commitAt(0, 5)
			return func() {
				r.send(1, "a", 0)
				r.commitAt(0, 6)
			}
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				r := newRig(t)
				r.ahead = 0
				r.startAtZero("G", 2)
				report := r.examine(c.do(r))
				if found := len(only(report.Findings, func(f Finding) bool { return f.Cause == UnreadQueues })) > 0; found != c.found {
					t.Errorf("findings: %+v", report.Findings)
				}
			})
		})
	}
}
