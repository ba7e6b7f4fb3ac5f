package inspect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/checkpoint"
	"github.com/gantrymq/gantry/internal/storage/logwalk"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/javajson"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
)

// Item is a part of a file as it is decoded.
type Item struct {
	Offset int64  // in the file
	Kind   string // "record", "unit", "header" …
	Fields []Field
	Damage string // what is wrong with it; empty: nothing
}

// Field is a named value: an integer, a string or a bool. Names that end in
// Timestamp are times in ms.
type Field struct {
	Name  string
	Value any
}

// DumpOptions say what is dumped.
type DumpOptions struct {
	FS   vfs.FS
	Path string
	// As is the kind of file, a name of DumpKinds; empty: made out from name,
	// folder and content.
	As string
	// IndexSlots and IndexEntries are the geometry of an index file; 0: made
	// out from the content.
	IndexSlots, IndexEntries int32
	// From passes over what begins before this offset in the file.
	From int64
	// Begin is told the kind of the file, in words, before the first item. It may
	// be nil.
	Begin func(kind string)
	Item  func(Item) error // an error ends the dump; ErrEnough in silence
}

// DumpResult is what was dumped.
type DumpResult struct {
	Kind    string // in words: "commit log file"
	Items   int64
	Damaged int64
}

// ErrForeign is the error for a file or folder that is known by its name but
// is not of this format.
var ErrForeign = errors.New("not decoded")

// dumper decodes one file.
type dumper struct {
	ctx  context.Context
	o    *DumpOptions
	f    *logwalk.File
	size int64
	name string // base name
	res  DumpResult
	stop error // from DumpOptions.Item; no further item is passed on
}

// fileKind is a kind of file that can be decoded.
type fileKind struct {
	name string // for DumpOptions.As
	what string
	dump func(*dumper) error
}

var fileKinds = []fileKind{
	{"commitlog", "commit log file", (*dumper).logFile},
	{"consumequeue", "consume queue file", (*dumper).queueFile},
	{"batchconsumequeue", "batch consume queue file", (*dumper).batchFile},
	{"consumequeue_ext", "consume queue extension file", (*dumper).extFile},
	{"index", "index file", (*dumper).indexFile},
	{"checkpoint", "checkpoint", whole(1<<20, (*dumper).checkpoint)},
	{"abort", "abort file", whole(1<<10, (*dumper).abortFile)},
	{"lock", "lock file", whole(1<<10, (*dumper).textFile)},
	{"timerwheel", "timer wheel", (*dumper).timerWheel},
	{"timerlog", "timer log file", (*dumper).timerLog},
	{"timercheck", "timer checkpoint", whole(1<<20, (*dumper).timerCheck)},
	{"compactionlog", "compaction log file", (*dumper).compactionLog},
	{"compactioncq", "compaction queue file", (*dumper).sparseFile},
	{"epoch", "epoch file", whole(checkpoint.MaxEpochFileSize, (*dumper).epochFile)},
	{"identity", "broker identity", whole(1<<16, (*dumper).identity)},
	{"json", "JSON file", whole(javajson.MaxSize, (*dumper).jsonFile)},
}

// DumpKinds are the names of the kinds of files.
func DumpKinds() (names []string) {
	for _, k := range fileKinds {
		names = append(names, k.name)
	}
	return names
}

func kindNamed(name string) *fileKind {
	for i := range fileKinds {
		if fileKinds[i].name == name {
			return &fileKinds[i]
		}
	}
	return nil
}

// Dump decodes a file piece by piece. What is corrupt in it is no error.
func Dump(ctx context.Context, o DumpOptions) (DumpResult, error) {
	if o.FS == nil {
		o.FS = vfs.OS()
	}
	d := &dumper{ctx: ctx, o: &o, name: filepath.Base(o.Path)}
	if what := foreignDir(o.FS, o.Path); what != "" {
		return DumpResult{Kind: what}, fmt.Errorf("%s is %s: %w", o.Path, what, ErrForeign)
	}
	var err error
	unreadable := func(off, n int64, err error) { d.item(off, "unreadable", err.Error(), Field{"bytes", n}) }
	if d.f, err = logwalk.Open(o.FS, o.Path, unreadable); err != nil {
		return d.res, err
	}
	defer d.f.Close()
	d.size = d.f.Size
	k := kindNamed(o.As)
	if o.As == "" {
		name, foreign := d.recognise()
		if foreign != "" {
			return DumpResult{Kind: foreign}, fmt.Errorf("%s is %s: %w", o.Path, foreign, ErrForeign)
		}
		k = kindNamed(name)
	}
	if k == nil {
		return d.res, fmt.Errorf("%s: what kind of file this is cannot be told from its name, folder and content", o.Path)
	}
	d.res.Kind = k.what
	if o.Begin != nil {
		o.Begin(k.what)
	}
	err = k.dump(d)
	if err = cmp.Or(d.stop, err); errors.Is(err, ErrEnough) {
		err = nil
	}
	return d.res, err
}

