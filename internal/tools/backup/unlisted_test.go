package backup

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/internal/storage/objects/objectstest"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
)

func TestPruningHidesNoRestorePointHoweverLateTheListings(t *testing.T) {
	for _, lag := range []time.Duration{30 * time.Second, 10 * time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			disk, s, late := memfs.NewCrashable(1), newSource(t), time.Duration(0)
			// The restore points after the first are listed late, and the deletions at once.
			bucket := objectstest.Late(objects.Dir(disk, "/backup"), func(string) time.Duration { return late })
			writer, reader := targetOn(t, disk, disk), targetOn(t, disk, disk)
			writer.objects, reader.objects = objects.Corrected(bucket), objects.Corrected(bucket)
			for range 4 {
				s.put("T", 12)
				must(t, s.Sync(t.Context()))
				_, err := writer.Take(t.Context(), "/store", s.options())
				must(t, err)
				late = lag
			}
			late = 0
			_, err := writer.keepNewest(1)
			must(t, err)
			if from, to, err := reader.bounds(t.Context()); err != nil || from != 4 || to != 4 {
				t.Fatalf("the restore points are from %d to %d, %v", from, to, err)
			}
			reader.wantValid()
		})
	}
}

// Each command is a process of its own, and begins before listings show what the last one has done.
func TestCommandsFollowEachOtherWithinTheLagOfListings(t *testing.T) {
	for name, lag := range map[string]func(string) time.Duration{"even": objectstest.Evenly(3 * time.Second), "uneven": objectstest.Unevenly(3 * time.Second)} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk, s := memfs.NewCrashable(1), newSource(t)
				bucket, exact := objectstest.Late(objects.Dir(disk, "/backup"), lag), targetOn(t, disk, disk)
				command := func() *target {
					b := targetOn(t, disk, disk)
					b.objects = objects.Corrected(bucket)
					return b
				}
				wantPoints := func(oldest, newest int64) {
					t.Helper()
					from, to, err := command().bounds(t.Context())
					if n := len(command().points()); err != nil || from != oldest || to != newest || n != int(newest-oldest+1) {
						t.Fatalf("%d restore points from %d to %d, %v; want %d to %d", n, from, to, err, oldest, newest)
					}
					command().wantValid()
				}
				oldest := int64(1)
				for number := int64(1); number <= 12; number++ {
					s.put("T", 12)
					must(t, s.Sync(t.Context()))
					taken, err := command().Take(t.Context(), "/store", s.options())
					if err != nil || taken.Point.Number != number || len(taken.Notes) > 0 {
						t.Fatalf("restore point %d: %+v, %v", number, taken, err)
					}
					wantPoints(oldest, number)
					if number%4 == 0 {
						_, err := command().keepNewest(2)
						must(t, err)
						oldest = number - 1
						wantPoints(oldest, number)
					}
					time.Sleep(400 * time.Millisecond)
				}
				time.Sleep(3 * time.Second)
				_, err := command().keepNewest(2)
				must(t, err)
				exact.wantNoGarbage()
			})
		})
	}
}
