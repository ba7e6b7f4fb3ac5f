package consumequeue

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
)

// TestWriteError: a unit whose write fails stays where it is and nothing
// shifts. Each call that a write-out makes fails in turn.
//
// Upstream fault D4.
func TestWriteError(t *testing.T) {
	type step struct {
		name string
		do   func(q *Queue) error
	}
	put := func(from, to int64) func(*Queue) error {
		return func(q *Queue) error {
			for k := from; k < to; k++ {
				if err := q.Put(message.QueueOffset(k), unit(k)); err != nil {
					return err
				}
			}
			return nil
		}
	}
	prepends := func(q *Queue) error { _, err := q.Ensure(3, unit(3)); return err }
	for _, tc := range []struct {
		name  string
		steps []step
		want  state
	}{
		{"first units", []step{{"", put(0, 3)}}, state{0, 3, 300}},
		{"over a file's end", []step{{"", put(0, 3)}, {"", put(3, 12)}}, state{0, 12, 1200}},
		{"head fills", []step{{"", put(1003, 1007)}}, state{1003, 1007, 100700}},
		{"short gap", []step{{"", put(0, 2)}, {"", put(8, 9)}}, state{0, 9, 900}},
		{"long gap", []step{{"", put(0, 2)}, {"", put(400, 401)}}, state{0, 401, 40100}},
		{"before the first", []step{{"", put(13, 14)}, {"", prepends}}, state{3, 14, 1400}},
	} {
		for _, op := range []faultfs.Op{faultfs.OpCreate, faultfs.OpTruncate, faultfs.OpWrite, faultfs.OpMkdirAll} {
			for _, short := range []int{0, 7, 30} {
				if short > 0 && op != faultfs.OpWrite {
					continue
				}
				t.Run(fmt.Sprintf("%s/%s/short=%d", tc.name, op, short), func(t *testing.T) {
					for nth := 1; ; nth += tier.Pick(nth, 1) {
						ffs := faultfs.New(memfs.New())
						table, _ := openTable(t, small(ffs), all)
						q := queue(t, table, "T", 0)
						fault := ffs.Inject(faultfs.Rule{Ops: op, Nth: nth, Count: 1, Err: faultfs.ErrNoSpace, Short: short})
						for _, s := range tc.steps {
							for _, do := range []func() error{func() error { return s.do(q) }, table.WriteOut} {
								before, err := stateOf(q), do()
								if err != nil {
									if !errors.Is(err, base.ErrDiskFull) {
										t.Fatalf("nth %d: %v", nth, err)
									}
									if after := stateOf(q); after != before && after.Max < before.Max {
										t.Errorf("nth %d: %+v became %+v", nth, before, after)
									}
									if err := do(); err != nil {
										t.Fatalf("nth %d, again: %v", nth, err)
									}
								}
							}
						}
						wantState(t, q, tc.want)
						us := content(t, q)
						table = reopen(t, table, all)
						wantState(t, table.Get("T", 0), tc.want)
						if got := content(t, table.Get("T", 0)); !slices.Equal(us, got) {
							t.Errorf("nth %d: %s", nth, cmp.Diff(us, got))
						}
						for i, u := range us {
							if k := int64(tc.want.Min) + int64(i); u.Valid() && u != unit(k) {
								t.Errorf("nth %d: slot %d holds %+v", nth, k, u)
							}
						}
						must(t, table.Close())
						if fault.Hits() == 0 {
							break
						}
					}
				})
			}
		}
	}
}

