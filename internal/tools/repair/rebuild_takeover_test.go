package repair

import (
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/storage/checkpoint"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func tinyOptions(fsys vfs.FS) store.Options {
	return store.Options{FS: fsys, Now: now2024, CommitLogFileSize: 1 << 16, ConsumeQueueFileSize: 200, IndexSlots: 10, IndexEntries: 20, CleanInterval: -1}
}

// stoppedJavaBroker returns a disk with the clean stop of a Java broker in /s, which had the topics A, B and K.
// The directories in lost are removed.
func stoppedJavaBroker(t *testing.T, lost ...string) *memfs.FS {
	disk := memfs.NewCrashable(1)
	s, err := store.Open(t.Context(), "/s", new(tinyOptions(disk)))
	must(t, err)
	for _, topic := range []string{"A", "B", "K"} {
		_, err := s.Put(t.Context(), &message.Message{Topic: topic, Body: []byte("x")})
		must(t, err)
	}
	must(t, s.Close())
	f, err := checkpoint.Open(disk, "/s/checkpoint", now2024)
	must(t, err)
	times, _ := f.Load()
	must(t, f.Save(times, nil))
	must(t, f.Close())
	for _, name := range append(lost, "config") {
		must(t, vfs.RemoveAll(disk, "/s/"+name))
	}
	return disk.CrashClone(memfs.KeepAll)
}

// topicsAfterAStart opens a store, and lists the topics that have messages.
func topicsAfterAStart(t *testing.T, disk vfs.FS, dir string) string {
	s, err := store.Open(t.Context(), dir, new(tinyOptions(disk)))
	must(t, err)
	defer s.Close()
	var topics []string
	for _, q := range s.Queues() {
		if q.MaxOffset > q.MinOffset {
			topics = append(topics, q.Topic)
		}
	}
	return strings.Join(topics, " ")
}

func TestPartialRebuildOfJavasStoreDeletesNoOtherTopic(t *testing.T) {
	a, b := RebuildOptions{Topic: "A"}, RebuildOptions{Topic: "B"}
	for name, c := range map[string]struct {
		lost     string
		rebuilds []RebuildOptions
		want     string
	}{
		"no directory of queues":  {"consumequeue", []RebuildOptions{a}, "A B K"},
		"no queue":                {"consumequeue/A consumequeue/B consumequeue/K", []RebuildOptions{a}, "A B K"},
		"no checkpoint":           {"checkpoint consumequeue/B", []RebuildOptions{{Index: true}}, "A B K"},
		"one topic after another": {"consumequeue/A consumequeue/B", []RebuildOptions{a, b}, "A B K"},
		"the other was deleted":   {"consumequeue/A consumequeue/B", []RebuildOptions{a}, "A K"},
		"all but a deleted topic": {"consumequeue/B", []RebuildOptions{{}}, "A K"},
	} {
		for _, inPlace := range []bool{true, false} {
			disk, dir := stoppedJavaBroker(t, strings.Fields(c.lost)...), "/s"
			for _, o := range c.rebuilds {
				o.Dir, o.Store = dir, tinyOptions(disk)
				if !inPlace {
					dir += "n"
					o.Out = dir
				}
				if _, err := Rebuild(t.Context(), o); err != nil {
					t.Fatalf("%s, in place %t: %v", name, inPlace, err)
				}
			}
			if got := topicsAfterAStart(t, disk, dir); got != c.want {
				t.Errorf("%s, in place %t: got %q, want %q", name, inPlace, got, c.want)
			}
		}
	}
}

func TestCrashInARebuildOfJavasStoreDeletesNoTopic(t *testing.T) {
	for _, lost := range [][]string{nil, {"consumequeue"}} {
		disk := stoppedJavaBroker(t, lost...)
		for k, crashed := 0, true; crashed; k++ {
			mem := disk.CrashClone(memfs.KeepAll)
			fault := faultfs.CrashAt(mem, k)
			_, err := Rebuild(t.Context(), RebuildOptions{Dir: "/s", Topic: "A", Store: tinyOptions(fault)})
			if crashed = fault.Crashed(); !crashed {
				must(t, err)
			}
			for _, image := range []*memfs.FS{mem.CrashClone(memfs.LoseUnsynced), mem.CrashClone(memfs.KeepAll)} {
				if got := topicsAfterAStart(t, image, "/s"); got != "A B K" {
					t.Fatalf("lost %q, operation %d: got %q", lost, k, got)
				}
			}
		}
	}
}
