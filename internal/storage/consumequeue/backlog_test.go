package consumequeue

import (
	"errors"
	"slices"
	"testing"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
)

func TestCachedCursorFollowsItsQueue(t *testing.T) {
	const n = 4*blockUnits + 10
	fsys := memfs.New()
	opt := small(fsys)
	opt.FileSize = (2*blockUnits + 100) * UnitSize // the third block lies in two files
	table, _ := openTable(t, opt, all)
	defer table.Discard()
	q := queue(t, table, "T", 0)
	check := func(when string, want []Unit) {
		t.Helper()
		must(t, table.WriteOut())
		c := Cursor{Queue: q, Next: 3, Cached: true}
		for i := 3; i <= len(want); i++ {
			if p, ok, err := c.Read(); err != nil || ok != (i < len(want)) || ok && p.Unit != want[i] {
				t.Fatalf("%s, offset %d: %+v, %v, %v", when, i, p, ok, err)
			}
		}
	}
	putRange(t, q, 0, n)
	want := units(0, n)
	check("at first", want)

	must(t, q.TruncateTo(500))
	check("cut", want[:500])
	for i := 500; i < n; i++ {
		want[i].Tags++
		must(t, q.Put(q.Max(), want[i]))
	}
	check("filled again", want)

	overwrite(t, fsys, queueFile("T", 0, 0), appendUnits(unit(0)), 200*UnitSize)
	check("without reading the file", want)
	c := Cursor{Queue: q, Next: 200}
	if p, _, err := c.Read(); err != nil || p.Unit != unit(0) {
		t.Errorf("an ordinary cursor misses the damage: %+v, %v", p, err)
	}

	must(t, q.CorrectMin(unit(300).Physical))
	c = Cursor{Queue: q, Next: 250, Cached: true}
	if _, _, err := c.Read(); !errors.Is(err, base.ErrNotFound) {
		t.Errorf("an expired offset: %v", err)
	}
}

func TestKeptBlocksDoNotDependOnAddresses(t *testing.T) {
	keptQueues := func() (ids []int32) {
		table, _ := openTable(t, small(memfs.New()), all)
		defer table.Discard()
		for id := range int32(2 * backlogBlocks) {
			q := queue(t, table, "T", id)
			putRange(t, q, 0, 2)
			must(t, table.WriteOut())
			c := Cursor{Queue: q, Cached: true, Ahead: true}
			_, _, err := c.Read()
			must(t, err)
		}
		for i := range table.backlog.sets {
			for _, b := range table.backlog.sets[i].blocks {
				if b.units != nil {
					ids = append(ids, b.key.queue.id)
				}
			}
		}
		return ids
	}
	if first, second := keptQueues(), keptQueues(); len(first) < backlogBlocks/2 || !slices.Equal(first, second) {
		t.Errorf("one run keeps the blocks of the queues %v, the next those of %v", first, second)
	}
}
