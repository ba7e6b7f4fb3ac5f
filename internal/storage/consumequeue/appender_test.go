package consumequeue

import (
	"slices"
	"testing"

	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
)

// The units fill buffers and files, of fewer and of more queues than an Appender holds.
func TestAppenderKeepsQueuesApart(t *testing.T) {
	const each = 300
	var a Appender
	for _, count := range []int{3, len(a.tails) + 3} {
		table, _ := openTable(t, small(memfs.New()), all)
		var queues []*Queue
		for id := range int32(count) {
			queues = append(queues, queue(t, table, "T", id))
		}
		refused := 0
		for k := range int64(each) {
			for id, q := range queues {
				if off, u := message.QueueOffset(k), unit(k+int64(id)); !a.Append(q, off, u) {
					a.Publish()
					must(t, q.Put(off, u))
					refused++
				}
			}
		}
		a.Publish()
		if refused > count*each/10 {
			t.Errorf("%d of %d units were refused", refused, count*each)
		}
		table = reopen(t, table, all)
		for id := range int64(count) {
			if got := content(t, queue(t, table, "T", int32(id))); !slices.Equal(got, units(id, id+each)) {
				t.Errorf("queue %d of %d holds %v", id, count, got)
			}
		}
		table.Discard()
	}
}

func TestAppenderTakesOnlyTheNextUnit(t *testing.T) {
	table, _ := openTable(t, small(memfs.New()), all)
	defer table.Discard()
	q := queue(t, table, "T", 0)
	putRange(t, q, 0, 1)
	var a Appender
	q.mu.Lock()
	if a.Append(q, 1, unit(1)) {
		t.Error("a locked queue took a unit")
	}
	q.mu.Unlock()
	if !a.Append(q, 1, unit(1)) {
		t.Error("the next unit was refused")
	}
	if a.Append(q, 1, unit(2)) || a.Append(q, 3, unit(2)) || a.Append(q, 2, unit(1)) || a.Append(q, 2, Unit{Physical: unit(2).Physical}) {
		t.Error("a unit for another slot, of an earlier record or without a size was taken")
	}
	wantState(t, q, state{0, 1, unit(0).End()})
	a.Publish()
	wantState(t, q, state{0, 2, unit(1).End()})
}
