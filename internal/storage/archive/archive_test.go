package archive

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/internal/storage/objects/objectstest"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
)

type offset = message.QueueOffset

var smallLimits = Limits{Block: 600, Size: 1 << 20, RawSize: 1 << 20, Records: 20}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// record returns a record whose time is 1000 + 10 × its offset, and whose position is 500 × that.
func record(off offset, key, body string) Record {
	m := message.Message{Topic: "T", Body: []byte(body), Properties: message.NewProperties(message.PropKeys, key)}
	rec := must(new(message.Encoder).Append(nil, &m))
	message.Patch(rec, off, message.PhysicalOffset(off)*500, 1000+10*int64(off))
	return Record{off, 1, rec}
}

// A fixture is a queue that has begun at 0.
type fixture struct {
	Queue
	t      testing.TB
	fs     *memfs.FS
	faulty *objectstest.Faulty
}

func newFixture(t testing.TB, records ...Record) *fixture {
	fs := memfs.New()
	f := &fixture{t: t, fs: fs, faulty: objectstest.Wrap(objects.Dir(fs, "/a"))}
	f.Queue = Generation{Objects: f.faulty, Broker: "b", Topic: "T", ID: "0123456789abcdef"}.Queue(0)
	check(t, f.SetMark(t.Context(), Mark{}))
	f.append(records...)
	return f
}

func (f *fixture) state() State { return must(f.State(f.t.Context())) }

func (f *fixture) history() History { return History{}.Extend(f.Queue, f.state()) }

func (f *fixture) append(records ...Record) {
	w := f.NewWriter(f.state(), smallLimits)
	for i, r := range records {
		if must(w.Add(r)) || i == len(records)-1 {
			check(f.t, w.Flush(f.t.Context(), r.Next()))
		}
	}
}

// read reads as a consumer does, without knowledge of earlier reads.
func read(ctx context.Context, h History, from offset) (records []Record, err error) {
	c := NewCache(1 << 20)
	defer c.Close()
	for _, end := h.Range(); from < end; {
		b, load := c.Block(h, from, true)
		if load == nil {
			records, from = append(records, b.After(from)...), b.To
		} else if <-load.Done(); load.Err() != nil {
			return records, load.Err()
		}
	}
	return records, nil
}

func offsets(records []Record) (list []offset) {
	for _, r := range records {
		list = append(list, r.Offset)
	}
	return list
}

func same(a, b []Record) bool {
	return slices.EqualFunc(a, b, func(a, b Record) bool { return a.Offset == b.Offset && bytes.Equal(a.Bytes, b.Bytes) })
}

// sparse returns records with gaps between their offsets, and with few keys.
func sparse(seed uint64, from offset, n, keys int) (records []Record) {
	random := rand.New(rand.NewPCG(seed, 0))
	for range n {
		from += offset(max(random.IntN(6)-3, 0))
		records = append(records, record(from, fmt.Sprint("k", random.IntN(keys)), fmt.Sprint("body ", from)))
		from++
	}
	return records
}

func after(records []Record, from offset) []Record { return (&Block{Records: records}).After(from) }

