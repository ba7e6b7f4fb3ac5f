package store

import (
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/storage/checkpoint"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
)

const liteC = "%LMQ%$Talk$c"

// leftByJava returns a store without a checkpoint of ours and without the queues of some topics.
// The lite topic a is an hour older than b and c.
func leftByJava(t *testing.T, crashed bool, missing ...string) *memfs.FS {
	disk, clock := memfs.NewCrashable(1), newClock()
	clock.add(-2 * time.Hour)
	s := mustOpen(t, lightOptions(disk, false).with(func(o *Options) { o.Now = clock.now }))
	mustPut(t, s, toTopic("Talk", "0", message.PropInnerMultiDispatch, liteA))
	clock.add(time.Hour)
	mustPut(t, s, toTopic("Talk", "1", message.PropInnerMultiDispatch, liteB+","+liteC))
	mustClose(t, s)
	for _, topic := range missing {
		removeAll(t, disk, testDir+"/consumequeue/"+topic)
	}
	must(t, disk.SyncDir(testDir+"/consumequeue"))
	f, err := checkpoint.Open(disk, testDir+"/checkpoint", clock.now)
	must(t, err)
	v, _ := f.Load()
	must(t, f.Save(v, nil))
	must(t, f.Close())
	if crashed {
		must(t, checkpoint.CreateAbort(disk, testDir, 1))
	}
	return disk
}

func TestLiteTopicsThatJavaExpiredStayRemoved(t *testing.T) {
	for name, c := range map[string]struct {
		crashed bool
		missing []string
		want    string
	}{
		"expired":                        {false, []string{liteA, liteB}, "c[1]"},
		"too young to survive the crash": {true, []string{liteA, liteB}, "b[1] c[1]"},
		"all queues were lost":           {false, []string{liteA, liteB, liteC, "Talk"}, "a[0] b[1] c[1]"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			disk := leftByJava(t, c.crashed, c.missing...)
			for k, crashed := 0, true; crashed; k++ {
				mem := disk.CrashClone(memfs.KeepAll)
				fault := faultfs.CrashAt(mem, k)
				if s, err := Open(t.Context(), testDir, lightOptions(fault, false)); err == nil {
					s.abandon()
				}
				crashed = fault.Crashed()
				for _, image := range []*memfs.FS{mem.CrashClone(memfs.LoseRandomPages), mem} {
					s := openLight(t, image, false)
					// A crash before the removals are saved leaves abort, so the young one comes back.
					if got := lightContent(t, s); got != c.want && !(crashed && got == "b[1] "+c.want) {
						t.Fatalf("operation %d: %q, want %q", k, got, c.want)
					}
					mustClose(t, s)
				}
			}
		})
	}
}

func TestLiteTopicThatJavaExpiredBeginsAgain(t *testing.T) {
	disk := leftByJava(t, false, liteA)
	s := openLight(t, disk, false)
	mustPut(t, s, toTopic("Talk", "new", message.PropInnerMultiDispatch, liteA))
	mustClose(t, s)
	checkStore(t, disk)
	removeAll(t, disk, testDir+"/consumequeue")
	wantLight(t, openLight(t, disk, false), "a[new] b[1] c[1]")
}
