package objects_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/internal/storage/objects/objectstest"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
)

const root = "/mnt/objects"

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestConformance(t *testing.T) {
	for name, newStore := range map[string]func(*testing.T) objects.Store{
		"memfs": func(*testing.T) objects.Store { return objects.Dir(memfs.New(), root) },
		"os":    func(t *testing.T) objects.Store { return objects.Dir(vfs.OS(), filepath.Join(t.TempDir(), "a", "b")) },
		"sub": func(t *testing.T) objects.Store {
			s := objects.Dir(memfs.New(), root)
			must(t, s.Create(t.Context(), "a/b0", nil))
			return objects.Sub(s, "a/b")
		},
	} {
		t.Run(name, func(t *testing.T) { objectstest.Run(t, newStore) })
	}
}

func content(name string) []byte { return bytes.Repeat([]byte(name), 2000) }

// A step creates an object, or deletes it if its name begins with "-".
func apply(t *testing.T, s objects.Store, step string) error {
	if name, ok := strings.CutPrefix(step, "-"); ok {
		return s.Delete(t.Context(), name)
	}
	return s.Create(t.Context(), step, content(step))
}

// After a power loss the interrupted step has happened wholly or not at all. After a kill another
// process repeats the step, and that makes it durable, whatever the first one had left unsynced.
func TestCrashAtEveryStep(t *testing.T) {
	steps := []string{"a/b/1", "a/b/2", "-a/b/1", "-a/b/2", "a/b/1"}
	states := [][]string{nil, {"a/b/1"}, {"a/b/1", "a/b/2"}, {"a/b/2"}, nil, {"a/b/1"}}
	for k := 0; ; k++ {
		mem := memfs.NewCrashable(int64(k))
		check := func(allowed [][]string) {
			t.Helper()
			for _, policy := range memfs.Policies() {
				s := objects.Dir(mem.CrashClone(policy), root)
				got := objectstest.Walk(t, s, "")
				if !slices.ContainsFunc(allowed, func(want []string) bool { return slices.Equal(got, want) }) {
					t.Fatalf("crash at %d, %v: the store has %q, want one of %q", k, policy, got, allowed)
				}
				if top := objectstest.Names(t, s, "", ""); len(got) == 0 && len(top) > 0 {
					t.Fatalf("crash at %d, %v: the empty folder %q is listed", k, policy, top)
				}
				for _, name := range got {
					if data, err := s.Read(t.Context(), name, 0, -1); !bytes.Equal(data, content(name)) {
						t.Fatalf("crash at %d, %v: %s is not whole: %v", k, policy, name, err)
					}
				}
			}
		}
		s := objects.Dir(faultfs.CrashAt(mem, k), root)
		failed := slices.IndexFunc(steps, func(step string) bool { return apply(t, s, step) != nil })
		if failed < 0 {
			check(states[len(steps):])
			return
		}
		check(states[failed : failed+2])
		must(t, apply(t, objects.Dir(mem, root), steps[failed]))
		check(states[failed+1 : failed+2])
	}
}

func TestLeftoversAndEmptyFoldersAreRemoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem := memfs.New()
		wantEntries := func(dir string, want int) {
			t.Helper()
			if entries, err := mem.List(dir); err != nil || len(entries) != want {
				t.Fatalf("%s has %v, %v; want %d entries", dir, entries, err, want)
			}
		}
		killed := faultfs.New(mem)
		killed.Inject(faultfs.Rule{Ops: faultfs.OpSync, Hook: func(faultfs.Call) { killed.Crash() }})
		if apply(t, objects.Dir(killed, root), "x") == nil {
			t.Fatal("Create survived the kill")
		}
		s := objects.Dir(mem, root)
		must(t, apply(t, s, "a/b/1"))
		wantEntries(root+"/.incoming", 1) // its writer might be alive
		time.Sleep(2 * time.Hour)
		must(t, apply(t, s, "a/b/1"))
		wantEntries(root+"/.incoming", 0)
		must(t, apply(t, s, "-a/b/1"))
		wantEntries(root, 1)
	})
}

func TestCreateWhileAnotherProcessRemovesTheFolder(t *testing.T) {
	mem := memfs.New()
	other := objects.Dir(mem, root)
	faulty := faultfs.New(mem)
	removals := faulty.Inject(faultfs.Rule{Ops: faultfs.OpRename, Count: 3, Hook: func(faultfs.Call) { must(t, apply(t, other, "-a/b/1")) }})
	must(t, apply(t, objects.Dir(faulty, root), "a/b/2"))
	if got := objectstest.Walk(t, other, ""); !slices.Equal(got, []string{"a/b/2"}) || removals.Hits() != 3 {
		t.Errorf("the store has %q after %d removals", got, removals.Hits())
	}
}

