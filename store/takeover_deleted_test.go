package store

import (
	"fmt"
	"path"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/storage/checkpoint"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
)

// stoppedJavaBroker returns what a Java broker leaves after some steps: "T/0" sends the number of the
// step to that queue, and "-T" deletes a topic.
func stoppedJavaBroker(t *testing.T, clock *testClock, steps string) *memfs.FS {
	disk := memfs.NewCrashable(1)
	disk.SetNow(clock.now)
	s := mustOpen(t, smallOptions(disk, clock))
	for i, step := range strings.Fields(steps) {
		if topic, isDeletion := strings.CutPrefix(step, "-"); isDeletion {
			must(t, s.RemoveTopic(t.Context(), topic))
			continue
		}
		topic, id, _ := strings.Cut(step, "/")
		m := toTopic(topic, fmt.Sprint(i))
		m.QueueID = int32(id[0] - '0')
		mustPut(t, s, m)
		waitDispatched(t, s)
	}
	mustClose(t, s)
	removeAll(t, disk, testDir+"/config")
	f, err := checkpoint.Open(disk, testDir+"/checkpoint", clock.now)
	must(t, err)
	times, _ := f.Load()
	must(t, f.Save(times, nil))
	must(t, f.Close())
	must(t, disk.SyncDir(testDir))
	return disk
}

// allBodies lists the messages of each queue that has any.
func allBodies(t *testing.T, s *Store) string {
	var all []string
	for _, q := range s.Queues() {
		if q.MaxOffset > q.MinOffset {
			all = append(all, fmt.Sprintf("%s/%d%v", q.Topic, q.QueueID, bodies(t, s, q.Topic, q.QueueID, q.MinOffset)))
		}
	}
	return strings.Join(all, " ")
}