// item passes an item on. The first error ends the dump: it is kept in d.stop and
// later items are dropped, so only long loops need to look at the result.
func (d *dumper) item(off int64, kind, damage string, fields ...Field) error {
	if d.stop = cmp.Or(d.stop, d.ctx.Err()); d.stop != nil || off < d.o.From {
		return d.stop
	}
	d.res.Items++
	if damage != "" {
		d.res.Damaged++
	}
	d.stop = d.o.Item(Item{off, kind, fields, damage})
	return d.stop
}

// whole makes a decoder of fn, which takes the bytes of a file of at most limit.
func whole(limit int64, fn func(*dumper, []byte) error) func(*dumper) error {
	return func(d *dumper) error {
		if d.size > limit {
			return fmt.Errorf("%s has %d bytes, more than the %d that such a file can have", d.o.Path, d.size, limit)
		}
		return fn(d, d.f.Window(0, d.size, 0))
	}
}

// blocks calls fn for each block of a file of blocks of one size, in long
// reads. Runs of zero blocks are one call, with zero set and b nil; n is how
// many. What is left at the end of the file is not passed on.
func (d *dumper) blocks(from, to, size int64, fn func(off int64, b []byte, n int64, zero bool) error) error {
	for off := from; off+size <= to; {
		b, n := d.f.Window(off, size, readAhead), int64(1)
		if base.AllZero(b) {
			for b = nil; off+(n+1)*size <= to; n++ {
				if len(d.f.Buffered(off+n*size)) < int(size) { // before the next read, skip a hole
					n = max(n, (min(d.f.NextData(off+n*size), to)-off)/size-1)
				}
				if !base.AllZero(d.f.Window(off+n*size, size, readAhead)) {
					break
				}
			}
		}
		if err := cmp.Or(fn(off, b, n, b == nil), d.ctx.Err()); err != nil {
			return err
		}
		off += n * size
	}
	return nil
}

// start is the position that a file's name says, and whether it says one.
func (d *dumper) start() (int64, bool) { return logwalk.ParseName(d.name) }

// foreignDir names a folder that cannot be dumped.
func foreignDir(fsys vfs.FS, path string) string {
	entries, err := fsys.List(path)
	if err != nil {
		return ""
	}
	has := map[string]bool{}
	for _, e := range entries {
		has[e.Name] = true
		if strings.HasPrefix(e.Name, "MANIFEST-") {
			has["MANIFEST"] = true
		}
	}
	base := filepath.Base(path)
	switch {
	case has["CURRENT"] && has["MANIFEST"]:
		return "a RocksDB database"
	case strings.HasPrefix(base, "dledger-"):
		return "the folder of a DLedger log, which holds the messages instead of commitlog"
	case strings.HasPrefix(strings.ToLower(base), "tieredstore"):
		return "a folder of tiered storage"
	case has["commitlog"] || has["consumequeue"]:
		return "a store, a folder: see gantry store info and verify"
	}
	return "a folder"
}

// recognise makes out the kind of the file. foreign names one that is not
// decoded.
func (d *dumper) recognise() (kind, foreign string) {
	path := d.o.Path
	if abs, err := filepath.Abs(path); err == nil {
		path = abs // the names of the folders above tell the most
	}
	dir := filepath.Dir(path)
	parent, above := filepath.Base(dir), filepath.Base(filepath.Dir(filepath.Dir(dir)))
	name := strings.TrimSuffix(strings.TrimSuffix(d.name, ".bak"), ".tmp")
	if _, err := d.o.FS.Stat(filepath.Join(dir, "CURRENT")); err == nil {
		return "", "a file of a RocksDB database"
	} else if !errors.Is(err, fs.ErrNotExist) {
		return "", ""
	}
	for p := dir; p != filepath.Dir(p); p = filepath.Dir(p) {
		switch b := filepath.Base(p); {
		case strings.HasPrefix(b, "dledger-"):
			return "", "a file of a DLedger log"
		case strings.HasPrefix(strings.ToLower(b), "tieredstore"):
			return "", "a file of tiered storage"
		}
	}
	switch {
	case strings.HasSuffix(d.name, ".sst"):
		return "", "a file of a RocksDB database"
	case name == "checkpoint" || name == "lock" || name == "abort" || name == "timercheck":
		return name, ""
	case name == "timerwheel" || strings.HasPrefix(name, "timerwheel."):
		return "timerwheel", ""
	case name == "epochFileCheckpoint":
		return "epoch", ""
	case name == "brokerIdentity" || name == "brokerIdentity-temp":
		return "identity", ""
	case !statefile.Of(name).Opaque || name == "position-checkpoint":
		return "json", ""
	case parent == "index" && len(name) == 17:
		return "index", ""
	}
	if _, ok := d.start(); ok {
		if parent == "compacting" || parent == "replicating" {
			above = filepath.Base(filepath.Dir(filepath.Dir(filepath.Dir(dir))))
		}
		switch {
		case parent == "timerlog":
			return "timerlog", ""
		case above == "consumequeue" || above == "batchconsumequeue" || above == "consumequeue_ext":
			return above, ""
		case above == "compactionLog":
			return "compactionlog", ""
		case above == "compactionCq":
			return "compactioncq", ""
		case parent == "commitlog":
			return "commitlog", ""
		}
	}
	return d.sniff(), ""
}
