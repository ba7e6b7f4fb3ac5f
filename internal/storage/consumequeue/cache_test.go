package consumequeue

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/storage/mappedfile"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/message"
)

// described returns all that opening finds.
func described(t *testing.T, opt Options, discardFrom message.PhysicalOffset) string {
	table, report, err := OpenTable(t.Context(), opt, discardFrom)
	if err != nil {
		return err.Error()
	}
	defer table.Discard()
	text := fmt.Sprintf("%+v", report)
	for q := range table.All() {
		text += fmt.Sprintln(q, stateOf(q), q.minPhysical, q.trimDue, content(t, q))
	}
	return text
}

// readsQueues reports whether opening opens a file of a queue.
func readsQueues(t *testing.T, opt Options) bool {
	fsys := faultfs.New(vfs.OS())
	opt.FS = fsys
	table, _ := openTable(t, opt, all)
	table.Discard()
	return fsys.Count(faultfs.OpOpen, "0*").Calls > 0
}

func TestCacheHidesNoChange(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("no change times")
	}
	const size = 4 * UnitSize
	first, last := "q/T/0/"+mappedfile.FileName(0), "q/T/0/"+mappedfile.FileName(size)
	write := func(name string, us ...Unit) error {
		data := append(appendUnits(us...), make([]byte, size)...)[:size]
		return errors.Join(os.MkdirAll(filepath.Dir(name), 0o755), os.WriteFile(name, data, 0o644))
	}
	for name, change := range map[string]func() error{
		"nothing":            func() error { return nil },
		"topic removed":      func() error { return os.RemoveAll("q/T") },
		"queue removed":      func() error { return os.RemoveAll("q/T/0") },
		"first file removed": func() error { return os.Remove(first) },
		"file cut":           func() error { return os.Truncate(last, UnitSize) },
		"unit zeroed":        func() error { return write(last, unit(4)) },
		"file added":         func() error { return write("q/T/0/" + mappedfile.FileName(2*size)) },
		"queue added":        func() error { return write("q/T/1/"+mappedfile.FileName(0), unit(9)) },
		"foreign name":       func() error { return write("q/T/0/notes") },
		"cache cut":          func() error { return os.Truncate(CacheFile, 50) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			must(t, errors.Join(write(first, units(0, 4)...), write(last, units(4, 6)...)))
			plain, cached := Options{Dir: "q"}, Options{Dir: "q", CacheKey: 7}
			table, _ := openTable(t, cached, all)
			defer table.Discard()
			for start := time.Now(); readsQueues(t, cached); { // until the clock of the file system has ticked
				if must(t, table.SaveCache(t.Context(), 7)); time.Since(start) > time.Minute {
					t.Fatal("the cache is not used")
				}
			}
			if !readsQueues(t, Options{Dir: "q", CacheKey: 8}) {
				t.Error("the cache of another checkpoint is used")
			}
			must(t, change())
			for _, when := range []string{"after", "before"} {
				for _, from := range []message.PhysicalOffset{all, unit(5).Physical} {
					if got, want := described(t, cached, from), described(t, plain, from); got != want {
						t.Errorf("changed %s saving: got %s, want %s", when, got, want)
					}
				}
				must(t, table.SaveCache(t.Context(), 7))
			}
		})
	}
}

func FuzzCache(f *testing.F) {
	seed := encodeCache(1, []listedTopic{{name: "T", stamp: 1, queues: []listedQueue{{topic: "T", files: []listed{{0, 80}}}}}})
	f.Add(seed[:len(seed)-crc32.Size])
	f.Fuzz(func(t *testing.T, data []byte) {
		sealed := binary.BigEndian.AppendUint32(slices.Clip(data), crc32.ChecksumIEEE(data))
		for _, topic := range decodeCache(sealed, 1) {
			for _, l := range decodeTopic(topic.entry).queues {
				if len(l.files) == 0 || l.files[len(l.files)-1].start < 0 {
					t.Fatalf("files %v", l.files)
				}
			}
		}
		if sealed[len(sealed)/2]++; decodeCache(sealed, 1) != nil {
			t.Error("a damaged file is accepted")
		}
	})
}
