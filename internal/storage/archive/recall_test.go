package archive

import (
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"

	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
)

// queueIn returns the queue as a new process sees it.
func queueIn(fsys vfs.FS, dir string) Queue {
	return Generation{Objects: objects.Dir(fsys, dir), Broker: "b", Topic: "T", ID: "0123456789abcdef"}.Queue(0)
}

func keyAt(off offset) string { return fmt.Sprint("k", off%100) }

// segmentAt returns the name and the bytes of a segment with one record.
func segmentAt(t testing.TB, q Queue, off offset) (string, []byte) {
	b := builder{limits: smallLimits}
	check(t, b.add(record(off, keyAt(off), "body")))
	return q.folder + segmentName{start: off}.String(), b.finish(q.place, off, off+1)
}

// appendSegments writes a segment and its end note for each offset.
func appendSegments(t testing.TB, q Queue, from, to offset) {
	for off := from; off < to; off++ {
		name, data := segmentAt(t, q, off)
		check(t, q.objects.Create(t.Context(), name, data))
		check(t, q.NoteEnd(t.Context(), off+1))
		check(t, q.SweepEndNotes(t.Context()))
	}
}

// longQueue returns a queue of n segments. Only the last ones are whole; put makes empty files
// for the others, because encoding them all would take long.
func longQueue(t testing.TB, fsys vfs.FS, dir string, n, whole offset, put func(path string)) Queue {
	q := queueIn(fsys, dir)
	check(t, q.SetMark(t.Context(), Mark{}))
	for off := range n - whole {
		put(filepath.Join(dir, q.folder, segmentName{start: off}.String()))
	}
	appendSegments(t, q, n-whole, n)
	return q
}

func keyed(t testing.TB, h History, off offset) (found []offset, err error) {
	query := KeyQuery{Hash: message.IndexKeyHash("T", keyAt(off)), To: math.MaxInt64}
	for r, err := range h.Candidates(t.Context(), query) {
		if err != nil {
			return found, err
		}
		found = append(found, r.Offset)
	}
	return found, nil
}

// transferred returns the offsets of the records that a backup would get, and those at which gaps begin.
func transferred(t testing.TB, p Part) (records, gaps []offset) {
	take := func(r Record) error { records = append(records, r.Offset); return nil }
	check(t, p.Read(t.Context(), take, func(g Gap) error { gaps = append(gaps, g.From); return nil }))
	return records, gaps
}

func TestLookUpCostsTheSameAmongManySegments(t *testing.T) {
	calls := func(n offset) int64 {
		ctx, mem := t.Context(), memfs.New()
		master := longQueue(t, mem, "/a", n, 30, func(path string) { check(t, must(mem.Create(path)).Close()) })
		disk := faultfs.New(mem)
		slave := queueIn(disk, "/a")
		must(slave.State(ctx)) // the one listing
		disk.ResetCounts()
		for end := n + 2; end < n+20; end += 2 {
			appendSegments(t, master, end-2, end-1)
			appendSegments(t, slave, end-1, end-1+(end-n)%4/2) // every other time this process writes too
			appendSegments(t, master, end-1, end)
			check(t, master.objects.Delete(ctx, master.folder+segmentName{start: end - n}.String()))
			if found, err := keyed(t, History{{slave, n - 30, end}}, end-1); err != nil || !slices.Equal(found, []offset{end - 1}) {
				t.Fatalf("a query among %d segments finds %d, %v", n, found, err)
			}
			appendSegments(t, master, end, end+1)
			if s := must(slave.State(ctx)); s.End != end+1 || s.Missing != 0 || s.Seal.Offset != end {
				t.Fatalf("the state is %+v, want the end %d", s, end+1)
			}
			if records, gaps := transferred(t, Part{slave, end - 3, end + 1}); len(records) != 4 || len(gaps) > 0 {
				t.Fatalf("a back-up gets %d and the gaps %d", records, gaps)
			}
			if s := must(slave.Locate(ctx, end-20)); s.Start != end-20 {
				t.Fatalf("%d is in %s", end-20, s.name)
			}
		}
		if listings := disk.Count(faultfs.OpList, filepath.Join("/a", slave.folder)).Calls; listings > 0 {
			t.Errorf("the directory of %d segments was listed %d times", n, listings)
		}
		return disk.Count(faultfs.OpAll, "").Calls
	}
	many := tier.Pick[offset](2000, 100_000)
	if among100, amongMany := calls(100), calls(many); among100 != amongMany {
		t.Errorf("%d calls of the file system among 100 segments, %d among %d", among100, amongMany, many)
	} else {
		t.Logf("%d calls among 100 and among %d", among100, many)
	}
}

