package store

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/commitlog"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
)

// An inPlaceRig is a store with 80 messages of TopicTest, of which 50 lie in its first log file.
// Their tags Aa and BB take turns and have one hash, so a filter has to look at each record.
type inPlaceRig struct {
	*Store
	t         *testing.T
	firstFile string
}

func newInPlaceRig(t *testing.T, fsys vfs.FS) *inPlaceRig {
	dir := t.TempDir()
	s, err := Open(t.Context(), dir, smallOptions(fsys, newClock()).with(func(o *Options) {
		o.CommitLogFileSize, o.MaxMessageSize, o.Flush, o.DiskWarningPercent = 256<<10, 64<<10, FlushAsync, 100
	}))
	must(t, err)
	t.Cleanup(func() { s.Close() }) // some tests corruption its files
	for i := range 80 {
		mustPut(t, s, testMessage(strings.Repeat(string(rune('A'+i%26)), 5100), message.PropTags, []string{"Aa", "BB"}[i%2]))
	}
	waitDispatched(t, s)
	must(t, s.log.Flush(t.Context()))
	return &inPlaceRig{s, t, filepath.Join(dir, "commitlog", "00000000000000000000")}
}

// read offers a Mapped to AppendRecords, and returns the bytes wherever they are.
func (r *inPlaceRig) read(topic string, offset message.QueueOffset, opts GetOptions) ([]byte, GetResult, *base.Mapped) {
	r.t.Helper()
	opts.Mapped = new(base.Mapped)
	r.t.Cleanup(opts.Mapped.Release)
	buf, res, err := r.AppendRecords(nil, topic, 0, offset, opts)
	if err != nil || len(buf) > 0 && opts.Mapped.Len() > 0 {
		r.t.Fatalf("%d bytes are copied and %d mapped: %v", len(buf), opts.Mapped.Len(), err)
	}
	buf, _ = opts.Mapped.AppendTo(buf, 0)
	return buf, res, opts.Mapped
}

// wantNoPin fails if something would keep a change of the log waiting.
func (r *inPlaceRig) wantNoPin() {
	r.t.Helper()
	done := make(chan error, 1)
	go func() { done <- r.log.Rewrite(r.log.End()-1, nil) }()
	r.await(done)
}

func (r *inPlaceRig) await(done <-chan error) {
	r.t.Helper()
	select {
	case err := <-done:
		must(r.t, err)
	case <-time.After(20 * time.Second):
		r.t.Fatal("a change of the log still waits")
	}
}

// recordFunc is a filter that looks only at records.
type recordFunc func(v *message.View) bool

func (recordFunc) MatchUnit(message.TagsCode) bool    { return true }
func (f recordFunc) MatchRecord(v *message.View) bool { return f(v) }

type roomFor int

func (r roomFor) Fits(bytes int) bool { return bytes <= int(r) }

func TestRecordsInPlaceEqualCopies(t *testing.T) {
	r, onMemfs := newInPlaceRig(t, vfs.OS()), newInPlaceRig(t, memfs.New())
	for i := range 64 {
		mustPut(t, r.Store, toTopic([]string{"Small", "Between"}[i%2], "small"))
	}
	waitDispatched(t, r.Store)
	for _, c := range []struct {
		name            string
		rig             *inPlaceRig
		topic           string
		offset          message.QueueOffset
		opts            GetOptions
		records, pieces int
	}{
		{"neighbours are one piece", r, "TopicTest", 3, GetOptions{}, 32, 1},
		{"a filter leaves gaps", r, "TopicTest", 0, GetOptions{Max: 10, Filter: Tags("BB")}, 10, 10},
		{"a filter takes nothing", r, "TopicTest", 60, GetOptions{Filter: recordFunc(func(*message.View) bool { return false })}, 0, 0},
		{"the memory for a copy bounds the read", r, "TopicTest", 0, GetOptions{Room: roomFor(16 << 10)}, 3, 1},
		{"records of two files are copied", r, "TopicTest", 40, GetOptions{}, 32, 0},
		{"short pieces are copied", r, "Small", 0, GetOptions{}, 32, 0},
		{"a file system in memory is copied", onMemfs, "TopicTest", 0, GetOptions{}, 32, 0},
	} {
		wantBytes, want, err := c.rig.AppendRecords(nil, c.topic, 0, c.offset, c.opts)
		must(t, err)
		gotBytes, got, mapped := c.rig.read(c.topic, c.offset, c.opts)
		if !bytes.Equal(gotBytes, wantBytes) || !reflect.DeepEqual(got, want) || len(got.Records) != c.records || len(mapped.Pieces()) != c.pieces {
			t.Errorf("%s: %d records, %d bytes, %d pieces; the copy has %d bytes", c.name, len(got.Records), len(gotBytes), len(mapped.Pieces()), len(wantBytes))
		}
		if c.pieces > 0 {
			mapped.Release()
		}
		c.rig.wantNoPin()
	}
	var mapped base.Mapped
	if got, err := r.Get("TopicTest", 0, 0, GetOptions{Mapped: &mapped}); err != nil || len(got.Records) != 32 || mapped.Len() != 0 {
		t.Errorf("Get has left %d bytes in the log: %v", mapped.Len(), err)
	}
}

