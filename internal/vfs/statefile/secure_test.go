package statefile

import (
	"bytes"
	"errors"
	"testing"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
)

func replaceIn(t *testing.T, f *File, old, replacement string) {
	t.Helper()
	data, err := vfs.ReadFile(f.FS, f.Path, 1<<20)
	if err == nil {
		err = vfs.WriteFileAtomic(f.FS, f.Path, bytes.Replace(data, []byte(old), []byte(replacement), 1))
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestEveryFileThatIsReadHasAChecksum(t *testing.T) {
	for _, row := range All {
		// StoreTimes has a CRC of its own. Another number in Format is rejected, or repeats harmless steps.
		if row.Opaque || row.Damage == Unread || row == StoreTimes || row == Format {
			continue
		}
		f := row.In(memfs.New(), "/s")
		if err := f.Save([]byte(`{"offset":10}`)); err != nil {
			t.Fatal(err)
		}
		replaceIn(t, f, ":10", ":90")
		var got struct{ Offset int }
		err := Load(f, nil, func(c struct{ Offset int }) { got = c })
		if got.Offset == 90 || (err == nil && !f.Damaged) {
			t.Errorf("Load of %s: %+v, %v", row.Name, got, err)
		}
		_ = f.Read(nil, func([]byte) error { t.Errorf("Read decodes %s", row.Name); return nil })
		if _, err := f.Bytes(); !errors.Is(err, base.ErrCorrupt) {
			t.Errorf("Bytes of %s: %v", row.Name, err)
		}
	}
}

func TestSecureMakesAnIntactCopy(t *testing.T) {
	for name, last := range map[string]func(*File) error{
		"saved by Gantry": func(f *File) error { return f.Save([]byte(`{"offset":10}`)) },
		"saved by Java":   func(f *File) error { return vfs.WriteFileAtomic(f.FS, f.Path, []byte("{\r\n\t\"offset\":10\r\n}")) },
	} {
		f := Offsets.In(memfs.New(), "/s")
		if err := errors.Join(f.Save([]byte(`{"offset":50}`)), last(f), f.Secure()); err != nil {
			t.Fatal(err)
		}
		replaceIn(t, f, ":10", ":90")
		if err := f.Secure(); !errors.Is(err, base.ErrCorrupt) {
			t.Errorf("%s: Secure of a corrupt file: %v", name, err)
		}
		var got struct{ Offset int }
		if err := Load(f, nil, func(c struct{ Offset int }) { got = c }); err != nil || got.Offset != 10 || !f.Damaged {
			t.Errorf("%s: got %+v, %v", name, got, err)
		}
	}
}
