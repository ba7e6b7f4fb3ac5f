package consumequeue

import (
	"errors"
	"slices"
	"testing"

	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
)

func slotUnits(from, to int64) (list []BatchUnit) {
	for k := from; k < to; k++ {
		u := unit(k)
		list = append(list, BatchUnit{Physical: u.Physical, Size: u.Size, Tags: u.Tags, Base: message.QueueOffset(k), Count: 1})
	}
	return list
}

func TestPrependGivesTheFilesOfAQueueThatHadAllUnits(t *testing.T) {
	for _, c := range []struct{ first, began, end int64 }{{0, 37, 37}, {3, 37, 45}, {10, 40, 40}, {36, 37, 90}, {0, 40, 41}} {
		table, _ := openTable(t, small(memfs.New()), all)
		q := queue(t, table, "T", 0)
		must(t, q.StartAt(message.QueueOffset(c.began)))
		putRange(t, q, c.began, c.end)
		must(t, q.Prepend(slotUnits(c.began-1, c.began)))
		must(t, q.Prepend(slotUnits((c.first+c.began)/2, c.began)))
		must(t, q.Prepend(slotUnits(c.first, c.began)))
		putRange(t, q, c.end, c.end+1)
		for range 2 {
			wantState(t, q, state{message.QueueOffset(c.first), message.QueueOffset(c.end + 1), unit(c.end).End()})
			if got := content(t, q); !slices.Equal(got, units(c.first, c.end+1)) {
				t.Errorf("%+v: the queue has %v", c, got)
			}
			table = reopen(t, table, all)
			q = queue(t, table, "T", 0)
		}
	}
}

func TestPrependFillsGapsAndRefusesDisorder(t *testing.T) {
	table, _ := openTable(t, small(memfs.New()), all)
	q := queue(t, table, "T", 0)
	putRange(t, q, 9, 10)
	if err := q.Prepend(slices.Concat(slotUnits(5, 7), slotUnits(6, 8))); err == nil || q.Min() != 9 {
		t.Errorf("a slot twice: %v, and the queue begins at %d", err, q.Min())
	}
	if err := q.Prepend(slotUnits(-1, 0)); !errors.Is(err, ErrOffset) {
		t.Errorf("a negative slot: %v", err)
	}
	must(t, q.Prepend(slices.Concat(slotUnits(4, 5), slotUnits(7, 8))))
	var got [6]Unit
	_, err := q.Read(4, got[:])
	must(t, err)
	for i, u := range got {
		if k := int64(4 + i); u.Valid() != (k == 4 || k == 7 || k == 9) || u.Valid() && u != unit(k) {
			t.Errorf("slot %d has %+v", k, u)
		}
	}
}
