package archived

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/lifetime"
	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
)

func TestSlaveKeepsItsLogUntilItsMasterBeginsTheArchive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, memfs.NewCrashable(1), objects.Dir(memfs.New(), "/archive"))
		r.isSlave, r.hasReplicas = true, true
		r.open()
		r.update("T", forADay)
		r.send(0, 3)
		r.expireLog()
		if first, _, _ := r.Store.Store.QueueRange("T", 0); first != 0 {
			t.Errorf("the queue begins at %d, and nothing is archived", first)
		}
		r.NoteMaster(true)
		r.expireLog()
		if first, _, _ := r.Store.Store.QueueRange("T", 0); first != 3 {
			t.Errorf("under a Java master the queue begins at %d, want 3", first)
		}
	})
}

func TestHoldIsTheOldestUncopiedMessageOfAllQueues(t *testing.T) {
	for older := range int32(2) {
		withRig(t, forADay, func(r *rig) {
			config, _ := r.env.Topics.Get("T")
			wider := *config
			wider.ReadQueueNums, wider.WriteQueueNums, wider.Attributes = 2, 2, nil
			must(r.env.Topics.Update(wider))
			r.TopicsChanged()
			r.archiveNumbers(0, 3) // so the archives of the two queues end at different offsets

			var at [2]message.PhysicalOffset
			for _, id := range []int32{older, 1 - older} {
				at[id] = must(r.Put(background, &message.Message{Topic: "T", QueueID: id, Body: []byte("m")})).PhysicalOffset
			}
			r.check(r.Sync(background))
			r.pass(10 * time.Millisecond)
			want := lifetime.Hold{Kind: lifetime.Archive, Topic: "T", Who: r.topicOf("T").queue(older).String(), From: at[older]}
			if got := r.Holds(); len(got) != 1 || got[0] != want {
				r.t.Errorf("the holds are %+v, want %+v", got, want)
			}
			if got := fmt.Sprint(r.UncopiedFrom("T", 0), r.UncopiedFrom("T", 1)); got != fmt.Sprint(at[0], at[1]) {
				r.t.Errorf("the queues are uncopied from %s, want %v", got, at)
			}
		})
	}
}
