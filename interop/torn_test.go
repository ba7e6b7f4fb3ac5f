//go:build interop

package interop

import (
	"testing"

	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/store"
)

// TestJavaReadsTornRecord: the writer is killed while it copies a record into the
// log. Java reads all that was promised, and we remove the record afterwards.
func TestJavaReadsTornRecord(t *testing.T) {
	tears := map[string]func(rec []byte){
		// A long copy stores its first bytes last.
		"head and body": func(rec []byte) { clear(rec[:32]); clear(rec[len(rec)/2:]) },
		"body":          func(rec []byte) { clear(rec[len(rec)/2:]) },
		"properties":    func(rec []byte) { clear(rec[len(rec)-5:]) },
	}
	for _, version := range []string{"4.9.4", "5.4.0"} {
		for name, tear := range tears {
			t.Run(version+"/"+name, func(t *testing.T) {
				t.Parallel()
				dir, h := t.TempDir(), &history{wide: wide(version)}
				killInPut(t, dir, h, tear)
				removeEmptyFiles(t, dir, version)
				if readByBoth(t, version, dir, h) == 0 {
					t.Error("opening removed nothing")
				}
			})
		}
	}
}

// killInPut leaves a store in dir whose writer died during a put of a long
// record. tear zeroes the bytes of that record that were not written.
func killInPut(t *testing.T, dir string, h *history, tear func(rec []byte)) {
	t.Helper()
	const last = kinds + 5 // the second long record, still in the first log file
	mem := memfs.NewCrashable(1)
	o := options(crashedDir, small())
	o.FS = mem
	s, err := store.Open(t.Context(), crashedDir, o)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	put := func(i int) ack {
		a, err := putWorkload(t.Context(), s, 1, i, h.wide)
		if err != nil {
			t.Fatal(err)
		}
		return a
	}
	for i := range last {
		h.ours = append(h.ours, put(i))
	}
	if err := s.WaitDispatched(t.Context()); err != nil {
		t.Fatal(err)
	}
	copyOut(t, mem.CrashClone(memfs.KeepAll), crashedDir, dir)
	at := put(last).PhysicalOffset
	rec, err := s.RecordAt(at)
	if err != nil {
		t.Fatal(err)
	}
	tear(rec)
	patchLog(t, dir, small(), at, rec)
}
