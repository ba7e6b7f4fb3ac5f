package consumequeue

import (
	"math"
	"testing"

	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
)

func TestStartAtYieldsToUnits(t *testing.T) {
	table, _ := openTable(t, small(memfs.New()), math.MaxInt64)
	q := queue(t, table, "T", 0)
	must(t, q.StartAt(30))
	wantState(t, q, state{30, 30, 0})
	putRange(t, q, 7, 9)
	must(t, q.StartAt(30))
	wantState(t, q, state{7, 9, unit(8).End()})
}

func TestStartAtRevivesNoTruncatedUnit(t *testing.T) {
	table, _ := openTable(t, small(memfs.New()), math.MaxInt64)
	q := queue(t, table, "T", 0)
	putRange(t, q, 0, 2)
	must(t, table.Sync(t.Context()))
	must(t, q.TruncateTo(0))
	must(t, q.StartAt(3))
	must(t, table.Sync(t.Context()))
	if q := reopen(t, table, math.MaxInt64).Get("T", 0); q != nil && q.HasUnits() {
		t.Errorf("the queue has the offsets %d to %d", q.Min(), q.Max())
	}
}

func TestOffsetAt(t *testing.T) {
	simple, _ := openTable(t, small(memfs.New()), math.MaxInt64)
	batches, _ := openTable(t, smallBatch(memfs.New()), math.MaxInt64)
	q, b := queue(t, simple, "T", 0), queue(t, batches, "T", 0)
	putRange(t, q, 3, 20)
	for k := int64(3); k < 20; k++ {
		must(t, b.PutBatch(batchUnit(k)))
	}
	for k := range int64(22) {
		want := min(max(k, 3), 20)
		if got, err := q.OffsetAt(unit(k).Physical); got != message.QueueOffset(want) || err != nil {
			t.Errorf("at unit %d: %d, %v", k, got, err)
		}
		if got, err := b.OffsetAt(batchUnit(k).Physical); got != batchUnit(want).Base || err != nil {
			t.Errorf("at batch unit %d: %d, %v", k, got, err)
		}
	}
}
