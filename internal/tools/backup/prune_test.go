package backup

import (
	"errors"
	"testing"

	"github.com/gantrymq/gantry/internal/storage/objects/objectstest"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/store"
)

func TestPruningLeavesWhatCopiesNeedAndNoMore(t *testing.T) {
	t.Parallel()
	_, b, want := history(t)
	for _, name := range []string{"copies/notes.txt", "log/0000000000000000001.txt", "packs/mine/1"} {
		must(t, b.objects.Create(t.Context(), name, nil))
		defer func() {
			if _, err := b.objects.Read(t.Context(), name, 0, -1); err != nil {
				t.Errorf("a stranger's object: %v", err)
			}
		}()
	}
	for keep := int64(6); keep > 0; keep-- {
		before := len(b.names(""))
		counted, err := b.Prune(t.Context(), func(c *Point) bool { return c.Number > 7-keep }, true)
		must(t, err)
		p, err := b.keepNewest(keep)
		if deleted := int64(before - len(b.names(""))); err != nil || p.Objects != deleted || counted.Objects != deleted || counted.Bytes != p.Bytes || len(b.points()) != int(keep) {
			t.Fatalf("keeping %d: %+v after a dry run with %+v, %d objects fewer, %v", keep, p, counted, deleted, err)
		}
		b.wantValid()
		b.wantPoint(7-keep, want[7-keep])
	}
	if p, err := b.Prune(t.Context(), func(*Point) bool { return false }, false); err != nil || p.Objects != 0 {
		t.Errorf("the newest copy: %+v, %v", p, err)
	}
}

func TestPruningIsInterruptedAtEveryStep(t *testing.T) {
	t.Parallel()
	_, start, want := history(t)
	finish := func(b *target) {
		t.Helper()
		b.wantValid()
		oldest := b.points()[0].Number
		b.wantPoint(oldest, want[oldest])
		_, err := b.keepNewest(2)
		must(t, err)
		b.wantNoGarbage()
		b.wantPoint(5, want[5])
	}
	for _, rule := range []objectstest.Rule{{}, {Fault: objectstest.LoseResponse, Count: 1}} {
		for hit := true; hit; {
			rule.Nth += tier.Pick(5, 1)
			b := start.clone()
			fault := b.faults.Inject(rule)
			if _, err := b.keepNewest(2); err != nil && !errors.Is(err, objectstest.ErrInjected) {
				t.Fatal(err)
			}
			hit = fault.Hits() > 0
			finish(b.clone())
		}
	}
	for k, crashed := 0, true; crashed; k += tier.Pick(7, 1) {
		disk := start.clone().disk
		fsys := faultfs.CrashAt(disk, k)
		_, _ = targetOn(t, disk, fsys).keepNewest(2) // finish judges the outcome
		cut := disk.CrashClone(memfs.Policies()[k%len(memfs.Policies())], int64(k))
		finish(targetOn(t, cut, cut))
		crashed = fsys.Crashed()
	}
}

func TestPruningDuringACopy(t *testing.T) {
	t.Parallel()
	s, b, _ := history(t)
	pruner := targetOn(t, b.disk, b.disk)
	b.Progress = func(store.Progress) {
		if _, err := pruner.keepNewest(1); err != nil {
			t.Error(err)
		}
	}
	s.put("T", 50)
	s.take(b)
	pruner.wantValid()
	pruner.wantPoint(7, s.contents())
}

// A writer sleeps during its upload, while another adds restore points and prunes the number that it has chosen.
func TestWriterThatSleptThroughAPruning(t *testing.T) {
	t.Parallel()
	for _, copiesMeanwhile := range []int{1, 2, 4} {
		s, b, _ := history(t)
		other, slept := targetOn(t, b.disk, b.disk), false
		b.workers = 1
		b.Progress = func(store.Progress) {
			for i := 0; !slept && i < copiesMeanwhile; i++ {
				s.put("T", 10)
				s.take(other)
				_, err := other.keepNewest(1)
				must(t, err)
			}
			slept = true
		}
		s.put("T", 30)
		if c := s.take(b).Point; c.Number != int64(7+copiesMeanwhile) {
			t.Fatalf("after %d other copies it has written copy %d", copiesMeanwhile, c.Number)
		}
		_, err := other.Prune(t.Context(), func(*Point) bool { return true }, false)
		must(t, err)
		other.wantValid()
		other.wantPoint(0, s.contents())
	}
}

func TestListingDoesNotGrowWithTheCopies(t *testing.T) {
	t.Parallel()
	s, b := newSource(t), newTarget(t)
	s.put("T", 1)
	c := *s.take(b).Point
	for c.Number < 2*shardSize+10 {
		c.Number, c.Previous, c.ID, c.Time = c.Number+1, c.ID, randomID(), c.Time+1
		must(t, b.objects.Create(t.Context(), manifestName(c.Number), b.encodeManifest(&c)))
	}
	b.faults.ResetCounts()
	list, err := b.List(t.Context())
	must(t, err)
	_, r, err := b.tryRestore(RestoreOptions{Time: list[0].First.Time + shardSize})
	if n := b.faults.Counts().Requests(); err != nil || list[0].Last.Number != c.Number || r.Tables.Number != shardSize+1 || n > 50 {
		t.Errorf("%d requests gave %v and %+v: %v", n, list, r, err)
	}
	if p, err := b.keepNewest(20); err != nil || p.Points != c.Number-20 {
		t.Errorf("%+v, %v", p, err)
	}
}

func TestLostManifestCostsNoEarlierCopy(t *testing.T) {
	t.Parallel()
	_, b, want := history(t)
	by := b.points()[1].Time
	must(t, b.objects.Delete(t.Context(), manifestName(4))) // where a bisection looks first
	if p, err := b.Prune(t.Context(), func(c *Point) bool { return c.Time > by }, false); err != nil || p.Oldest.Number != 2 {
		t.Fatalf("%d copies were pruned: %v", p.Points, err)
	}
	wantLines(t, contentsOn(t, b.restore(RestoreOptions{Time: by}), 0), want[2])
	_, _, err := b.tryRestore(RestoreOptions{Time: b.points()[2].Time - 1})
	wantError(t, err, manifestName(4))
}
