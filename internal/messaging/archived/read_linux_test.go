package archived

import (
	"bytes"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// watchedQueues opens the files of consume queues through a faultfs. The log keeps the mappings of
// the operating system, since only those are read in place.
type watchedQueues struct {
	vfs.FS
	queues *faultfs.FS
}

func (w watchedQueues) Open(name string, mode vfs.Mode) (vfs.File, error) {
	if strings.Contains(name, "consumequeue") {
		return w.queues.Open(name, mode)
	}
	return w.FS.Open(name, mode)
}

// withRecordsInPlace runs f with a topic T that has the offsets before 10 only in its archive, and two
// messages in the log that are large enough to be read in place.
func withRecordsInPlace(t *testing.T, f func(r *rig, queues *faultfs.FS)) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		r, queues := newRig(t, nil, objects.Dir(memfs.New(), "/archive")), faultfs.New(vfs.OS())
		r.dir, r.fs = dir, watchedQueues{vfs.OS(), queues}
		r.open()
		r.update("T", forADay)
		r.archiveNumbers(0, 10)
		r.put("Other", "", strings.Repeat("x", 9<<10)) // it begins a file, and leaves room for both
		for _, letter := range []string{"a", "b"} {
			r.put("T", letter, strings.Repeat(letter, 3<<10))
		}
		r.restart() // the units leave memory
		r.check(r.Await(background, "T", 0, 0))
		f(r, queues)
	})
}

func TestReadInPlaceEqualsACopy(t *testing.T) {
	withRecordsInPlace(t, func(r *rig, _ *faultfs.FS) {
		for offset, inPlace := range map[message.QueueOffset]bool{0: false, 10: true, 12: false} {
			wantBytes, want, err := r.AppendRecords(nil, "T", 0, offset, store.GetOptions{})
			r.check(err)
			var mapped base.Mapped
			gotBytes, got, err := r.AppendRecords(nil, "T", 0, offset, store.GetOptions{Mapped: &mapped})
			r.check(err)
			gotBytes, _ = mapped.AppendTo(gotBytes, 0)
			if !bytes.Equal(gotBytes, wantBytes) || !reflect.DeepEqual(got, want) || (mapped.Len() > 0) != inPlace {
				r.t.Errorf("at %d: %d bytes, %d of them in place, of the offsets %d to %d; the copy has %d bytes, of %d to %d",
					offset, len(gotBytes), mapped.Len(), got.MinOffset, got.MaxOffset, len(wantBytes), want.MinOffset, want.MaxOffset)
			}
			mapped.Release()
		}
	})
}

func TestNoLookUpFollowsAReadInPlace(t *testing.T) {
	withRecordsInPlace(t, func(r *rig, queues *faultfs.FS) {
		var mapped base.Mapped
		defer mapped.Release()
		calls := queues.Inject(faultfs.Rule{Ops: faultfs.OpOpen | faultfs.OpRead, Hook: func(call faultfs.Call) {
			if mapped.Len() > 0 {
				r.t.Errorf("a cut of the log would wait for %v", call)
			}
		}})
		defer calls.Remove()
		_, _, err := r.AppendRecords(nil, "T", 0, 10, store.GetOptions{Mapped: &mapped})
		if err != nil || mapped.Len() == 0 || calls.Hits() == 0 {
			r.t.Errorf("%d bytes are in place after %d calls for the queue: %v", mapped.Len(), calls.Hits(), err)
		}
	})
}
