package moving

import (
	"io/fs"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/internal/testkit/golden"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/store"
)

// compactingFS lacks the first table that is opened, as after a compaction by a running broker.
type compactingFS struct {
	vfs.FS
	compacted bool
}

func (c *compactingFS) Open(name string, mode vfs.Mode) (vfs.File, error) {
	if strings.HasSuffix(name, ".sst") && !c.compacted {
		c.compacted = true
		return nil, fs.ErrNotExist
	}
	return c.FS.Open(name, mode)
}

func TestCompactionIsNoDamage(t *testing.T) {
	mem, dir := memfs.New(), filepath.FromSlash("/s")
	if err := golden.UnpackTo(mem, dir, "takeover/5.5.1-rocksdb"); err != nil {
		t.Fatal(err)
	}
	none, err := settings.Read("")
	if err != nil {
		t.Fatal(err)
	}
	for _, stopped := range []bool{false, true} {
		s := &survey{dir: dir, stopped: stopped}
		_, _, err := s.preview(t.Context(), Source{Store: store.Options{FS: &compactingFS{FS: mem}}, Settings: none})
		if (err != nil) != stopped {
			t.Errorf("stopped %t: %v", stopped, err)
		}
	}
}