func TestChangesOfTheLogWaitForRecordsInPlace(t *testing.T) {
	for name, change := range map[string]func(r *inPlaceRig, at message.PhysicalOffset) error{
		"cut": func(r *inPlaceRig, at message.PhysicalOffset) error {
			r.Replication().Follow()
			_, err := r.Replication().Cut(r.t.Context(), at)
			return err
		},
		"replace": func(r *inPlaceRig, at message.PhysicalOffset) error { return r.log.Replace(at, make([]byte, 200)) },
		"rewrite": func(r *inPlaceRig, at message.PhysicalOffset) error { return r.log.Rewrite(at, make([]byte, 200)) },
	} {
		t.Run(name, func(t *testing.T) {
			r := newInPlaceRig(t, vfs.OS())
			at := positionOf(t, r.Store, 20)
			verified, _, mapped := r.read("TopicTest", 0, GetOptions{})
			done := make(chan error, 1)
			go func() { done <- change(r, at) }()
			// Once the change waits, reads copy: they neither wait for it nor starve it.
			for copies := false; !copies; time.Sleep(time.Millisecond) {
				if len(done) > 0 {
					t.Fatal("the change has not waited:", <-done)
				}
				got, _, other := r.read("TopicTest", 0, GetOptions{Max: 5})
				copies = len(got) > 0 && other.Len() == 0
				other.Release()
			}
			if now, _ := mapped.AppendTo(nil, 0); !bytes.Equal(now, verified) {
				t.Error("the records have changed since their check")
			}
			mapped.Release()
			r.await(done)
		})
	}
}

func TestRecordsInPlaceOutliveTheirFile(t *testing.T) {
	r := newInPlaceRig(t, vfs.OS())
	verified, _, mapped := r.read("TopicTest", 0, GetOptions{})
	if removed, err := r.log.RemoveFront(1, func(commitlog.FileInfo) bool { return true }); err != nil || len(removed) != 1 {
		t.Fatal(removed, err)
	}
	mustClose(t, r.Store)
	if now, ok := mapped.AppendTo(nil, 0); !ok || !bytes.Equal(now, verified) {
		t.Error("the records went with their file")
	}
	mapped.Release()
	if maps, err := os.ReadFile("/proc/self/maps"); err != nil || bytes.Contains(maps, []byte(r.firstFile)) {
		t.Errorf("the deleted file is still mapped: %v", err)
	}
}

func TestDamageAmongRecordsInPlace(t *testing.T) {
	for name, hasReplica := range map[string]bool{"skipped": false, "restored": true} {
		t.Run(name, func(t *testing.T) {
			r := newInPlaceRig(t, vfs.OS())
			want, valid, err := r.AppendRecords(nil, "TopicTest", 0, 0, GetOptions{Max: 33})
			must(t, err)
			at, size, damaged := positionOf(t, r.Store, 7), len(valid.Records[7].Bytes), 0
			f, err := os.OpenFile(r.firstFile, os.O_WRONLY, 0)
			must(t, err)
			_, err = f.WriteAt([]byte("?"), int64(at)+300)
			must(t, errors.Join(err, f.Close()))
			if hasReplica {
				restoreFrom(r.Store, func(context.Context, message.PhysicalOffset) []byte { return valid.Records[7].Bytes })
				want = want[:32*size]
			} else {
				want, damaged = slices.Concat(want[:7*size], want[8*size:]), 1
			}
			got, res, _ := r.read("TopicTest", 0, GetOptions{})
			if !bytes.Equal(got, want) || len(res.Damaged) != damaged || !bytes.Equal(res.Records[0].Bytes, want[:size]) {
				t.Errorf("%d bytes, want %d; damaged: %v", len(got), len(want), res.Damaged)
			}
			r.wantNoPin()
		})
	}
}

// The filter shortens the file, so that its pages vanish after they were found cached.
func TestFaultAmongRecordsInPlace(t *testing.T) {
	// In real time the filter looks like a slow read, and records that may be read ahead are copied.
	synctest.Test(t, testFaultAmongRecordsInPlace)
}

func testFaultAmongRecordsInPlace(t *testing.T) {
	r := newInPlaceRig(t, vfs.OS())
	want, _, err := r.AppendRecords(nil, "TopicTest", 0, 0, GetOptions{Max: 12})
	must(t, err)
	shortenTo := func(size int64) Filter {
		return recordFunc(func(v *message.View) bool {
			must(t, os.Truncate(r.firstFile, size))
			return v.Body()[0] != 0
		})
	}
	got, res, _ := r.read("TopicTest", 0, GetOptions{Filter: shortenTo(64 << 10)})
	if !bytes.Equal(got, want) || res.NextOffset != 12 || len(res.Damaged) > 0 {
		t.Errorf("a fault in the check: %d bytes up to offset %d, damaged: %v", len(got), res.NextOffset, res.Damaged)
	}
	r.wantNoPin()

	var mapped base.Mapped
	_, res, err = r.AppendRecords(nil, "TopicTest", 0, 0, GetOptions{Filter: shortenTo(0), Mapped: &mapped})
	if !errors.Is(err, vfs.ErrFault) || res.NextOffset != 0 || mapped.Len() != 0 {
		t.Errorf("a fault in the filter: %d bytes up to offset %d: %v", mapped.Len(), res.NextOffset, err)
	}
	r.wantNoPin()
}

func TestFilterPanicReleasesRecordsInPlace(t *testing.T) {
	r := newInPlaceRig(t, vfs.OS())
	defer func() {
		if recover() != "filter" {
			t.Error("the filter's panic has not reached the caller")
		}
		r.wantNoPin()
	}()
	r.read("TopicTest", 0, GetOptions{Filter: &panicAt{3}})
}
