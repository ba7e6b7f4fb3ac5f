package settings

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/store"
)

func newKeeper(fs vfs.FS) *Keeper {
	return &Keeper{FS: fs, Dir: "/config", Log: slog.New(slog.DiscardHandler)}
}

func TestLaterDecisionWins(t *testing.T) {
	// A run is one start of a server. All texts are values of deleteWhen.
	type run struct {
		edit, set string // written into the file before the start, where "none" leaves it empty; given by --set
		want      string // after the start
		update    string // requested then
	}
	for _, c := range []struct {
		name   string
		mode   os.FileMode // of the file
		runs   []run
		inFile string // at the end
	}{
		{"file", 0o600, []run{{"1", "", "1", "2"}, {"", "", "2", ""}, {"", "1", "1", ""}}, "2"},
		{"file edited back", 0o600, []run{{"1", "", "1", "2"}, {"1", "", "1", ""}}, "1"},
		{"read-only file", 0o400, []run{{"1", "", "1", "2"}, {"", "", "2", "3"}, {"", "", "3", ""}}, "1"},
		{"read-only file replaced", 0o400, []run{{"1", "", "1", "2"}, {"3", "", "3", ""}, {"1", "", "1", ""}}, "1"},
		{"line removed", 0o400, []run{{"1", "", "1", "2"}, {"none", "", "2", ""}, {"3", "", "3", ""}}, "3"},
		{"same --set", 0o600, []run{{"1", "2", "2", "3"}, {"", "2", "3", ""}, {"", "4", "4", ""}}, "1"},
		{"--set removed", 0, []run{{"", "1", "1", "2"}, {"", "", "2", ""}, {"", "3", "3", ""}}, ""},
		{"new --set", 0o400, []run{{"1", "", "1", "2"}, {"", "1", "1", ""}}, "1"},
		{"no file", 0, []run{{"", "", "", "2"}, {"", "", "2", ""}, {"", "3", "3", ""}, {"", "", "", ""}}, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			fs, file := memfs.New(), ""
			for i, r := range c.runs {
				if r.edit != "" {
					file = filepath.Join(t.TempDir(), "broker.conf")
					must(t, os.WriteFile(file, []byte(strings.TrimPrefix("deleteWhen="+r.edit, "deleteWhen=none")), c.mode))
				}
				src, err := Read(file)
				must(t, err)
				if r.set != "" {
					must(t, src.Override("deleteWhen="+r.set))
				}
				var o store.Options
				must(t, src.Apply(Target{Store: &o}, "/"))
				k := newKeeper(fs)
				k.ConfigFile, k.Overrides = file, src.Overrides
				must(t, k.Restore(Target{Store: &o}))
				k.Prune()
				if o.DeleteWhen != r.want {
					t.Errorf("start %d: %q, want %q", i, o.DeleteWhen, r.want)
				}
				if r.update != "" {
					must(t, k.Keep(fields("deleteWhen="+r.update)))
				}
			}
			if src, err := Read(file); err != nil || src.values["deleteWhen"] != c.inFile {
				t.Errorf("the file has %v, %v", src, err)
			}
		})
	}
}

func TestKeepIsAtomicInACrash(t *testing.T) {
	for at := 0; ; at++ {
		mem := memfs.NewCrashable(1)
		fs := faultfs.CrashAt(mem, at)
		k := newKeeper(fs)
		must(t, k.Restore(Target{Store: new(store.Options)}))
		acked := k.Keep(fields("deleteWhen=05\nfileReservedTime=1")) == nil && !fs.Crashed()
		var o store.Options
		must(t, newKeeper(mem.CrashClone(memfs.LoseUnsynced)).Restore(Target{Store: &o}))
		if kept := o.DeleteWhen == "05"; kept != (o.Reserved == time.Hour) || acked && !kept {
			t.Errorf("crash at %d: %q, %v", at, o.DeleteWhen, o.Reserved)
		}
		if !fs.Crashed() {
			return
		}
	}
}

func TestChangesMayHaveAByteOrderMark(t *testing.T) {
	const text = `{"deleteWhen":{"value":"05","replaces":{"value":"","from":"file"}}}`
	for _, saved := range []string{"\ufeff" + text, "\xfe\xff\x00" + strings.Join(strings.Split(text, ""), "\x00")} {
		k := newKeeper(memfs.New())
		must(t, k.FS.MkdirAll(k.Dir))
		must(t, vfs.WriteFileAtomic(k.FS, k.file().Path, []byte(saved)))
		var o store.Options
		if err := k.Restore(Target{Store: &o}); err != nil || o.DeleteWhen != "05" {
			t.Errorf("%.4q: deleteWhen is %q, %v", saved, o.DeleteWhen, err)
		}
	}
}

func TestDamagedChangesStopTheStart(t *testing.T) {
	for _, text := range []string{
		"", `{"deleteWhen":{"val`, `{"maxIndexNum":{}}`, `{"nothing":{}}`, `{"deleteWhen":{"value":"05"}}`,
		`{"deleteWhen":{"value":"05","replaces":{"from":"Options"}}}`,
		`{"fileReservedTime":{"value":"x","replaces":{"value":"0","from":"options"}}}`,
	} {
		k := newKeeper(memfs.New())
		must(t, k.FS.MkdirAll(k.Dir))
		must(t, vfs.WriteFileAtomic(k.FS, k.file().Path, []byte(text)))
		if err := k.Restore(Target{Store: new(store.Options)}); err == nil || !strings.Contains(err.Error(), k.file().Path) {
			t.Errorf("%s: %v", text, err)
		}
	}
}
