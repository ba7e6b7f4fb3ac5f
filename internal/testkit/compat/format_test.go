package compat_test

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/gantrymq/gantry/internal/storage/migrate"
)

func formatText(format int) string { return fmt.Sprintf("{\"format\":%d}\n", format) }

// filesBelow returns the content of each file, and "" for each directory.
func filesBelow(t *testing.T, dir string) map[string]string {
	files := make(map[string]string)
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if files[path] = ""; err == nil && !e.IsDir() {
			files[path] = readFile(t, path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// The directory of a release, and its backup, have a number that leads to the current one.
func TestNumberedDirectoryGetsTheCurrentFormat(t *testing.T) {
	since(t, "93e358a9", func(t *testing.T, r recorded) {
		var stored struct{ Format int }
		if err := json.Unmarshal([]byte(readFile(t, r.dir("single"), "config", "format.json")), &stored); err != nil || stored.Format < 4 {
			t.Fatalf("the release has stored the format %d: %v", stored.Format, err)
		}
		newMachine().serve(t, r.flags("single")...).stop()
		r.restore(t, "restored")
		for _, name := range []string{"single", "restored"} {
			if got := readFile(t, r.dir(name), "config", "format.json"); got != formatText(migrate.Current()) {
				t.Errorf("%s has the format %s", name, got)
			}
		}
	})
}

func TestEveryCommandRejectsAnUnknownFormat(t *testing.T) {
	for content, fix := range map[string]string{formatText(migrate.Current() + 1): "use that release", "{": "remove the file"} {
		inBubble(t, func(t *testing.T) {
			r := unpack(t, "12eddb56-pending")
			dir, out := r.dir("reserve"), r.dir("out")
			if err := os.WriteFile(filepath.Join(dir, "config", "format.json"), []byte(content), 0o600); err != nil {
				t.Fatal(err)
			}
			before := filesBelow(t, dir)
			server := " --data DIR --listen 127.0.0.1:0 --grpc-listen off"
			for _, line := range []string{
				"serve --namesrv-listen 127.0.0.1:0 --controller-listen 127.0.0.1:0" + server, "broker --namesrv 127.0.0.1:9876" + server,
				"store info DIR", "store verify DIR", "store export DIR", "store get DIR T 0", "store query DIR T key", "store grep DIR",
				"store diff DIR DIR", "store put DIR T --body x", "store recover DIR --dry-run", "store rebuild DIR --in-place",
				"store repair DIR --out OUT", "store convert DIR --out OUT", "store backup DIR --out OUT",
			} {
				args := strings.Fields(line)
				for i, arg := range args {
					args[i] = strings.NewReplacer("DIR", dir, "OUT", out).Replace(arg)
				}
				code, stdout, stderr := newMachine().try(t, args...)
				if output := stdout + stderr; code == 0 || !strings.Contains(output, fix) || strings.Contains(output, "store repair") {
					t.Errorf("gantry %s: exit code %d, want the advice %q alone:\n%s", line, code, fix, output)
				}
				if d := cmp.Diff(before, filesBelow(t, dir)); d != "" {
					t.Fatalf("gantry %s has changed the directory:\n%s", line, d)
				}
			}
		})
	}
}

// The tools copy a directory that no release with format numbers has opened.
func TestCopiesOfAnOldDirectoryAreMigrated(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		r, m := unpack(t, "12eddb56-pending"), newMachine()
		sizes := []string{"--set", "maxHashSlotNum=64", "--set", "maxIndexNum=256"}
		run := func(args ...string) string { return m.run(t, append(args, sizes...)...) }
		if out := run("store", "verify", r.dir("lost")); strings.Contains(out, "firstOffsets") {
			t.Errorf("a file that has yet to be migrated is taken for a leftover:\n%s", out)
		}
		run("store", "backup", r.dir("lost"), "--out", r.dir("backup"))
		run("store", "restore", r.dir("backup"), "--out", r.dir("restored"))
		run("store", "repair", r.dir("lost"), "--out", r.dir("repaired"))
		run("store", "put", r.dir("repaired"), "T", "--body", "e")
		for _, name := range []string{"restored", "repaired"} {
			if got := readFile(t, r.dir(name), "config", "format.json"); got != formatText(migrate.Current()) {
				t.Errorf("%s has the format %s", name, got)
			}
			if got := readFile(t, r.dir(name), "config", "tablesVersion.json"); !strings.Contains(got, `"earlyHours":24,"offsetsTo":394`) {
				t.Errorf("%s has forgotten the lost group: %s", name, got)
			}
		}
	})
}
