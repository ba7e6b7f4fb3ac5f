package consumequeue

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
)

func deleted(files []RemovedFile) (names []string) {
	for _, f := range files {
		names = append(names, fmt.Sprintf("%s/%d@%d", f.Topic, f.QueueID, f.First))
	}
	slices.Sort(names)
	return names
}

func TestDeleteBefore(t *testing.T) {
	mem := memfs.New()
	table, _ := openTable(t, small(mem), all)
	putRange(t, queue(t, table, "T", 0), 0, 17)
	putRange(t, queue(t, table, "T", 1), 0, 10) // exactly two full files
	putRange(t, queue(t, table, "T", 2), 0, 3)
	putRange(t, queue(t, table, "Big", 0), 1006, 1020)
	must(t, table.Sync(context.Background()))
	for _, tc := range []struct {
		before message.PhysicalOffset
		want   []string
		min    [3]message.QueueOffset
	}{
		{0, nil, [3]message.QueueOffset{0, 0, 0}},
		{1, nil, [3]message.QueueOffset{1, 1, 1}},
		{300, nil, [3]message.QueueOffset{3, 3, 3}},
		{499, []string{"T/0@0", "T/1@0"}, [3]message.QueueOffset{5, 5, 3}},
		{500, nil, [3]message.QueueOffset{5, 5, 3}},
		{100, nil, [3]message.QueueOffset{5, 5, 3}}, // the log never gets longer in front
		{1200, []string{"T/0@5"}, [3]message.QueueOffset{12, 10, 3}},
		{1 << 40, []string{"Big/0@1005", "Big/0@1010", "T/0@10"}, [3]message.QueueOffset{17, 10, 3}},
	} {
		got, err := table.DeleteBefore(tc.before)
		must(t, err)
		if !slices.Equal(deleted(got), tc.want) {
			t.Errorf("before %d: removed %q, want %q", tc.before, deleted(got), tc.want)
		}
		for _, f := range got {
			if _, err := mem.Stat(f.Path); !errors.Is(err, fs.ErrNotExist) || f.Size != 100 {
				t.Errorf("%+v: %v", f, err)
			}
		}
		for id, want := range tc.min {
			if got := table.Get("T", int32(id)).Min(); got != want {
				t.Errorf("before %d: T/%d begins at %d, want %d", tc.before, id, got, want)
			}
		}
	}
	must(t, table.Close())
}

// TestExpiredQueueKeepsItsOffset: when all messages of a queue are gone its
// offsets continue, after any kind of reopening.
//
// Upstream faults C10, R5.
func TestExpiredQueueKeepsItsOffset(t *testing.T) {
	for _, n := range []int64{1, 250, 254, 255} { // 255: the last file is full
		mem := memfs.New()
		table, _ := openTable(t, small(mem), all)
		putRange(t, queue(t, table, "A", 0), 0, n)
		must(t, table.WriteOut())
		for round := range 3 {
			_, err := table.DeleteBefore(message.PhysicalOffset(n * recordSize))
			must(t, err)
			q := table.Get("A", 0)
			wantState(t, q, state{message.QueueOffset(n), message.QueueOffset(n), message.PhysicalOffset(n * recordSize)})
			if _, err := q.Read(0, make([]Unit, 1)); !errors.Is(err, base.ErrNotFound) {
				t.Errorf("Read(0): %v", err)
			}
			if len(q.Files()) != 1 {
				t.Errorf("round %d: files %q", round, q.Files())
			}
			table = reopen(t, table, all)
		}
		must(t, table.CorrectMin(context.Background(), message.PhysicalOffset(n*recordSize)))
		q := table.Get("A", 0)
		must(t, q.Put(message.QueueOffset(n), unit(5000)))
		wantState(t, q, state{message.QueueOffset(n), message.QueueOffset(n) + 1, 500100})
		table = reopen(t, table, all)
		must(t, table.CorrectMin(context.Background(), message.PhysicalOffset(n*recordSize)))
		wantState(t, table.Get("A", 0), state{message.QueueOffset(n), message.QueueOffset(n) + 1, 500100})
		must(t, table.Close())
	}
}

// TestDeleteRetries: what could not be removed is removed by the next call,
// and does not hold up other queues.
//
// Upstream fault C7.
func TestDeleteRetries(t *testing.T) {
	ffs := faultfs.New(memfs.New())
	table, _ := openTable(t, small(ffs), all)
	for i := range int32(4) {
		putRange(t, queue(t, table, "T", i), 0, 17)
	}
	must(t, table.WriteOut())
	bad := ffs.Inject(faultfs.Rule{Ops: faultfs.OpRemove, Match: func(c faultfs.Call) bool { return strings.Contains(c.Name, "/T/1/") }, Err: faultfs.ErrIO})
	got, err := table.DeleteBefore(1000)
	if !errors.Is(err, faultfs.ErrIO) || !strings.Contains(err.Error(), "T/1") {
		t.Errorf("error %v", err)
	}
	if want := []string{"T/0@0", "T/0@5", "T/2@0", "T/2@5", "T/3@0", "T/3@5"}; !slices.Equal(deleted(got), want) {
		t.Errorf("removed %q, want %q", deleted(got), want)
	}
	if q := table.Get("T", 1); q.Min() != 10 {
		t.Errorf("T/1 begins at %d", q.Min())
	}
	bad.Remove()
	got, err = table.DeleteBefore(1000) // the log has not moved
	must(t, err)
	if want := []string{"T/1@0", "T/1@5"}; !slices.Equal(deleted(got), want) {
		t.Errorf("removed %q, want %q", deleted(got), want)
	}
	must(t, table.Close())
}

