package queueends

import (
	"slices"
	"testing"

	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
)

func load(t *testing.T, data string) ([]End, error) {
	fs := memfs.New()
	if err := fs.MkdirAll("/store/config"); err != nil {
		t.Fatal(err)
	}
	if err := vfs.WriteFileAtomic(fs, "/store/"+statefile.QueueEnds.Rel(), []byte(data)); err != nil {
		t.Fatal(err)
	}
	return Load(statefile.QueueEnds.In(fs, "/store"))
}

func TestLoadSkipsAndReportsImpossibleEntries(t *testing.T) {
	got, err := load(t, `{"queueEnds":[{"topic":"../x","offset":1},{"topic":"T","offset":-1},{"topic":"B","queueId":1,"offset":8,"batch":true}]}`)
	if want := []End{{"B", 1, 8, true, 0}}; err == nil || !slices.Equal(got, want) {
		t.Errorf("got %v, %v, want %v and an error", got, err, want)
	}
}

func FuzzLoad(f *testing.F) {
	f.Add(`{"queueEnds":[{"topic":"T","queueId":0,"offset":30}]}`)
	f.Fuzz(func(t *testing.T, data string) {
		want, _ := load(t, data)
		fs := memfs.New()
		if err := statefile.QueueEnds.In(fs, "/store").Save(Encode(want)); err != nil {
			t.Fatal(err)
		}
		if got, err := Load(statefile.QueueEnds.In(fs, "/store")); err != nil || !slices.Equal(got, want) {
			t.Errorf("got %v, %v, want %v", got, err, want)
		}
	})
}
