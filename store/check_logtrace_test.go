package store_test

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/storage/check"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

func TestLostPropertiesAreTheRecordsFinding(t *testing.T) {
	tag := fmt.Sprintf(`tags code %d, that of tag "paid"`, message.HashTags("paid"))
	key := func(i int) string { return fmt.Sprint(message.IndexKeyHash("T", fmt.Sprint("k", i))) }
	for _, tc := range []struct {
		name         string
		opts         store.Options
		victim, kept int // kept: bytes of the properties
		rule         string
		want         []string
	}{
		{"last", store.Options{}, 4, 0, "log.torn", []string{"T/0 offset 4", tag, key(4)}},
		{"last, alone in its file", store.Options{CommitLogFileSize: 4096}, 4, 0, "log.torn", []string{tag, key(4)}},
		{"last, key kept", store.Options{}, 4, 8, "log.torn", []string{tag}},
		{"middle", store.Options{NoPropertyCRC: true}, 2, 0, "log.properties", []string{"T/0 offset 2", tag, key(2)}},
		{"middle, half a key", store.Options{NoPropertyCRC: true}, 2, 6, "log.properties", []string{tag, key(2)}},
		{"queue extension", store.Options{QueueExt: true}, 4, 0, "log.torn", []string{tag}},
		{"batch queue", store.Options{IsBatchTopic: func(string) bool { return true }}, 4, 0, "log.torn", []string{tag}},
		{"light queue", store.Options{LightQueues: true}, 4, 0, "log.torn", []string{tag, "%LMQ%a offset 4"}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			o := tc.opts
			o.FS, o.CommitLogFileSize, o.IndexSlots, o.IndexEntries = memfs.New(), cmp.Or(o.CommitLogFileSize, 8192), 16, 100
			s, err := store.Open(t.Context(), "/s", &o)
			must(err)
			var victim message.Ext
			for i := range 5 {
				props := []string{"KEYS", fmt.Sprint("k", i), "TAGS", "paid"}
				if o.LightQueues {
					props = append(props, message.PropInnerMultiDispatch, "%LMQ%a")
				}
				res, err := s.Put(t.Context(), &message.Message{Topic: "T", Body: make([]byte, 850), Properties: message.NewProperties(props...)})
				must(err)
				if i == tc.victim {
					victim, err = s.MessageAt(res.PhysicalOffset)
					must(err)
				}
			}
			must(s.Close())
			off, lost := int64(victim.PhysicalOffset)%o.CommitLogFileSize, len(victim.Properties)-tc.kept
			file := fmt.Sprintf("commitlog/%020d", int64(victim.PhysicalOffset)-off)
			f, err := o.FS.Open("/s/"+file, vfs.ReadWrite)
			must(err)
			_, err = f.WriteAt(make([]byte, lost), off+int64(victim.StoreSize)-int64(lost))
			must(errors.Join(err, f.Close()))

			var got []check.Finding
			_, err = check.Run(t.Context(), check.Options{FS: o.FS, Dir: "/s"}, func(f check.Finding) {
				if strings.Contains(f.Repair, "rebuild") || strings.Contains(f.Repair, "opening the store fixes") {
					t.Errorf("%v advises: %s", f, f.Repair)
				}
				if f.Severity == check.Error {
					got = append(got, f)
				}
			})
			must(err)
			if len(got) != 1 || got[0].Rule != tc.rule || got[0].File != file || got[0].Offset != off {
				t.Fatalf("got %v, want %s at %s@%d", got, tc.rule, file, off)
			}
			for _, want := range tc.want {
				if !strings.Contains(got[0].Detail, want) {
					t.Errorf("%q lacks %q", got[0].Detail, want)
				}
			}
		})
	}
}

// A file that ends inside a record has lost the message, not just its properties.
func TestFileCutInProperties(t *testing.T) {
	fsys := memfs.New()
	s, err := store.Open(t.Context(), "/s", &store.Options{FS: fsys, CommitLogFileSize: 4096, IndexSlots: 16, IndexEntries: 100})
	if err != nil {
		t.Fatal(err)
	}
	var last store.PutResult
	for range 10 { // into the third file
		if last, err = s.Put(t.Context(), &message.Message{Topic: "T", Body: make([]byte, 850), Properties: message.NewProperties("TAGS", "paid")}); err != nil {
			t.Fatal(err)
		}
	}
	f, err := fsys.Open(fmt.Sprintf("/s/commitlog/%020d", 8192), vfs.ReadWrite)
	if err = errors.Join(err, s.Close()); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(f.Truncate(int64(last.PhysicalOffset)%4096+int64(last.Size)-3), f.Close()); err != nil {
		t.Fatal(err)
	}
	for _, level := range []check.Level{check.Quick, check.Deep} {
		sum, err := check.Run(t.Context(), check.Options{FS: fsys, Dir: "/s", Level: level}, func(f check.Finding) {
			if f.Rule == "queue.pointer" || strings.Contains(f.Detail, "zeros") {
				t.Errorf("level %v: %v", level, f)
			}
		})
		if err != nil || sum.Lost != 1 {
			t.Errorf("level %v: %d messages lost, %v", level, sum.Lost, err)
		}
	}
}
