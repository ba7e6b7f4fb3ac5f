package backup

import (
	"slices"
	"testing"

	"github.com/gantrymq/gantry/store"
)

// afterUndoneRemoval returns an old master whose removal of T a failover has undone. The new master's
// log began after the messages of T, so they stay removed here, and only the ends of the queues are back.
func afterUndoneRemoval(t *testing.T) *source {
	s := newSource(t)
	s.put("T", 6)
	s.put("Other", 60)
	_, mastersFirst := s.Range()
	s.put("Other", 1)
	must(t, s.RemoveTopic(t.Context(), "T"))
	r := s.Replication()
	r.Follow()
	_, err := r.UndoRemovals(t.Context(), nil, mastersFirst)
	must(t, err)
	must(t, r.SetQueueEnds([]store.QueueEnd{{Topic: "T", Offset: 3}, {Topic: "T", QueueID: 1, Offset: 3}}, false))
	must(t, r.Lead(t.Context()))
	must(t, s.Sync(t.Context()))
	if !slices.Contains(s.contents(), "T/0 ends at 3") || r.Removals()["T"] != mastersFirst {
		t.Fatalf("the queues are %v, and the removals %v", s.Queues(), r.Removals())
	}
	s.writeTable("topics.json", `{"topicConfigTable":{"T":{"topicName":"T"}}}`)
	return s
}

func TestEndsOfQueuesOutlastAnUndoneRemoval(t *testing.T) {
	t.Parallel()
	s, b := afterUndoneRemoval(t), newTarget(t)
	s.take(b)
	b.wantPoint(1, s.contents())
}

func TestTopicThatIsDeletedTwiceAfterAnUndoneRemoval(t *testing.T) {
	t.Parallel()
	s, b := afterUndoneRemoval(t), newTarget(t)
	s.take(b)
	must(t, s.RemoveTopic(t.Context(), "T"))
	s.put("T", 1)
	by, want := s.clock.Load(), s.contents()
	must(t, s.RemoveTopic(t.Context(), "T"))
	s.put("Other", 1)
	s.writeTable("topics.json", `{"topicConfigTable":{}}`)
	s.take(b)

	disk, _, err := b.tryRestore(RestoreOptions{Time: by})
	must(t, err)
	wantLines(t, contentsOn(t, disk, 0), want)
}