// TestDeleteDespiteDamage: a corrupt unit that leads the search astray does not
// cost a file whose last message is live.
func TestDeleteDespiteDamage(t *testing.T) {
	mem := memfs.New()
	table, _ := openTable(t, small(mem), all)
	putRange(t, queue(t, table, "T", 0), 100, 116)
	must(t, table.Close())
	overwrite(t, mem, queueFile("T", 0, 2100), appendUnits(Unit{1, 100, 0}), 3*UnitSize) // offset 108, where the search begins
	table, _ = openTable(t, small(mem), all)
	got, err := table.DeleteBefore(9000)
	must(t, err)
	if len(got) != 0 {
		t.Errorf("removed %q", deleted(got))
	}
	must(t, table.Close())
}

// TestRemoveTopic: the queues are gone, from disk too, and stay away.
//
// Upstream fault D6.
func TestRemoveTopic(t *testing.T) {
	mem := memfs.NewCrashable(1)
	opt := small(mem)
	opt.ExtDir = testExtDir
	table, _ := openTable(t, opt, all)
	for i := range int32(3) {
		putRange(t, queue(t, table, "T", i), 0, 17)
		putRange(t, queue(t, table, "U", i), 0, 3)
	}
	must(t, queue(t, table, "T", 0).PutExt(17, unit(17), ExtUnit{Tags: 3}))
	must(t, table.Sync(context.Background()))
	q := table.Get("T", 0)
	putRange(t, q, 18, 19) // buffered when it is removed
	must(t, table.RemoveTopic("T"))
	if table.Get("T", 0) != nil || table.Len() != 3 {
		t.Errorf("%d queues left", table.Len())
	}
	for name, err := range map[string]error{
		"Put":  q.Put(19, unit(19)),
		"Read": func() error { _, err := q.Read(0, make([]Unit, 1)); return err }(),
	} {
		if !errors.Is(err, base.ErrNotFound) {
			t.Errorf("%s on a removed queue: %v", name, err)
		}
	}
	must(t, q.CorrectMin(1000))
	must(t, q.TruncateFrom(0))
	must(t, table.Sync(context.Background()))

	for _, policy := range memfs.Policies() {
		crashed := mem.CrashClone(policy)
		after := small(crashed)
		table, report := openTable(t, after, all)
		if table.Get("T", 0) != nil || table.Len() != 3 || len(report.Foreign) != 0 {
			t.Errorf("%s: %d queues after a crash, %+v", policy, table.Len(), report)
		}
		for _, dir := range []string{testDir, testExtDir} {
			if _, err := crashed.Stat(dir + "/T"); !errors.Is(err, fs.ErrNotExist) {
				t.Errorf("%s: %s/T is there: %v", policy, dir, err)
			}
		}
	}

	// The same topic again starts anew.
	putRange(t, queue(t, table, "T", 0), 0, 2)
	wantState(t, queue(t, table, "T", 0), state{0, 2, 200})
	must(t, table.RemoveTopic("no such topic"))
	table = reopen(t, table, all)
	if table.Len() != 4 || table.Get("U", 1) == nil {
		t.Errorf("%d queues", table.Len())
	}
	must(t, table.Close())
}

// TestRemoveTopicRetries: a removal that failed half-way can be repeated.
func TestRemoveTopicRetries(t *testing.T) {
	for nth := 1; ; nth++ {
		ffs := faultfs.New(memfs.New())
		table, _ := openTable(t, small(ffs), all)
		for i := range int32(2) {
			putRange(t, queue(t, table, "T", i), 0, 17)
		}
		must(t, table.Sync(context.Background()))
		fault := ffs.Inject(faultfs.Rule{Ops: faultfs.OpRemove | faultfs.OpList, Nth: nth, Count: 1, Err: faultfs.ErrIO})
		err := table.RemoveTopic("T")
		if fault.Hits() == 0 {
			must(t, err)
			break
		}
		if !errors.Is(err, faultfs.ErrIO) {
			t.Errorf("nth %d: %v", nth, err)
		}
		must(t, table.RemoveTopic("T"))
		if files := tree(t, ffs, testDir); len(files) != 0 {
			t.Errorf("nth %d: left %v", nth, files)
		}
		putRange(t, queue(t, table, "T", 0), 0, 3)
		must(t, table.Close())
	}
}

func TestDeleteBeforeSearchesManyQueuesAtOnceOnASlowDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const queues, read = 640, 10 * time.Millisecond
		disk := faultfs.New(memfs.New())
		opt := small(disk)
		opt.manyFiles = queues
		table, _ := openTable(t, opt, all)
		for id := range int32(queues) {
			putRange(t, queue(t, table, "T", id), 0, 8)
		}
		must(t, table.Sync(t.Context()))
		slow, began := disk.SlowReads(read), time.Now()
		removed, err := table.DeleteBefore(unit(6).Physical)
		must(t, err)
		if took, inTurn := time.Since(began), time.Duration(slow.Hits())*read; took > gentleTime+inTurn/(manyWorkers/2) {
			t.Errorf("it took %v, and one read after the other would take %v", took, inTurn)
		}
		if n := len(slices.Compact(deleted(removed))); n != queues {
			t.Errorf("%d files were removed, want the first of each queue", n)
		}
		for q := range table.All() {
			if q.Min() != 6 {
				t.Fatalf("%s begins at %d", q, q.Min())
			}
		}
	})
}