func TestUnmountedShareIsAnError(t *testing.T) {
	for _, mountPointStays := range []bool{false, true} {
		mem := memfs.New()
		writer, reader := objects.Dir(mem, root), objects.Dir(mem, root)
		must(t, apply(t, writer, "a"))
		objectstest.Walk(t, reader, "")
		must(t, mem.Rename(root, "/away"))
		if mountPointStays {
			must(t, mem.Mkdir(root))
		}
		for _, s := range []objects.Store{writer, reader} {
			for call, err := range objectstest.Errors(t.Context(), s, "a") {
				if err == nil || errors.Is(err, objects.ErrNotFound) || !strings.Contains(err.Error(), "mount") {
					t.Errorf("%s: %v, want the advice to mount", call, err)
				}
			}
		}
		if mountPointStays {
			must(t, mem.Remove(root)) // fails if anything was written
		}
		must(t, mem.Rename("/away", root))
		must(t, apply(t, writer, "b"))
	}
}

func TestOnlyTheOwnerCanRead(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("Windows has no such modes")
	}
	dir := filepath.Join(t.TempDir(), "objects")
	must(t, apply(t, objects.Dir(vfs.OS(), dir), "a/b/1"))
	must(t, filepath.Walk(dir, func(path string, info os.FileInfo, err error) error {
		if err == nil && info.Mode() != 0o600 && info.Mode() != fs.ModeDir|0o700 {
			t.Errorf("%s has the mode %v", path, info.Mode())
		}
		return err
	}))
}

func TestCreateThatWasGivenUpLeavesNoObject(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, back := faultfs.New(memfs.New()), make(chan struct{})
		disk.Inject(faultfs.Rule{Ops: faultfs.OpWrite, Hook: func(faultfs.Call) { <-back }})
		s := objects.Dir(disk, root)
		for range 100 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			if err := s.Create(ctx, "a", []byte("x")); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("got %v", err)
			}
			cancel()
		}
		close(back)
		synctest.Wait()
		if names := objectstest.Walk(t, s, ""); len(names) > 0 {
			t.Errorf("it has %q", names)
		}
	})
}

func TestStaleHandleMeansLookAgain(t *testing.T) {
	for _, op := range []faultfs.Op{faultfs.OpStat, faultfs.OpList, faultfs.OpOpen, faultfs.OpRead, faultfs.OpRename, faultfs.OpRemove, faultfs.OpSyncDir} {
		synctest.Test(t, func(t *testing.T) {
			disk := faultfs.New(memfs.New())
			s, hits := objects.Dir(disk, root), 0
			stale := func(call func()) {
				rule := disk.Inject(faultfs.Rule{Ops: op, Count: 2, Err: syscall.ESTALE})
				call()
				hits += rule.Hits()
				rule.Remove()
			}
			stale(func() { must(t, apply(t, s, "a/1")) })
			stale(func() {
				if data, err := s.Read(t.Context(), "a/1", 0, -1); !bytes.Equal(data, content("a/1")) {
					t.Errorf("%v: Read: %v", op, err)
				}
			})
			stale(func() {
				if got := objectstest.Walk(t, s, ""); !slices.Equal(got, []string{"a/1"}) {
					t.Errorf("%v: the store has %q", op, got)
				}
			})
			stale(func() { must(t, apply(t, s, "-a/1")) })
			if got := objectstest.Walk(t, s, ""); len(got) > 0 || hits == 0 {
				t.Errorf("%v: the store has %q after %d stale handles", op, got, hits)
			}
			disk.Fail(faultfs.OpAll, "", syscall.ESTALE)
			for call, err := range objectstest.Errors(t.Context(), s, "a") {
				if !errors.Is(err, syscall.ESTALE) || !strings.Contains(err.Error(), "mount") {
					t.Errorf("%s with a handle that stays stale: %v", call, err)
				}
			}
		})
	}
}

func TestListShowsAnObjectOrWhatReplacedIt(t *testing.T) {
	mem := memfs.New()
	s, other := objects.Dir(mem, root), objects.Dir(mem, root)
	for i := range 2 * objects.FirstPage {
		must(t, other.Create(t.Context(), fmt.Sprintf("a%02d", i), nil))
	}
	must(t, apply(t, other, "z"))
	var last string
	for info, err := range s.List(t.Context(), "", "") {
		must(t, err)
		if last == "" {
			must(t, errors.Join(apply(t, other, "y"), apply(t, other, "-z")))
		}
		last = info.Name
	}
	if last != "y" {
		t.Errorf("the listing ends with %s", last)
	}
}