// After each change by another process, one that remembers names sees what a new one sees.
func TestRememberedNamesHideNothing(t *testing.T) {
	const n = 70
	unnoted := func(t *testing.T, q Queue, offs ...offset) {
		for _, off := range offs {
			name, data := segmentAt(t, q, off)
			check(t, q.objects.Create(t.Context(), name, data))
		}
	}
	remove := func(t *testing.T, q Queue, off offset) {
		check(t, q.objects.Delete(t.Context(), q.folder+segmentName{start: off}.String()))
	}
	compact := func(t *testing.T, q Queue) {
		must(q.Compact(t.Context(), must(q.State(t.Context())), Compaction{Limits: smallLimits, MaxKeys: 1000}))
	}
	type change func(*testing.T, Queue)
	template := memfs.NewCrashable(1)
	longQueue(t, template, "/a", n, n, nil)
	for name, changes := range map[string][]change{
		"appended without a note": {func(t *testing.T, q Queue) { unnoted(t, q, n) }},
		"appended and compacted":  {compact, func(t *testing.T, q Queue) { appendSegments(t, q, n, n+3); compact(t, q) }},
		"only the new ones compacted": {func(t *testing.T, q Queue) {
			appendSegments(t, q, n, n+2)
			must(q.Compact(t.Context(), State{Mark: Mark{First: n}, End: n + 2}, Compaction{Limits: smallLimits, MaxKeys: 1000}))
		}},
		"appended after a higher mark": {func(t *testing.T, q Queue) { check(t, q.SetMark(t.Context(), Mark{First: n + 5})); unnoted(t, q, n+5) }},
		"appended after a hole":        {func(t *testing.T, q Queue) { appendSegments(t, q, n+1, n+2) }, func(t *testing.T, q Queue) { unnoted(t, q, n) }},
		"the notes lost": {func(t *testing.T, q Queue) {
			check(t, q.objects.Delete(t.Context(), q.folder+endFolder+offsetName(n)))
			unnoted(t, q, n+1)
		}},
		"the last lost and put back": {func(t *testing.T, q Queue) { remove(t, q, n-1) }, func(t *testing.T, q Queue) { unnoted(t, q, n-1) }},
		"one lost and put back":      {func(t *testing.T, q Queue) { remove(t, q, 60) }, func(t *testing.T, q Queue) { unnoted(t, q, 60) }},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, mem := t.Context(), template.CrashClone(memfs.LoseUnsynced)
			// One for each question, because a listing for the first would refresh the names for the others.
			var old [4]Queue
			for i := range old {
				old[i] = queueIn(mem, "/a")
				must(old[i].State(ctx))
				if len(old[i].recalledNames(n, 1)) == 0 {
					t.Fatal("no name is remembered")
				}
			}
			for i, change := range changes {
				change(t, queueIn(mem, "/a"))
				state := must(queueIn(mem, "/a").State(ctx))
				if got, err := old[0].State(ctx); err != nil || !reflect.DeepEqual(got, state) {
					t.Errorf("change %d: the state is %+v, %v; want %+v", i, got, err, state)
				}
				var hole error
				for off := max(state.First, 55); off < state.End; off++ {
					_, want := queueIn(mem, "/a").Locate(ctx, off)
					if s, err := old[1].Locate(ctx, off); (err == nil) != (want == nil) || err == nil && !s.covers(off) {
						t.Errorf("change %d: Locate(%d): %v, want %v", i, off, err, want)
					}
					hole = errors.Join(hole, want)
				}
				want := fmt.Sprint(transferred(t, Part{queueIn(mem, "/a"), max(state.First, 55), state.End}))
				if got := fmt.Sprint(transferred(t, Part{old[3], max(state.First, 55), state.End})); got != want {
					t.Errorf("change %d: a back-up gets the records and gaps %s, want %s", i, got, want)
				}
				found, err := keyed(t, History{{old[2], max(state.First, 55), state.End}}, state.End-1)
				if isReplaced(err) != (hole != nil) || err == nil && !slices.Contains(found, state.End-1) {
					t.Errorf("change %d: a query finds %d, %v; missing are: %v", i, found, err, hole)
				}
			}
		})
	}
}

func BenchmarkLookUp(b *testing.B) {
	for _, n := range []offset{100, 100_000} {
		const whole = 64
		ctx, dir := b.Context(), b.TempDir()
		q := longQueue(b, vfs.OS(), dir, n, whole, func(path string) { check(b, os.WriteFile(path, nil, 0o600)) })
		for _, op := range []struct {
			name string
			call func(i offset)
		}{
			{"first", func(offset) { must(queueIn(vfs.OS(), dir).Locate(ctx, n-1)) }},
			{"locate", func(i offset) { must(q.Locate(ctx, n-1-i%whole)) }},
			{"state", func(offset) { must(q.State(ctx)) }},
			{"query64", func(offset) { must(keyed(b, History{{q, n - whole, n}}, n-1)) }},
		} {
			b.Run(fmt.Sprintf("op=%s/segments=%d", op.name, n), func(b *testing.B) {
				op.call(0)
				for i := offset(0); b.Loop(); i++ {
					op.call(i)
				}
			})
		}
	}
}
