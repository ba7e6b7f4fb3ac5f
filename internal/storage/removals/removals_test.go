package removals

import (
	"errors"
	"maps"
	"path/filepath"
	"slices"
	"testing"

	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/message"
)

var logDirs = []string{"/s/commitlog"}

func write(t *testing.T, fsys vfs.FS, name string, data []byte) {
	t.Helper()
	if err := errors.Join(fsys.MkdirAll(filepath.Dir(name)), vfs.WriteFileAtomic(fsys, name, data)); err != nil {
		t.Fatal(err)
	}
}

// writeLog writes the file from 1000 to 2000, with records at 1000 and 1100 that
// have bodies of fill.
func writeLog(t *testing.T, fsys vfs.FS, fill byte) {
	rec, err := new(message.Encoder).Append(nil, &message.Message{Topic: "T", Body: slices.Repeat([]byte{fill}, 8)})
	if err != nil {
		t.Fatal(err)
	}
	data := make([]byte, 1000)
	for _, at := range []message.PhysicalOffset{0, 100} {
		message.Patch(rec, 0, 1000+at, 1)
		copy(data[at:], rec)
	}
	write(t, fsys, logDirs[0]+"/00000000000000001000", data)
}

const unsealed = `{"removedTopics":{"expired":500,"between":1100,"end":1200,"early":1002,"within":1150,"zeros":1500,"beyond":9000}}`

func TestLoadWithoutSeals(t *testing.T) {
	fsys := memfs.New()
	writeLog(t, fsys, 1)
	write(t, fsys, "/s/"+statefile.Removals.Rel(), []byte(unsealed))
	c, err := Load(fsys, "/s", logDirs)
	if want := []string{"beyond", "early", "within", "zeros"}; err != nil || !slices.Equal(c.Foreign, want) || len(c.Table) != 3 {
		t.Errorf("%+v, %v, want %q to be foreign", c, err, want)
	}
}

func TestSealNamesTheLog(t *testing.T) {
	fsys := memfs.New()
	writeLog(t, fsys, 1)
	if err := Save(fsys, "/s", logDirs, Table{"T": 1100}); err != nil {
		t.Fatal(err)
	}
	if c, err := Load(fsys, "/s", logDirs); err != nil || !c.Table.Covers("T", 1000) || c.Table.Covers("T", 1100) || len(c.Seals) != 1 {
		t.Errorf("with its own log: %+v, %v", c, err)
	}
	writeLog(t, fsys, 2)
	if c, err := Load(fsys, "/s", logDirs); err != nil || c.Table.Covers("T", 1000) || len(c.Foreign) != 1 {
		t.Errorf("with another log: %+v, %v", c, err)
	}
}

func TestDamagedFileDoesNotReplaceItsBackup(t *testing.T) {
	fsys := memfs.New()
	write(t, fsys, "/s/"+statefile.Removals.Rel(), []byte("{"))
	write(t, fsys, "/s/"+statefile.Removals.Rel()+".bak", []byte(unsealed))
	if err := Save(fsys, "/s", logDirs, Table{"T": 1100}); err != nil {
		t.Fatal(err)
	}
	for suffix, want := range map[string]string{".bak": unsealed, ".damaged": "{"} {
		if got, err := vfs.ReadFile(fsys, "/s/"+statefile.Removals.Rel()+suffix, 1000); string(got) != want {
			t.Errorf("%s holds %q, %v", suffix, got, err)
		}
	}
}

// FuzzLoad checks that no file makes an entry cover positions behind the log.
func FuzzLoad(f *testing.F) {
	f.Add(unsealed)
	f.Add(`{"removedTopics":{"a":-9223372036854775808,"b":1999,"c":2000},"seals":{"a":1,"x":2}}`)
	f.Fuzz(func(t *testing.T, text string) {
		fsys := memfs.New()
		writeLog(t, fsys, 1)
		write(t, fsys, "/s/"+statefile.Removals.Rel(), []byte(text))
		c, _ := Load(fsys, "/s", logDirs)
		for topic := range c.Table {
			if c.Table.Covers(topic, 2000) {
				t.Errorf("%q covers future records", topic)
			}
		}
	})
}

func TestOnlyTheNewestExpiredEntriesStay(t *testing.T) {
	table := Table{"oldest": 10, "older": 20, "expired": 100, "live": 101}
	if got, want := table.WithoutExpired(100, 2), (Table{"older": 20, "expired": 100, "live": 101}); !maps.Equal(got, want) || len(table) != 4 {
		t.Errorf("got %v from %v, want %v", got, table, want)
	}
}