func TestTopicsThatJavaDeletedStayDeleted(t *testing.T) {
	remove := func(name string) func(*testing.T, vfs.FS) {
		return func(t *testing.T, disk vfs.FS) { removeAll(t, disk, testDir+"/"+name) }
	}
	crash := func(t *testing.T, disk vfs.FS) { must(t, checkpoint.CreateAbort(disk, testDir, 1)) }
	replicate := func(t *testing.T, disk vfs.FS) {
		must(t, vfs.WriteFileAtomic(disk, testDir+"/"+checkpoint.EpochsName, nil))
	}
	// listTopics writes a topics.json that has T, and whose last change is at a time.
	listTopics := func(changedAt int64) func(*testing.T, vfs.FS) {
		return func(t *testing.T, disk vfs.FS) {
			must(t, disk.MkdirAll(testDir+"/config"))
			text := fmt.Appendf(nil, `{"dataVersion":{"timestamp":%d},"topicConfigTable":{"T":{}}}`, changedAt)
			must(t, vfs.WriteFileAtomic(disk, testDir+"/config/topics.json", text))
		}
	}
	// mount puts a directory with some files in place of consumequeue, at a time that lies offset ms after the messages.
	mount := func(offset int64, files ...string) func(*testing.T, vfs.FS) {
		return func(t *testing.T, disk vfs.FS) {
			listTopics(1<<50)(t, disk)
			removeAll(t, disk, testDir+"/consumequeue")
			disk.(*memfs.FS).SetNow(func() int64 { return testStart + offset })
			must(t, disk.MkdirAll(testDir+"/consumequeue"))
			for _, name := range files {
				must(t, disk.MkdirAll(path.Dir(testDir+"/consumequeue/"+name)))
				must(t, vfs.WriteFileAtomic(disk, testDir+"/consumequeue/"+name, nil))
			}
		}
	}
	besideBatchQueue := func(t *testing.T, disk vfs.FS) {
		mount(-1)(t, disk)
		must(t, disk.MkdirAll(testDir+"/batchconsumequeue/B/0"))
		must(t, vfs.WriteFileAtomic(disk, testDir+"/batchconsumequeue/B/0/00000000000000000000", make([]byte, 460)))
	}
	leaveTopicDir := func(t *testing.T, disk vfs.FS) {
		listTopics(1<<50)(t, disk)
		must(t, disk.MkdirAll(testDir+"/consumequeue/T"))
	}
	afterGantry := func(t *testing.T, disk vfs.FS) {
		listTopics(1<<50)(t, disk)
		must(t, vfs.WriteFileAtomic(disk, testDir+"/config/format.json", []byte(`{"format":1}`)))
	}
	for name, c := range map[string]struct {
		steps string
		then  func(*testing.T, vfs.FS)
		want  string
	}{
		"deleted":                        {"T/0 K/0 T/1 -T", nil, "K/0[1]"},
		"created again":                  {"K/0 T/0 T/0 T/1 -T T/0", nil, "K/0[0] T/0[5]"},
		"created again twice":            {"T/0 T/1 -T T/1 -T T/0 T/0", nil, "T/0[5 6]"},
		"one queue is lost":              {"T/0 T/1 T/0", remove("consumequeue/T/0"), "T/0[0 2] T/1[1]"},
		"all queues are lost":            {"K/0 T/0 -T", remove("consumequeue"), "K/0[0] T/0[1]"},
		"the stop was not clean":         {"K/0 T/0 -T", crash, "K/0[0] T/0[1]"},
		"the record may be unconfirmed":  {"K/0 T/0 -T", replicate, "K/0[0] T/0[1]"},
		"the broker deleted every topic": {"T/0 G/0 -T -G", listTopics(1 << 50), ""},
		"a person emptied the directory": {"T/0 G/0 -T -G", listTopics(1), "T/0[0]"},
		"the topic's directory is left":  {"T/0 G/0 -T -G", leaveTopicDir, ""},
		"a new volume":                   {"T/0 G/0 -G", mount(1, "lost+found/#12", ".keep"), "T/0[0]"},
		"an old mount point":             {"T/0 G/0 -G", mount(-1), "T/0[0]"},
		"only batch queues are left":     {"T/0 G/0 -G", besideBatchQueue, "T/0[0]"},
		"the checkpoint may be Gantry's": {"K/0 T/0 G/0 -T -G", afterGantry, "K/0[0] T/0[1]"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			clock := newClock()
			disk := stoppedJavaBroker(t, clock, c.steps)
			if c.then != nil {
				c.then(t, disk)
			}
			want := func(when string, readOnly bool) {
				s := mustOpen(t, smallOptions(disk, clock).with(func(o *Options) { o.ReadOnly = readOnly }))
				if got := allBodies(t, s); got != c.want {
					t.Errorf("%s: got %q, want %q", when, got, c.want)
				}
				mustClose(t, s)
			}
			want("read-only", true)
			want("at the takeover", false)
			removeAll(t, disk, testDir+"/consumequeue")
			want("after a rebuild", false)
		})
	}
}

func TestCrashDuringATakeoverBringsNoDeletedTopicBack(t *testing.T) {
	clock := newClock()
	disk := stoppedJavaBroker(t, clock, "K/0 G/0 T/0 T/1 -G -T T/0")
	for k, crashed := 0, true; crashed; k++ {
		mem := disk.CrashClone(memfs.KeepAll)
		fault := faultfs.CrashAt(mem, k)
		if s, err := Open(t.Context(), testDir, smallOptions(fault, clock)); err == nil {
			s.abandon()
		}
		crashed = fault.Crashed()
		for _, image := range []*memfs.FS{mem.CrashClone(memfs.LoseUnsynced), mem} {
			s := mustOpen(t, smallOptions(image, clock))
			if got, want := allBodies(t, s), "K/0[0] T/0[6]"; got != want {
				t.Fatalf("operation %d: got %q, want %q", k, got, want)
			}
			mustClose(t, s)
		}
	}
}
