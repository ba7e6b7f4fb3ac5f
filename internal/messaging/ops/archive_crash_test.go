package ops

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
)

// A powerCut is what is left of a directory with its archive, and what had been promised by then.
type powerCut struct {
	name string
	left *memfs.FS
	// These are offsets. Each message has its offset as its body.
	synced              int64 // in all topics
	purged, mayBePurged int64 // in T
	mayBeRead           int64 // in Kept
}

var powerCutTopics = []string{"T", "Kv", "Kept"}

func startWithOwnArchive(t *testing.T, fs vfs.FS) *archiveRig {
	return startArchiveRig(t, nil, compactsSoon, func(o *options) { o.FS, o.archive = fs, nil })
}

// sendToAll sends n messages to each topic. Those at odd offsets have the same key.
func (r *archiveRig) sendToAll(n int) {
	for _, topic := range slices.Repeat(powerCutTopics, n) {
		_, next := r.QueueRange(topic, 0)
		key := fmt.Sprint("k", next)
		if next%2 == 1 {
			key = "odd"
		}
		r.sendTo(topic, 0, fmt.Sprint(next), message.PropKeys, key)
	}
	r.want(r.env.Store.Sync(r.t.Context()), nil)
}

func TestPowerCutAtEveryWriteWithAnArchive(t *testing.T) {
	var cuts []powerCut
	var ended time.Time
	synctest.Test(t, func(t *testing.T) { cuts, ended = collectPowerCuts(t), time.Now() })
	for i := 0; i < len(cuts); i += tier.Stride(29, 29) {
		synctest.Test(t, func(t *testing.T) {
			time.Sleep(time.Until(ended))
			cuts[i].check(startWithOwnArchive(t, cuts[i].left))
		})
	}
	t.Log(len(cuts), "power cuts")
}

// collectPowerCuts copies, compacts, expires and purges, and returns a cut for each write.
func collectPowerCuts(t *testing.T) (cuts []powerCut) {
	disk := memfs.NewCrashable(1)
	fs := faultfs.New(disk)
	r := startWithOwnArchive(t, fs)
	defer r.stop()
	r.groupWith("Keeps", "+keep.unread=true,+keep.unread.topics=Kept")
	r.createTopic("Kept", 1)
	r.createTopic("Kv", 1, changing(compaction))
	r.createTopic("T", 1, changing("+reserve.time=9999999999"))

	var mu sync.Mutex
	var synced, purged, mayBePurged, mayBeRead atomic.Int64
	fs.Inject(faultfs.Rule{Ops: faultfs.OpMutating, Hook: func(c faultfs.Call) {
		mu.Lock()
		defer mu.Unlock()
		policy := memfs.Policies()[len(cuts)%len(memfs.Policies())]
		// Promises are read before the copy, and permissions after it.
		cut := powerCut{name: fmt.Sprint(policy, " before ", c), synced: synced.Load(), purged: purged.Load()}
		cut.left = disk.CrashClone(policy)
		cut.mayBePurged, cut.mayBeRead = mayBePurged.Load(), mayBeRead.Load()
		cuts = append(cuts, cut)
	}})
	for round := range 4 {
		r.sendToAll(2)
		end := synced.Add(2)
		if round == 2 { // some are only in the archive, some only in the log
			mayBePurged.Store(end)
			r.purge("T", end)
			purged.Store(end)
		}
		mayBeRead.Store(end - 2)
		r.commit("Keeps", "Kept", 0, end-2)
		r.expireLog()
	}
	r.wantLogFrom("Kv", 6)
	return cuts
}

// check also makes sure that the broker continues copying and compacting.
func (c powerCut) check(r *archiveRig) {
	r.pass(time.Second)
	firstOfT, _ := r.QueueRange("T", 0)
	firstKept, _ := r.QueueRange("Kept", 0)
	if int64(firstOfT) < c.purged || int64(firstOfT) > c.mayBePurged || int64(firstKept) > c.mayBeRead {
		r.t.Fatalf("%s: T begins at %d, and Kept at %d", c.name, firstOfT, firstKept)
	}
	c.checkTopic(r, "T", firstOfT, false)
	c.checkTopic(r, "Kept", firstKept, false)
	c.checkTopic(r, "Kv", 0, false)

	r.sendToAll(2)
	r.want(r.DeleteGroup("Keeps", true), nil)
	r.expireLog()
	_, end := r.QueueRange("T", 0)
	r.wantLogFrom("T", end)
	c.checkTopic(r, "T", message.QueueOffset(c.mayBePurged), true)
	c.checkTopic(r, "Kv", 0, true)
	if status := r.Archive().Status(); status.Dropped > 0 || strings.Contains(r.archiveID(), metadata.ArchiveIDSeparator) {
		r.t.Fatalf("%s: the archive %s has the status %+v", c.name, r.archiveID(), status)
	}
}

func (c powerCut) checkTopic(r *archiveRig, topic string, from message.QueueOffset, compacted bool) {
	_, end := r.QueueRange(topic, 0)
	got, want := r.drain(from, func(req *PullRequest) { req.Topic = topic }), []string(nil)
	for off := from; off < end; off++ {
		replaced := topic == "Kv" && off%2 == 1 && off+2 < end
		if body := fmt.Sprint(off); !replaced || !compacted && slices.Contains(got, body) {
			want = append(want, body)
		}
	}
	if int64(end) < c.synced || !slices.Equal(got, want) {
		r.t.Fatalf("%s: %s has %v, want %v; %d were synced", c.name, topic, got, want, c.synced)
	}
}
