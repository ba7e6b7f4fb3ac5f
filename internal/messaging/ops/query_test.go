package ops

import (
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/store"
)

// TestQueryIsBounded: a result has at most MaxQueryBytes, and the rest comes with the next.
func TestQueryIsBounded(t *testing.T) {
	r := startRig(t, largeLog)
	for range 3 {
		r.sendTo("T", 0, strings.Repeat("z", 3<<20), "KEYS", "large")
	}
	opts := store.QueryOptions{To: math.MaxInt64, Max: 64}
	for _, want := range []int{2, 1} {
		found := must(r.Query(t.Context(), "T", "large", opts))
		got := records(found)
		if len(got) != want || len(found) > MaxQueryBytes {
			t.Fatalf("%d messages in %d bytes, want %d", len(got), len(found), want)
		}
		opts.Before = got[0].PhysicalOffset
	}
}

func TestQueryFailsWhileTheIndexLeavesMessagesOut(t *testing.T) {
	var disk *faultfs.FS
	r := startRig(t, func(o *options) {
		disk = faultfs.New(o.FS)
		o.FS, o.IndexEntries = disk, 8
	})
	defer disk.Clear()
	r.sendTo("T", 0, "first", "KEYS", "k", "UNIQ_KEY", "u")
	must(r.Query(t.Context(), "T", "k", store.QueryOptions{}))
	disk.Inject(faultfs.Rule{Ops: faultfs.OpCreate, Match: func(c faultfs.Call) bool { return strings.Contains(c.Name, "index/") }, Err: faultfs.ErrNoSpace})
	for range 10 {
		r.sendTo("T", 0, "later", "KEYS", "k")
	}
	_, err := r.Query(t.Context(), "T", "k", store.QueryOptions{Max: 64})
	r.want(err, faultfs.ErrNoSpace)
	if found := records(must(r.Query(t.Context(), "T", "u", store.QueryOptions{UniqueKey: true}))); len(found) != 1 {
		t.Errorf("the unique key gives %d messages, want 1", len(found))
	}
}

func TestDamagedRecordHidesNoArchivedMessageFromQuery(t *testing.T) {
	withArchive(t, "+reserve.time=24", func(r *archiveRig) {
		r.sendNumbers(0, 2)
		r.expireLog()
		r.sendNumbers(2, 4)
		r.wantLogFrom("T", 2)
		at, size := int64(must(r.env.Store.PhysicalOffsetOf("T", 0, 2))), r.env.Store.Replication().FileSize()
		f := must(r.opts.FS.Open(fmt.Sprintf("/store/commitlog/%020d", at-at%int64(size)), vfs.ReadWrite))
		defer f.Close()
		must(f.WriteAt([]byte("none"), at%int64(size)+4)) // the magic
		if got := r.found("all", store.QueryOptions{Max: 64}); got != "0 1 3" {
			t.Errorf("found %q, want all but 2", got)
		}
	})
}
