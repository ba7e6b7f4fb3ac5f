package metadata

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/remoting"
)

func addGroups(groups *Groups, prefix string, n int) (names []string) {
	for i := range n {
		names = append(names, fmt.Sprint(prefix, i))
		groups.Find(names[i], true)
	}
	return names
}

func mustSave(t testing.TB, save func() error) {
	t.Helper()
	if err := save(); err != nil {
		t.Fatal(err)
	}
}

// replacements counts the files that are replaced.
type replacements struct {
	vfs.FS
	count int
}

func (r *replacements) Create(name string) (vfs.File, error) {
	r.count++
	return r.FS.Create(name)
}

func TestNewGroupsOfALargeTableGoIntoTheRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fsys := &replacements{FS: memfs.New()}
		groups := mustOpen(t, fsys).groups
		addGroups(groups, "Old", 2*ManyTopics)
		mustSave(t, groups.Save)
		for i, step := range []struct {
			change   func()
			replaced int
		}{
			{func() { addGroups(groups, "New", 3) }, 0},
			{func() { groups.Update(remoting.NewGroupConfig("ByAdministrator")) }, 0},
			{func() { time.Sleep(maxTimeInRoom) }, 1},
			{func() { time.Sleep(maxTimeInRoom) }, 0},
			{func() { groups.Delete("New0"); addGroups(groups, "New", 1) }, 1},
			{func() { addGroups(groups, "Late", 1); mustSave(t, groups.Save); mustSave(t, groups.Rewrite) }, 1},
			{func() { addGroups(groups, "TooMany", ManyTopics) }, 1},
		} {
			fsys.count = 0
			step.change()
			if mustSave(t, groups.Save); fsys.count != step.replaced {
				t.Errorf("step %d: the file is replaced %d times, want %d", i, fsys.count, step.replaced)
			}
			if !slices.Equal(mustOpen(t, fsys).groups.Names(), groups.Names()) {
				t.Errorf("step %d: the file has other groups than the table", i)
			}
		}
	})
}

func TestCrashWhileGroupsGoIntoTheRoom(t *testing.T) {
	for k, crashed := 0, true; crashed; k++ {
		mem := memfs.NewCrashable(int64(k))
		groups := mustOpen(t, mem).groups
		addGroups(groups, "Old", ManyTopics)
		mustSave(t, groups.Save)
		fsys := faultfs.CrashAt(mem, k)
		groups.file.FS = fsys
		var acked []string
		for _, n := range []int{1, 9, 3} {
			if names := addGroups(groups, fmt.Sprint("N", n, "-"), n); groups.Save() == nil && !fsys.Crashed() {
				acked = append(acked, names...)
			}
		}
		for _, policy := range memfs.Policies() {
			found := at(t, decode(t, readFile(t, mem.CrashClone(policy), "subscriptionGroup.json")), "subscriptionGroupTable").(map[string]any)
			if i := slices.IndexFunc(acked, func(name string) bool { return found[name] == nil }); i >= 0 {
				t.Fatalf("crash at %d, %v: group %s is lost", k, policy, acked[i])
			}
		}
		crashed = fsys.Crashed()
	}
}

// A caller whose change another write has saved does not write, although the table has changed again.
func TestCallersThatWaitShareOneWrite(t *testing.T) {
	offsets := mustOpen(t, memfs.New()).offsets
	writes, isWriting, goOn := 0, make(chan struct{}), make(chan struct{})
	offsets.BeforeSave(func() error {
		if writes++; writes == 1 {
			close(isWriting)
			<-goOn
		}
		offsets.Commit("Busy", "T", 0, int64(writes))
		return nil
	})
	const callers = 50
	var all sync.WaitGroup
	for i := range callers {
		offsets.Commit(fmt.Sprint("G", i), "T", 0, 1)
		want := offsets.Changes()
		all.Go(func() { offsets.file.saveUpTo(want, offsets.encode) })
		if i == 0 {
			<-isWriting
		}
	}
	close(goOn)
	if all.Wait(); writes != 2 {
		t.Errorf("%d callers have caused %d writes, want 2", callers, writes)
	}
}

func TestDeltasKeepAReplicaEqual(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	master, slave := mustOpen(t, memfs.New()).groups, mustOpen(t, memfs.New()).groups
	theirs, own, deltas := master.Changes(), slave.Changes(), 0
	for step := range 2000 {
		name := fmt.Sprint("G", rng.IntN(8))
		switch rng.IntN(12) {
		case 0, 1:
			master.Delete(name)
		case 2, 3:
			master.Find(name, true)
		case 4:
			slave.Find(name, true)
		case 5, 6:
			config := remoting.NewGroupConfig(name)
			config.RetryMaxTimes = int32(step)
			master.Update(config)
		case 7:
			master.SetForbidden(name, "T", remoting.PermRead, rng.IntN(2) == 0)
		default:
			delta, now := master.ChangedSince(theirs)
			isDone := false
			if delta != nil {
				mustSave(t, func() (err error) { _, isDone, err = slave.MirrorDelta(delta, own); return err })
			}
			if isDone {
				deltas++
			} else {
				mustSave(t, func() error { return slave.Mirror(master.Table(), Exactly) })
			}
			theirs, own = now, slave.Changes()
			got, want := slave.Table(), master.Table()
			if got.DataVersion = want.DataVersion; string(remoting.EncodeBody(&got)) != string(remoting.EncodeBody(&want)) {
				t.Fatalf("step %d: the slave has %v, want %v", step, got, want)
			}
		}
	}
	if deltas < 200 {
		t.Errorf("only %d copies were deltas", deltas)
	}
}

func TestListsOfOffsetsAgreeWithTheTable(t *testing.T) {
	rng := rand.New(rand.NewPCG(3, 4))
	o := mustOpen(t, memfs.New()).offsets
	for step := range 3000 {
		group, topic := fmt.Sprint("G", rng.IntN(100)), fmt.Sprint("T", rng.IntN(100))
		switch rng.IntN(100) {
		case 0:
			o.DeleteGroup(group)
		case 1:
			o.DeleteTopic(topic)
		case 2, 3, 4, 5, 6, 7, 8, 9:
			o.Forget(group, topic, 0)
		case 10, 11, 12, 13:
			o.Clone(group, "G0", topic)
		default:
			o.Commit(group, topic, 0, 1)
		}
		groups := o.Readers(func(_, name string) bool { return name == topic })[topic]
		if slices.Sort(groups); !reflect.DeepEqual(o.Groups(topic), groups) {
			t.Fatalf("step %d: topic %s has %v, want %v", step, topic, o.Groups(topic), groups)
		}
		if step%20 == 0 && !reflect.DeepEqual(o.Topics(group), o.TopicsByGroup()[group]) {
			t.Fatalf("step %d: group %s has %v", step, group, o.Topics(group))
		}
	}
}
