package repair

import (
	"slices"
	"testing"

	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// The log is that of a Java broker, which records no expiry and leaves the offset in a dead letter.
func TestRebuildOfALiteTopicThatBeganAgain(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	queue, o := message.LiteQueue("T", "a"), store.Options{FS: memfs.New(), CommitLogFileSize: 1 << 16, IndexSlots: 16, IndexEntries: 64}
	s, err := store.Open(t.Context(), "/s", &o) // without LightQueues it stores the properties as they are
	check(err)
	var positions []message.PhysicalOffset
	for _, r := range [][2]string{{"T", "0"}, {"T", "1"}, {"T", "2"}, {"T", "0"}, {"%DLQ%g", "0"}, {"T", "1"}} {
		props := message.NewProperties(message.PropInnerMultiDispatch, queue, message.PropInnerMultiQueueOffset, r[1])
		res, err := s.Put(t.Context(), &message.Message{Topic: r[0], Body: []byte("m"), Properties: props})
		check(err)
		positions = append(positions, res.PhysicalOffset)
	}
	check(s.Close())

	o.LightQueues = true
	_, err = Rebuild(t.Context(), RebuildOptions{Dir: "/s", Out: "/n", Store: o})
	check(err)
	o.LightQueues = false // so that opening corrects nothing
	s, err = store.Open(t.Context(), "/n", &o)
	check(err)
	defer s.Close()
	_, end, err := s.QueueRange(queue, 0)
	check(err)
	var got []message.PhysicalOffset
	for off := range end {
		at, err := s.PhysicalOffsetOf(queue, 0, off)
		check(err)
		got = append(got, at)
	}
	if want := []message.PhysicalOffset{positions[3], positions[5]}; !slices.Equal(got, want) {
		t.Errorf("the queue has the records at %v, want %v", got, want)
	}
}