func TestEveryRecordIsFoundInEveryWay(t *testing.T) {
	all := sparse(1, 0, 130, 25)
	f := newFixture(t, all[:60]...)
	gap := f.NewWriter(f.state(), smallLimits)
	check(t, gap.Flush(t.Context(), all[70].Offset)) // a segment without records
	all = slices.Delete(all, 60, 70)
	f.append(all[60:]...)
	for _, first := range []offset{0, all[23].Offset, all[59].Next()} {
		check(t, f.SetMark(t.Context(), Mark{First: first}))
		check(t, f.Sweep(t.Context(), first))
		h, kept := f.history(), after(all, first)
		if got := must(read(t.Context(), h, first)); !same(got, kept) {
			t.Fatalf("from %d on: read %v, want %v", first, offsets(got), offsets(kept))
		}
		for off := first - 1; off <= all[len(all)-1].Next(); off++ {
			want := after(kept, off)
			for by, least := range map[*Order]int64{&ByTime: 1000 + 10*int64(off) - 9, &ByPosition: int64(off) * 500} {
				r, found, err := h.Search(t.Context(), *by, least)
				if err != nil || found != (len(want) > 0) || found && r.Offset != want[0].Offset {
					t.Fatalf("from %d on, the search for offset %d found %d, %v, %v", first, off, r.Offset, found, err)
				}
			}
			for _, at := range []message.PhysicalOffset{message.PhysicalOffset(off) * 500, message.PhysicalOffset(off)*500 + 1} {
				r, found, err := h.RecordAt(t.Context(), at)
				if err != nil || found != (len(want) > 0 && int64(want[0].Offset)*500 == int64(at)) || found && r.Offset != off {
					t.Fatalf("from %d on, position %d has offset %d, %v, %v", first, at, r.Offset, found, err)
				}
			}
			earlier := kept[:len(kept)-len(want)]
			if r, found, err := h.Within(0, off).Last(t.Context()); err != nil || found != (len(earlier) > 0) || found && r.Offset != earlier[len(earlier)-1].Offset {
				t.Fatalf("from %d on, the last before %d is %d, %v, %v", first, off, r.Offset, found, err)
			}
		}
		for k := range 25 {
			query := KeyQuery{Hash: message.IndexKeyHash("T", fmt.Sprint("k", k)), From: int64(1000 + 20*k), To: []int64{math.MaxInt64, 2500}[k%2]}
			other := func(r Record) bool {
				v := must(r.View())
				return keyOf(&v) != fmt.Sprint("k", k) || v.StoreTimestamp < query.From || v.StoreTimestamp > query.To
			}
			var got []Record
			for r, err := range h.Candidates(t.Context(), query) {
				got = append(got, must(r, err))
			}
			slices.Reverse(got)
			if got, want := slices.DeleteFunc(got, other), slices.DeleteFunc(slices.Clone(kept), other); !same(got, want) {
				t.Fatalf("from %d on, key %d: found %v, want %v", first, k, offsets(got), offsets(want))
			}
		}
	}
	if names := objectstest.Walk(t, f.faulty, ""); len(names) != 1+1+3 {
		t.Errorf("the sweep has left %q", names)
	}
}

func TestRequestsDoNotGrowWithTheQueue(t *testing.T) {
	f := newFixture(t, sparse(1, 0, 64*smallLimits.Records, 1000)...)
	f.faulty.ResetCounts()
	h := f.history()
	if n := f.faulty.Counts().Requests(); n > 7 { // the fixture has no end notes, so the notes are listed twice
		t.Errorf("the state took %d requests", n)
	}
	f.faulty.ResetCounts()
	if _, _, err := h.Search(t.Context(), ByTime, 9000); err != nil || f.faulty.Counts().Requests() > 2*9+1 {
		t.Errorf("a search of 64 segments took %+v: %v", f.faulty.Counts(), err)
	}
	f.faulty.ResetCounts()
	if must(read(t.Context(), h, 0)); f.faulty.Counts().Requests() > 4*64 {
		t.Errorf("reading 64 segments took %+v", f.faulty.Counts())
	}
}

func TestOneOfTwoWritersLoses(t *testing.T) {
	f := newFixture(t, record(0, "k", "first"))
	a, b := f.NewWriter(f.state(), smallLimits), f.NewWriter(f.state(), smallLimits)
	must(a.Add(record(1, "k", "of a")))
	must(b.Add(record(1, "k", "of b")))
	check(t, a.Flush(t.Context(), 2))
	if err := b.Flush(t.Context(), 2); !errors.Is(err, objects.ErrExists) || !reflect.DeepEqual(f.state(), a.State()) {
		t.Errorf("the second writer got %v, and the queue is %+v", err, f.state())
	}
}

func TestNewGenerationReadsTheOldOneBeforeItsBeginning(t *testing.T) {
	all := sparse(2, 0, 50, 5)
	old := newFixture(t, all...)
	own := &fixture{t: t, Queue: Generation{Objects: old.faulty, Broker: "b", Topic: "T", ID: NewID()}.Queue(0)}
	began := all[27].Offset
	check(t, own.SetMark(t.Context(), Mark{First: all[3].Offset, Began: began}))
	other := sparse(3, began, 30, 5)
	own.append(other...)
	got := must(read(t.Context(), old.history().Extend(own.Queue, own.state()), 0))
	if want := slices.Concat(all[3:27], other); !same(got, want) {
		t.Errorf("read %v, want %v", offsets(got), offsets(want))
	}
}

