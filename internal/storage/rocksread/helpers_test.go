package rocksread

import (
	"context"
	"encoding/binary"
	"fmt"
	"path/filepath"
	"slices"
	"testing"

	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
)

var testDir = filepath.FromSlash("/db")

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// list returns a sorted line with family, key and value for each live key.
func list(fsys vfs.FS, dir string, window int) (lines []string, err error) {
	db, err := Open(fsys, dir)
	if err != nil {
		return nil, err
	}
	db.window = window
	for _, family := range db.Families() {
		err := db.Scan(context.Background(), family, func(key, value []byte) error {
			lines = append(lines, fmt.Sprintf("%s %x %x\n", family, key, value))
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	return lines, nil
}

// files is a database, by file name.
type files map[string][]byte

func (db files) write(t testing.TB) vfs.FS {
	fsys := memfs.New()
	must(t, fsys.MkdirAll(testDir))
	for name, data := range db {
		must(t, vfs.WriteFileAtomic(fsys, filepath.Join(testDir, name), data))
	}
	return fsys
}

func (db files) list(t testing.TB) ([]string, error) { return list(db.write(t), testDir, 300) }

// fields encodes numbers as varints, and strings with their length.
func fields(values ...any) (p []byte) {
	for _, v := range values {
		if s, ok := v.(string); ok {
			p = append(binary.AppendUvarint(p, uint64(len(s))), s...)
		} else {
			p = binary.AppendUvarint(p, uint64(v.(int)))
		}
	}
	return p
}

func fragment(typ byte, data []byte) []byte {
	covered := append([]byte{typ}, data...)
	return append(le.AppendUint16(le.AppendUint32(nil, checksum(covered)), uint16(len(data))), covered...)
}

func record(values ...any) []byte { return fragment(wholeRecord, fields(values...)) }

// batch returns a record of a write-ahead log with one entry.
func batch(sequence uint64, values ...any) []byte {
	return fragment(wholeRecord, append(le.AppendUint32(le.AppendUint64(nil, sequence), 1), fields(values...)...))
}

func tableKey(key string, sequence, kind uint64) string {
	return string(le.AppendUint64([]byte(key), sequence<<8|kind))
}

var oneRestart = []byte{0, 0, 0, 0, 1, 0, 0, 0}

func blockOf(pairs ...string) (p []byte) {
	for pair := range slices.Chunk(pairs, 2) {
		p = append(append(p, fields(0, len(pair[0]), len(pair[1]))...), pair[0]+pair[1]...)
	}
	return append(p, oneRestart...)
}

// testTable has the blocks of a table. Those that are nil get valid content.
type testTable struct {
	data, index, ranges, properties []byte
	compression                     byte // of data
}

func (tt testTable) bytes() (p []byte) {
	add := func(block, otherwise []byte, compression byte) (handle string) {
		if block == nil {
			block = otherwise
		}
		at := len(p)
		p = append(append(p, block...), compression)
		p = le.AppendUint32(p, checksum(p[at:]))
		return string(fields(at, len(block)))
	}
	data := add(tt.data, blockOf(tableKey("b", 1, kindPut), "1"), tt.compression)
	index := add(tt.index, slices.Concat(fields(0, "z"), []byte(data), oneRestart), 0)
	meta := add(nil, blockOf(metaProperties, add(tt.properties, blockOf(), 0), metaRanges, add(tt.ranges, blockOf(), 0)), 0)
	footer := make([]byte, posVersion)
	copy(footer, "\x01"+meta+index)
	return le.AppendUint64(le.AppendUint32(append(p, footer...), tableVersion), tableMagic)
}

const testManifest, testLog, testTableFile = "MANIFEST-000001", "000003.log", "000004.sst"

// database returns a database with the table, whose bounds are b and m, and an empty log.
func (tt testTable) database() files {
	table := tt.bytes()
	manifest := record(tagNextFile, 9, tagLogNumber, 3, tagNewTable, 0, 4, len(table), tableKey("b", 1, kindPut), tableKey("m", 1, kindPut), 1, 1, fieldEnd)
	return files{currentFile: []byte(testManifest + "\n"), testManifest: manifest, testLog: nil, testTableFile: table}
}

// plus appends to a file.
func (db files) plus(name string, parts ...[]byte) files {
	db[name] = slices.Concat(db[name], slices.Concat(parts...))
	return db
}
