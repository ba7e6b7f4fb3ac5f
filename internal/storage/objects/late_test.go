package objects_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/internal/storage/objects/objectstest"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
)

func lateBucket(lag time.Duration) *objectstest.Faulty {
	return objectstest.Wrap(objectstest.Late(objects.Dir(memfs.New(), "/bucket"), objectstest.Evenly(lag)))
}

func succeed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantWalk(t *testing.T, s objects.Store, want ...string) {
	t.Helper()
	if got := objectstest.Walk(t, s, ""); !slices.Equal(got, want) {
		t.Fatalf("the listings have %q, want %q", got, want)
	}
}

func TestCorrectedListingsKeepThePromises(t *testing.T) {
	objectstest.Run(t, func(*testing.T) objects.Store { return objects.Corrected(lateBucket(3 * time.Second)) })
}

func TestOwnChangesAreListedAtOnceAndForOthersAfterAwaitListed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, bucket := t.Context(), lateBucket(3*time.Second)
		s := objects.Sub(objects.Corrected(bucket), "")
		succeed(t, s.Create(ctx, "a/old", nil))
		time.Sleep(3 * time.Second)
		succeed(t, s.Delete(ctx, "a/old"))
		succeed(t, s.Create(ctx, "a/b/new", nil))
		succeed(t, s.Create(ctx, "a/taken", nil))
		succeed(t, bucket.Delete(ctx, "a/taken")) // by another process
		bucket.Inject(objectstest.Rule{Ops: objectstest.Create, Name: "arrives", Fault: objectstest.LoseResponse})
		bucket.Inject(objectstest.Rule{Ops: objectstest.Create, Name: "fails"})
		if s.Create(ctx, "a/arrives", nil) == nil || s.Create(ctx, "c/fails", nil) == nil {
			t.Fatal("the faults had no effect")
		}
		wantWalk(t, bucket, "a/old")
		wantWalk(t, s, "a/arrives", "a/b/new")
		succeed(t, objects.AwaitListed(ctx, objects.Sub(s, "a"), "b/new"))
		wantWalk(t, bucket, "a/arrives", "a/b/new")
	})
}

func TestAwaitListedOutlastsAnyLag(t *testing.T) {
	for _, lag := range []time.Duration{30 * time.Second, 10 * time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			bucket := lateBucket(lag)
			s := objects.Patient(objects.Corrected(bucket), time.Minute, nil)
			succeed(t, s.Create(t.Context(), "a", nil))
			succeed(t, objects.AwaitListed(t.Context(), s, "a"))
			wantWalk(t, bucket, "a")
		})
	}
}

func TestBucketThatListsAtOnceCostsNothingMore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bucket, began := lateBucket(0), time.Now()
		s := objects.Corrected(bucket)
		succeed(t, s.Create(t.Context(), "a/1", nil))
		succeed(t, s.Create(t.Context(), "a/2", nil))
		succeed(t, s.Delete(t.Context(), "a/1"))
		wantWalk(t, s, "a/2")
		succeed(t, objects.AwaitListed(t.Context(), s, "a/2"))
		if n := bucket.Counts(); n.Reads > 0 || time.Since(began) != 0 {
			t.Errorf("%+v after %v", n, time.Since(began))
		}
	})
}
