package rocksread

import (
	"errors"
	"io/fs"
	"slices"
	"testing"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/klauspost/compress/s2"
)

// checkAny demands a typed error, or keys in order.
func checkAny(t *testing.T, db files) {
	lines, err := db.list(t)
	if err != nil && !errors.Is(err, base.ErrCorrupt) && !errors.Is(err, base.ErrUnsupported) && !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("an error without a type: %v", err)
	}
	if !slices.IsSorted(lines) {
		t.Errorf("out of order: %q", lines)
	}
}

func FuzzFiles(f *testing.F) {
	f.Add(valid()[testManifest], batch(2, kindPut, "k", "v"), valid()[testTableFile])
	f.Fuzz(func(t *testing.T, manifest, log, table []byte) {
		checkAny(t, files{currentFile: []byte(testManifest), testManifest: manifest, testLog: log, testTableFile: table})
	})
}

// FuzzRecords and FuzzBlocks add the checksums, so that their input reaches the parsers.
func FuzzRecords(f *testing.F) {
	f.Add(valid()[testManifest][headerSize:], batch(2, kindDeleteRange, "a", "c")[headerSize:])
	f.Add(fields(tagFamily, 1, tagAddFamily, "offset"), batch(2, 0x05, 1, "k", "v")[headerSize:])
	f.Fuzz(func(t *testing.T, edit, batch []byte) {
		checkAny(t, valid().plus(testManifest, fragment(wholeRecord, edit)).plus(testLog, fragment(wholeRecord, batch)))
	})
}

func FuzzBlocks(f *testing.F) {
	data := blockOf(tableKey("b", 2, kindPut), "1", tableKey("c", 1, kindDelete), "")
	f.Add(data, byte(noCompression))
	f.Add(s2.EncodeSnappy(nil, data), byte(snappyCompression))
	f.Add(blockOf(propIndexType, "\x00\x00\x00\x00"), byte(lz4Compression))
	f.Add(append(fields(0, "b", 0, 21, 1, "c", 2), oneRestart...), byte(zstdCompression))
	f.Fuzz(func(t *testing.T, block []byte, compression byte) {
		for _, tt := range []testTable{{data: block, compression: compression}, {index: block}, {ranges: block}, {properties: block}} {
			checkAny(t, tt.database())
		}
	})
}
