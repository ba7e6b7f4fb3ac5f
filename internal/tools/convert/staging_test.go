package convert

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/tools/outdir"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/store"
)

const stagedContent = "T@0:abcdefghijkl"

func stagingSource(t *testing.T) *memfs.FS {
	mem := memfs.NewCrashable(1)
	newTestMember(t, mem, "n0").send("T", "abcdefghijkl").commit("n0")
	return mem
}

// After a kill or a power loss there is either the whole result or none, and then the same command succeeds.
func TestCrashAtEveryStep(t *testing.T) {
	for k, crashed := 0, true; crashed; k += tier.Pick(7, 1) {
		mem := stagingSource(t)
		before, faulty := mem.Fingerprint(), faultfs.CrashAt(mem, k)
		_, runErr := Convert(t.Context(), testOptions(faulty, "/n0"))
		crashed = faulty.Crashed()
		for _, policy := range []memfs.Policy{memfs.KeepAll, memfs.LoseUnsynced} {
			after := mem.CrashClone(policy)
			if _, err := after.Stat(testOut); err != nil && runErr != nil {
				if _, err := Convert(t.Context(), testOptions(after, "/n0")); err != nil {
					t.Fatalf("step %d, %v: the second run: %v", k, policy, err)
				}
			}
			config, _ := vfs.ReadFile(after, testOut+"/config/delayOffset.json", 100)
			if got := content(t, after); got != stagedContent || len(config) == 0 {
				t.Fatalf("step %d, %v: %s, %q", k, policy, got, config)
			}
			must(t, errors.Join(vfs.RemoveAll(after, testOut), vfs.RemoveAll(after, testOut+outdir.PartialSuffix)))
			if after.Fingerprint() != before {
				t.Fatalf("step %d, %v: the source has changed", k, policy)
			}
		}
	}
}

// A mount point gets the entries one by one, and must not open as a store before it has all.
func TestCrashAtEveryStepInAMountPoint(t *testing.T) {
	lostAndFound := filepath.Join(testOut, vfs.LostAndFound)
	for k, crashed := 0, true; crashed; k += tier.Pick(5, 1) {
		mem := stagingSource(t)
		must(t, mem.MkdirAll(lostAndFound))
		faulty := faultfs.CrashAt(mem, k)
		_, runErr := Convert(t.Context(), testOptions(faulty, "/n0"))
		if crashed = faulty.Crashed(); !crashed {
			must(t, runErr)
		}
		for _, policy := range []memfs.Policy{memfs.KeepAll, memfs.LoseUnsynced} {
			after := mem.CrashClone(policy)
			entries, err := after.List(testOut)
			must(t, err)
			_, err = after.Stat(filepath.Join(testOut, "store.partial"))
			isUnfinished := err == nil
			if isUnfinished {
				if _, err := store.Open(t.Context(), testOut, &store.Options{FS: after}); runErr == nil || err == nil || !strings.Contains(err.Error(), "has not finished") {
					t.Fatalf("step %d, %v: the conversion returns %v, and opening %v", k, policy, runErr, err)
				}
			}
			if isUnfinished || len(entries) == 1 {
				_, err := Convert(t.Context(), testOptions(after, "/n0"))
				if isHalfMoved := len(entries) > 2; isHalfMoved && errors.Is(err, fs.ErrExist) {
					continue
				}
				must(t, err)
			}
			_, err = after.Stat(lostAndFound)
			if got := content(t, after); got != stagedContent || err != nil {
				t.Fatalf("step %d, %v: %s, %v", k, policy, got, err)
			}
		}
	}
}

func TestFullDisk(t *testing.T) {
	for room := int64(0); ; room += 4096 {
		mem := stagingSource(t)
		before := mem.Fingerprint()
		mem.SetCapacity(mem.Used() + room)
		_, err := Convert(t.Context(), testOptions(mem, "/n0"))
		if err == nil {
			if got := content(t, mem); got != stagedContent || room == 0 {
				t.Errorf("%d bytes free: %s", room, got)
			}
			return
		}
		if !errors.Is(err, base.ErrDiskFull) || mem.Fingerprint() != before {
			t.Fatalf("%d bytes free: %v, or files are left", room, err)
		}
	}
}

func TestRefusals(t *testing.T) {
	lock := func(mem *memfs.FS, dir, name string) {
		must(t, mem.MkdirAll(dir))
		_, err := mem.Lock(dir + "/" + name)
		must(t, err)
	}
	for says, change := range map[string]func(*memfs.FS, *Options){
		"stop the broker":    func(mem *memfs.FS, _ *Options) { lock(mem, "/n0", "lock") },
		"another conversion": func(mem *memfs.FS, _ *Options) { lock(mem, "/new.partial", job.Lock) },
		"is not empty":       func(mem *memfs.FS, _ *Options) { must(t, mem.MkdirAll("/new/x")) },
		"is in the way":      func(mem *memfs.FS, _ *Options) { must(t, mem.MkdirAll("/new.partial/commitlog")) },
		"several DLedger":    func(mem *memfs.FS, _ *Options) { must(t, mem.MkdirAll("/n0/dledger-n1")) },
		"nothing to convert": func(mem *memfs.FS, _ *Options) { must(t, vfs.RemoveAll(mem, "/n0/dledger-n0")) },
		"inside the store":   func(_ *memfs.FS, o *Options) { o.Out = "/n0/new" },
		"named twice":        func(_ *memfs.FS, o *Options) { o.Sources = []string{"/n0", "/n0/"} },
		"is not a store":     func(_ *memfs.FS, o *Options) { o.Sources = []string{"/n0/config"} },
	} {
		mem := stagingSource(t)
		o := testOptions(mem, "/n0")
		change(mem, &o)
		before := mem.Fingerprint()
		if _, err := Convert(t.Context(), o); err == nil || !strings.Contains(err.Error(), says) || mem.Fingerprint() != before {
			t.Errorf("got %v, want %q and no change", err, says)
		}
	}
}

func TestSourceIsLockedUntilInterrupted(t *testing.T) {
	mem := stagingSource(t)
	before, o := mem.Fingerprint(), testOptions(mem, "/n0")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	o.Store.Progress = func(store.Progress) {
		if held, _ := mem.Locked("/n0/lock"); held {
			cancel()
		}
	}
	_, err := Convert(ctx, o)
	if held, _ := mem.Locked("/n0/lock"); !errors.Is(err, context.Canceled) || held || mem.Fingerprint() != before {
		t.Errorf("%v; the lock is held (%t), or files are left", err, held)
	}
}
