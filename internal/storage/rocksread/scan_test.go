package rocksread

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/testkit/golden"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/google/go-cmp/cmp"
)

// Each NAME.kv.gz has the keys of the databases in NAME as RocksDB itself reads them.
func TestScanAgreesWithRocksDB(t *testing.T) {
	dir, err := golden.Dir()
	must(t, err)
	lists, _ := filepath.Glob(filepath.Join(dir, "takeover", "*.kv.gz"))
	if len(lists) == 0 {
		t.Fatal("no list of keys")
	}
	for _, file := range lists {
		name := "takeover/" + strings.TrimSuffix(filepath.Base(file), ".kv.gz")
		packed, err := os.ReadFile(file)
		must(t, err)
		r, err := gzip.NewReader(bytes.NewReader(packed))
		must(t, err)
		text, err := io.ReadAll(r)
		must(t, err)
		databases := make(map[string][]string)
		for _, line := range slices.Sorted(strings.Lines(string(text))) {
			db, rest, _ := strings.Cut(line, " ")
			databases[db] = append(databases[db], rest)
		}
		fsys := memfs.New()
		must(t, golden.UnpackTo(fsys, testDir, name))
		for db, want := range databases {
			got, err := list(fsys, filepath.Join(testDir, db), defaultWindow)
			if err != nil || !slices.Equal(want, got) {
				t.Errorf("%s/%s: %v\n%s", name, db, err, cmp.Diff(want, got))
			}
		}
	}
}

func TestScanOfManyBlocksAndDeletions(t *testing.T) {
	fsys := memfs.New()
	must(t, golden.UnpackTo(fsys, testDir, "takeover/rocksdb-8.4.4-plain"))
	for _, window := range []int{defaultWindow, 20_000} {
		lines, err := list(fsys, testDir, window)
		must(t, err)
		if sum := fmt.Sprintf("%x", sha256.Sum256([]byte(strings.Join(lines, "")))); sum != "cb4ed0e645a6b920d02989300b6c23e6d28c3c319d718c2244bdb7e9f9039b4a" {
			t.Errorf("window %d: %d keys with the sum %s", window, len(lines), sum)
		}
	}
}

// The window holds about three entries, so its borders fall between all kinds of them.
func TestLogInManyPasses(t *testing.T) {
	for seed := range uint64(100) {
		rnd := rand.New(rand.NewPCG(seed, 0))
		db, model := testTable{}.database(), map[string]string{"b": "1"}
		for i := range uint64(60) {
			key, other := string('a'+rnd.Int32N(12)), string('a'+rnd.Int32N(12))
			switch rnd.IntN(6) {
			case 0:
				db.plus(testLog, batch(2+i, kindDelete, key))
				delete(model, key)
			case 1:
				db.plus(testLog, batch(2+i, kindDeleteRange, key, other))
				maps.DeleteFunc(model, func(k, _ string) bool { return key <= k && k < other })
			default:
				db.plus(testLog, batch(2+i, kindPut, key, other))
				model[key] = other
			}
		}
		var want []string
		for _, key := range slices.Sorted(maps.Keys(model)) {
			want = append(want, fmt.Sprintf("default %x %x\n", key, model[key]))
		}
		if got, err := db.list(t); err != nil || !slices.Equal(got, want) {
			t.Fatalf("seed %d: got %q, %v, want %q", seed, got, err, want)
		}
	}
}

func TestRangeDeletionEndsAtTheBoundsOfItsTable(t *testing.T) {
	db := testTable{ranges: blockOf(tableKey("a", 9, kindDeleteRange), "z")}.database()
	got, err := db.plus(testLog, batch(2, kindPut, "a", ""), batch(3, kindPut, "m", ""), batch(4, kindPut, "n", "")).list(t)
	if want := []string{"default 61 \n", "default 6e \n"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v, want %q", got, err, want)
	}
}
