package replica

import (
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
)

func TestEpochComesFromThePosition(t *testing.T) {
	list := epochs{{1, 0}, {2, 50}, {3, 50}, {5, 90}}
	for _, c := range []struct {
		at, end offset
		number  int32
	}{{0, 50, 1}, {49, 50, 1}, {50, 90, 3}, {90, unlimited, 5}} {
		if e, end := list.at(c.at); e.Number != c.number || end != c.end {
			t.Errorf("%+v: %v up to %d", c, e, end)
		}
	}
	if got := list.since(60); !slices.Equal(got, list[2:]) {
		t.Error(got)
	}
}

func TestEpochFileIsJavasAndFallsBackOnItsBackup(t *testing.T) {
	f := &epochFile{fsys: memfs.New(), path: "/epochs"}
	for _, list := range []epochs{{{1, 0}}, {{1, 0}, {2, 23196}}} {
		if err := f.set(list); err != nil {
			t.Fatal(err)
		}
	}
	if data, err := vfs.ReadFile(f.fsys, f.path, 100); string(data) != "2\n148449134\n1-0\n2-23196\n" {
		t.Errorf("%q, %v", data, err)
	}
	var logged strings.Builder
	damageAndLoad := func(name string) error {
		if err := vfs.WriteFileAtomic(f.fsys, name, []byte("1\n7\n1-0\n")); err != nil {
			t.Fatal(err)
		}
		return f.load(slog.New(slog.NewTextHandler(&logged, nil)))
	}
	if err := damageAndLoad(f.path); err != nil || len(f.get()) != 1 || !strings.Contains(logged.String(), "offset 2") {
		t.Error(f.get(), err, &logged)
	}
	if err := f.set(epochs{{1, 0}, {3, 30000}}); err != nil {
		t.Fatal(err)
	}
	if err := damageAndLoad(f.path); err != nil || len(f.get()) != 1 {
		t.Error("the damaged file has replaced the backup:", f.get(), err)
	}
	if err := damageAndLoad(f.path + ".bak"); err == nil || !strings.Contains(err.Error(), "/epochs: offset 2") {
		t.Error(err)
	}
}