func TestDamageIsAnErrorAndNeverAWrongRecord(t *testing.T) {
	all := sparse(4, 0, 8, 3)
	f := newFixture(t, all...)
	h := f.history()
	for _, name := range objectstest.Walk(t, f.faulty, "") {
		path := "/a/" + name
		whole := must(vfs.ReadFile(f.fs, path, 1<<20))
		for i := range 2 * (len(whole) - 1) { // the mark ends with a line feed
			data := bytes.Clone(whole)
			if data[i/2] ^= 0x11; i%2 == 1 {
				data = whole[:i/2]
			}
			check(t, vfs.WriteFileAtomic(f.fs, path, data))
			_, stateErr := f.State(t.Context())
			got, readErr := read(t.Context(), h, 0)
			var queryErr error
			for _, queryErr = range h.Candidates(t.Context(), KeyQuery{Hash: message.IndexKeyHash("T", "k0"), To: math.MaxInt64}) {
			}
			err := errors.Join(stateErr, readErr, queryErr)
			harmless := strings.HasSuffix(name, markSuffix) && stateErr == nil && f.state().Mark == Mark{}
			if !harmless && (!errors.Is(err, base.ErrCorrupt) || !strings.Contains(err.Error(), name)) || !same(got, all[:len(got)]) {
				t.Fatalf("damage %d of %s: read %v: %v", i, name, offsets(got), err)
			}
		}
		check(t, vfs.WriteFileAtomic(f.fs, path, whole))
	}
	f.faulty.Inject(objectstest.Rule{Ops: objectstest.Read, Count: readAttempts - 1, Fault: objectstest.Damage})
	if got, err := read(t.Context(), h, 0); err != nil || !same(got, all) {
		t.Errorf("after damage on the way: read %v: %v", offsets(got), err)
	}
}

func TestMissingSegmentIsNotSkipped(t *testing.T) {
	all := sparse(5, 0, 60, 3)
	f := newFixture(t, all...)
	check(t, f.faulty.Delete(t.Context(), must(f.Locate(t.Context(), all[30].Offset)).Name()))
	if got, err := read(t.Context(), f.history(), 0); !errors.Is(err, objects.ErrNotFound) || !same(got, all[:20]) {
		t.Errorf("read %v: %v", offsets(got), err)
	}
}

// newest returns what a reader of records learns: the last body of each key that is not deleted.
func newest(records []Record) map[string]string {
	values := make(map[string]string)
	for _, r := range records {
		v := must(r.View())
		if key := keyOf(&v); v.BodyLen == 0 {
			delete(values, key)
		} else {
			values[key] = string(v.Body())
		}
	}
	return values
}

func TestCompactionThatFailsAtAnyStepLosesNoNewestValue(t *testing.T) {
	all := sparse(6, 0, 150, 40)
	for i := 7; i < len(all); i += 9 {
		v := must(all[i].View())
		all[i] = record(all[i].Offset, keyOf(&v), "")
	}
	c := Compaction{Limits: Limits{Block: 600, Size: 1 << 20, RawSize: 1 << 20, Records: 45}, MaxKeys: 42, EmptyBefore: math.MaxInt64, KeepEmptyFrom: math.MaxInt64}
	compact := func(f *fixture) error {
		for range 10 {
			state, err := f.State(t.Context())
			if err != nil {
				return err
			}
			if result, err := f.Compact(t.Context(), state, c); err != nil || !result.Dirty && result.OldestEmpty == 0 {
				return err
			}
		}
		return errors.New("compaction does not end")
	}
	const first = 5
	want := fmt.Sprint(newest(after(all, first)))
	for step := 2; ; step += tier.Pick(7, 1) {
		f := newFixture(t, all[:70]...)
		check(t, f.SetMark(t.Context(), Mark{First: first}))
		check(t, compact(f))
		f.append(all[70:]...)
		fault := f.faulty.Inject(objectstest.Rule{Ops: objectstest.Create | objectstest.Delete, Nth: step / 2, Fault: objectstest.Fault(step % 2)})
		failed := compact(f) != nil
		fault.Remove()
		for _, done := range []bool{false, true} {
			h := f.history()
			got := must(read(t.Context(), h, 0))
			if _, end := h.Range(); fmt.Sprint(newest(got)) != want || end != all[len(all)-1].Next() || done && len(got) != len(newest(got)) {
				t.Fatalf("after a failure at step %d, done %v: the queue ends at %d and has %v", step, done, end, offsets(got))
			}
			for from := offset(first); !done && from < all[len(all)-1].Next(); from += 11 { // a reader that was under way
				for key, value := range newest(must(read(t.Context(), h, from))) {
					if newest(all)[key] != value {
						t.Fatalf("after a failure at step %d, a reader from %d on ends with %s=%s", step, from, key, value)
					}
				}
			}
			check(t, compact(f))
		}
		if names := objectstest.Walk(t, f.faulty, ""); len(names) > 2+3 {
			t.Fatalf("after a failure at step %d, these are left: %q", step, names)
		}
		if !failed {
			return
		}
	}
}

func TestCacheKeepsItsLimitAndNeverWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := sparse(7, 0, 400, 3)
		f := newFixture(t, all...)
		h, c := f.history(), NewCache(8<<10)
		defer c.Close()
		hang := f.faulty.Inject(objectstest.Rule{Fault: objectstest.Hang})
		_, first := c.Block(h, 0, true)
		synctest.Wait()
		if _, second := c.Block(h, 0, true); first == nil || second != first {
			t.Fatal("two readers do not share a load")
		}
		hang.Remove()
		for _, r := range all {
			b, load := c.Block(h, r.Offset, true)
			if synctest.Wait(); load != nil {
				b, _ = c.Block(h, r.Offset, true)
				synctest.Wait()
			}
			if got := b.After(r.Offset); len(got) == 0 || got[0].Offset != r.Offset || c.size > c.limit {
				t.Fatalf("at %d: got %v, and the cache has %d bytes", r.Offset, offsets(got), c.size)
			}
		}
	})
}

func FuzzSegment(f *testing.F) {
	b := builder{limits: smallLimits}
	for _, r := range sparse(8, 0, 9, 3) {
		check(f, b.add(r))
	}
	f.Add(b.raw)
	f.Add(b.finish(0, 0, 100))
	f.Fuzz(func(t *testing.T, data []byte) {
		records, _ := parseEntries(data, 0, 100)
		for _, r := range records {
			r.View()
		}
		q := newFixture(t).Queue
		q.place = 0
		check(t, q.objects.Create(t.Context(), q.folder+segmentName{}.String(), data))
		h := History{{q, 0, 100}}
		read(t.Context(), h, 0)
		for range h.Candidates(t.Context(), KeyQuery{To: math.MaxInt64}) {
		}
	})
}

func FuzzSegmentName(f *testing.F) {
	f.Add(segmentName{4711, 0}.String())
	f.Add(segmentName{math.MaxInt64, 3}.String())
	f.Fuzz(func(t *testing.T, name string) {
		if n, ok := parseSegmentName(name); ok && (n.start < 0 || n.level < 0 || n.String() != name) {
			t.Errorf("%q is taken for %+v", name, n)
		}
	})
}

func keyOf(v *message.View) string {
	key, _ := v.GetProp(message.PropKeys)
	return string(key)
}

func TestTwoCompactionsAtOnceLoseNoNewestValue(t *testing.T) {
	all := sparse(8, 0, 60, 40)
	// begin runs a compaction until its n-th request.
	begin := func(f *fixture, n, records int) (finish func() (stopped bool)) {
		q, state, own := f.Queue, f.state(), objectstest.Wrap(f.faulty)
		hang := own.Inject(objectstest.Rule{Nth: n, Fault: objectstest.Hang})
		c := Compaction{Limits: smallLimits, MaxKeys: 100}
		q.objects, c.Limits.Records = own, records
		go q.Compact(f.t.Context(), state, c) // it may fail
		synctest.Wait()
		return func() bool {
			hang.Remove()
			synctest.Wait()
			return hang.Hits() > 0
		}
	}
	for _, records := range []int{20, 45} {
		for i, firstStopped := 1, true; firstStopped; i += tier.Pick(14, 1) {
			for j, secondStopped := 1, true; secondStopped; j++ {
				synctest.Test(t, func(t *testing.T) {
					f := newFixture(t, all...)
					first, second := begin(f, i, 20), begin(f, j, records)
					firstStopped, secondStopped = first(), second()
					if got, err := read(t.Context(), f.history(), 0); fmt.Sprint(newest(got)) != fmt.Sprint(newest(all)) {
						t.Fatalf("with pauses at the requests %d and %d, the queue has %v: %v", i, j, offsets(got), err)
					}
				})
			}
		}
	}
}
