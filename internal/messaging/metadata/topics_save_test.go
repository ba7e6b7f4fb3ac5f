package metadata

import (
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/javajson"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
)

func addTopics(t testing.TB, topics *Topics, prefix string, n int) (names []string) {
	t.Helper()
	for i := range n {
		names = append(names, fmt.Sprint(prefix, i))
		if _, _, err := topics.CreateForSend(names[i], TemplateTopic, 4, 0, true); err != nil {
			t.Fatal(err)
		}
	}
	return names
}

func mustCommit(t testing.TB, topics *Topics) {
	t.Helper()
	if err := topics.Commit(); err != nil {
		t.Fatal(err)
	}
}

// withRoom returns topics whose file has room.
func withRoom(t testing.TB, fsys vfs.FS) *Topics {
	topics := mustOpen(t, fsys).topics
	addTopics(t, topics, "Old", ManyTopics)
	mustCommit(t, topics)
	return topics
}

// topicsInFile reads topics.json with a strict parser, and without its .bak.
func topicsInFile(t testing.TB, fsys vfs.FS) map[string]any {
	t.Helper()
	return at(t, decode(t, readFile(t, fsys, "topics.json")), "topicConfigTable").(map[string]any)
}

func TestCommitCrash(t *testing.T) {
	for k, crashed := 0, true; crashed; k++ {
		mem := memfs.NewCrashable(int64(k))
		topics := withRoom(t, mem)
		version, fsys := topics.Version(), faultfs.CrashAt(mem, k)
		topics.file.FS = fsys
		var acked []string
		for _, n := range []int{1, 30, 7} {
			if names := addTopics(t, topics, strings.Repeat("N", n), n); topics.Commit() == nil && !fsys.Crashed() {
				acked = append(acked, names...)
			}
		}
		for _, policy := range memfs.Policies() {
			found := topicsInFile(t, mem.CrashClone(policy))
			for _, name := range acked {
				if found[name] == nil {
					t.Fatalf("crash at %d, %v: topic %s is lost", k, policy, name)
				}
			}
		}
		if crashed = fsys.Crashed(); !crashed && mustOpen(t, mem).topics.Version() == version {
			t.Error("more topics have the old version, so a Java slave would not copy them")
		}
	}
}

func TestCommitReplacesTheFile(t *testing.T) {
	for name, before := range map[string]func(*testing.T, *Topics, *faultfs.FS){
		"room is full": func(t *testing.T, topics *Topics, _ *faultfs.FS) { addTopics(t, topics, "More", ManyTopics) },
		"entry exceeds a sector": func(t *testing.T, topics *Topics, _ *faultfs.FS) {
			addTopics(t, topics, RetryTopic(strings.Repeat("g", 240)), 1)
		},
		"topic deleted": func(_ *testing.T, topics *Topics, _ *faultfs.FS) { topics.Delete("Old1") },
		"topic changed": func(_ *testing.T, topics *Topics, _ *faultfs.FS) { topics.Update(newTopic("Old1", 9, 6)) },
		"file edited": func(t *testing.T, _ *Topics, fsys *faultfs.FS) {
			writeFile(t, fsys, "topics.json", strings.Replace(readFile(t, fsys, "topics.json"), `"Old1"`, `"O"`, 1)+"   ")
		},
		"sync failed": func(t *testing.T, topics *Topics, fsys *faultfs.FS) {
			defer fsys.Fail(faultfs.OpSync, "", syscall.EIO).Remove()
			if addTopics(t, topics, "Unsynced", 1); topics.Commit() == nil {
				t.Error("no error")
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			mem := memfs.NewCrashable(1)
			fsys := faultfs.New(mem)
			topics := withRoom(t, fsys)
			before(t, topics, fsys)
			addTopics(t, topics, "New", 1)
			mustCommit(t, topics)
			if want, _ := topics.encode(); readFile(t, mem.CrashClone(memfs.LoseUnsynced), "topics.json") != string(javajson.AddChecksum(want)) {
				t.Error("the file was not replaced")
			}
		})
	}
}
