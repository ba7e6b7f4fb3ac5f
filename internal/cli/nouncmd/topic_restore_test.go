package nouncmd

import (
	"regexp"
	"strings"
	"testing"
	"time"
)

func TestTopicRestoreOnSeveralBrokers(t *testing.T) {
	withRig(t, func(r *rig) {
		r.refuses("topic restore T", "nothing to bring back")
		r.refuses("topic restore Missing", "no deleted topic Missing")
		r.refuses("topic restore TBW102", "the broker's own")
		r.Put(r.A, 0, "a")
		r.Put(r.A, 0, "b")
		r.Put(r.B, 0, "c")
		r.SetOffset("G", r.A, 0, 1)
		r.prints("topic delete T --force", "deleted")
		r.noted("gantry topic restore T")
		r.Put(r.A, 0, "new")

		r.prints("topic restore T --dry-run", `^broker-a: 2 messages of T would be restored\n the deletion of .* would be taken back\nbroker-b: 1 message of T would`)
		r.refuses("topic describe T", "does not exist")
		mend := r.Cut(r.B.Addr())
		r.refuses("topic restore T", "no broker has changed anything")
		mend()
		r.refuses("topic describe T", "does not exist")
		r.prints("topic restore T", `^broker-a: 2 messages of T restored\n(?s:.*)broker-b: 1 message of T restored\n`)
		r.prints("topic purge T --dry-run", `broker-a: .* purged: 3\nbroker-b: .* purged: 1\n`)
	})
}

func TestTopicRestorePrintsASeekThatWorks(t *testing.T) {
	withRig(t, func(r *rig) {
		r.Put(r.A, 0, "read")
		time.Sleep(time.Second)
		r.Put(r.A, 0, "unread")
		r.SetOffset("G", r.A, 0, 1)
		r.prints("topic purge T --force", "purged: 2")
		r.noted("gantry topic restore T")
		r.SetOffset("G", r.A, 0, 2)
		out := r.prints("topic restore T", `group G has gone past 1 message`)
		r.noted("broker-b: there is nothing to bring back")
		r.prints(strings.TrimPrefix(regexp.MustCompile(`gantry group seek .*`).FindString(out), "gantry "), "")
		r.refuses("topic purge T", "would delete 1 unread message")

		r.prints("topic purge T --force --erase", "purged: 2")
		if strings.Contains(r.notes.String(), "restore") {
			r.t.Errorf("after --erase: %s", r.notes.String())
		}
		r.refuses("topic restore T", "they were erased")
	})
}

func TestDeletionIsMadeFinalAfterwards(t *testing.T) {
	withRig(t, func(r *rig) {
		r.Put(r.A, 0, "secret")
		r.prints("topic delete T --force", "deleted")
		r.refuses("topic delete Missing --erase --force", "does not exist")
		r.refuses("topic delete T --erase", "add --force")
		r.prints("topic delete T --erase --force --dry-run", "would be erased")
		r.prints("topic restore T --dry-run", "1 message of T would be restored")
		r.prints("topic delete T --erase --force", "deleted topic T erased")
		r.refuses("topic restore T --force", "that was not erased")
	})
}