// TestDiskFullKeepsUnits: on a full disk units wait in memory; the bound holds;
// when there is space again nothing is missing.
func TestDiskFullKeepsUnits(t *testing.T) {
	ffs := faultfs.New(memfs.New())
	opt := Options{FS: ffs, Dir: testDir, FileSize: 20000, bufferBytes: 20000}
	table, _ := openTable(t, opt, all)
	full := ffs.Fail(faultfs.OpWrite, "", faultfs.ErrNoSpace)
	next := make(map[*Queue]int64)
	var refused error
	for i := 0; refused == nil; i++ {
		q := queue(t, table, "T", int32(i%7))
		if refused = q.Put(message.QueueOffset(next[q]), unit(next[q])); refused == nil {
			next[q]++
		}
		if table.pending.buffered() > opt.bufferBytes {
			t.Fatalf("%d bytes buffered", table.pending.buffered())
		}
	}
	if !errors.Is(refused, base.ErrDiskFull) {
		t.Errorf("refused with %v", refused)
	}
	if err := table.Sync(context.Background()); !errors.Is(err, base.ErrDiskFull) || errors.Is(err, base.ErrReadOnly) {
		t.Errorf("Sync: %v", err)
	}
	full.Remove()
	for q, n := range next {
		putRange(t, q, n, n+1)
	}
	must(t, table.Sync(context.Background()))
	if table.pending.buffered() != 0 {
		t.Errorf("%d bytes buffered after Sync", table.pending.buffered())
	}
	table = reopen(t, table, all)
	for q, n := range next {
		if diff := cmp.Diff(units(0, n+1), content(t, table.Get("T", q.ID()))); diff != "" {
			t.Error(diff)
		}
	}
	must(t, table.Close())
}

// TestOneBadQueueHoldsUpNoOther: at the bound of buffers a queue that cannot be
// written is passed over.
func TestOneBadQueueHoldsUpNoOther(t *testing.T) {
	ffs := faultfs.New(memfs.New())
	opt := Options{FS: ffs, Dir: testDir, FileSize: 20000, bufferBytes: 2000}
	table, _ := openTable(t, opt, all)
	bad := queue(t, table, "bad", 0)
	putRange(t, bad, 0, 3)
	fault := ffs.Inject(faultfs.Rule{Ops: faultfs.OpWrite, Match: func(c faultfs.Call) bool { return strings.Contains(c.Name, "/bad/") }, Err: faultfs.ErrIO})
	for i := range int32(100) {
		putRange(t, queue(t, table, "good", i), 0, 3)
	}
	if fault.Hits() == 0 {
		t.Error("the bad queue was never tried")
	}
	fault.Remove()
	table = reopen(t, table, all)
	wantState(t, table.Get("bad", 0), state{0, 3, 300})
	must(t, table.Close())
}

// TestFailedSyncIsFinal: after a failed sync nothing is written any more,
// although the disk works again. Reads continue.
//
// Upstream fault F1.
func TestFailedSyncIsFinal(t *testing.T) {
	for _, op := range []faultfs.Op{faultfs.OpSync, faultfs.OpSyncDir} {
		ffs := faultfs.New(memfs.NewCrashable(1))
		table, _ := openTable(t, small(ffs), all)
		q := queue(t, table, "T", 0)
		putRange(t, q, 0, 7)
		ffs.Inject(faultfs.Rule{Ops: op, Count: 1, Err: faultfs.ErrIO})
		err := table.Sync(context.Background())
		if !errors.Is(err, base.ErrReadOnly) || !errors.Is(err, faultfs.ErrIO) {
			t.Errorf("%s: Sync: %v", op, err)
		}
		for name, err := range map[string]error{
			"Sync":         table.Sync(context.Background()),
			"WriteOut":     table.WriteOut(),
			"Put":          q.Put(7, unit(7)),
			"Ensure":       func() error { _, err := q.Ensure(3, unit(4)); return err }(),
			"TrimAll":      table.TrimAll(context.Background()),
			"DeleteBefore": func() error { _, err := table.DeleteBefore(100); return err }(),
			"RemoveTopic":  table.RemoveTopic("T"),
			"GetOrCreate":  func() error { _, err := table.GetOrCreate("U", 0); return err }(),
			"Close":        table.Close(),
		} {
			if !errors.Is(err, base.ErrReadOnly) || !errors.Is(err, faultfs.ErrIO) {
				t.Errorf("%s: %s: %v", op, name, err)
			}
		}
	}
	// Reads of what is in memory and in files.
	ffs := faultfs.New(memfs.New())
	table, _ := openTable(t, small(ffs), all)
	q := queue(t, table, "T", 0)
	putRange(t, q, 0, 7)
	ffs.Fail(faultfs.OpSync, "", faultfs.ErrIO)
	if err := table.Sync(context.Background()); err == nil {
		t.Error("Sync did not fail")
	}
	if diff := cmp.Diff(units(0, 7), content(t, q)); diff != "" {
		t.Error(diff)
	}
}
