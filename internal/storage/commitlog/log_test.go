package commitlog

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
)

func TestAppendBeforeAndAfter(t *testing.T) {
	mem := memfs.New()
	l, _ := openLog(t, testOptions(mem, 4096))
	p := newPut(t, 0, sized(200, 0))
	if _, _, err := l.Append(200, p); !errors.Is(err, errNotStarted) {
		t.Errorf("before SetEnd: %v", err)
	}
	if err := l.WaitFlushed(context.Background(), 1); !errors.Is(err, errNotStarted) {
		t.Errorf("waiting before SetEnd: %v", err)
	}
	if entries, err := mem.List(testDir); err == nil {
		t.Errorf("opening made %v", entries)
	}
	if err := l.SetEnd(0, 0); err != nil {
		t.Fatal(err)
	}
	if err := l.SetEnd(0, 0); !errors.Is(err, errStarted) {
		t.Errorf("second SetEnd: %v", err)
	}
	if _, err := l.FindTail(context.Background(), 0, checkAll); !errors.Is(err, errStarted) {
		t.Errorf("FindTail while running: %v", err)
	}
	appendSized(t, l, 200, 0)
	for range 2 {
		if err := l.Close(); err != nil {
			t.Errorf("close: %v", err)
		}
	}
	if _, _, err := l.Append(200, p); !errors.Is(err, base.ErrClosed) {
		t.Errorf("after Close: %v", err)
	}
	if _, _, err := l.ReadRecord(0, nil, checkAll.Check); !errors.Is(err, base.ErrClosed) {
		t.Errorf("reading after Close: %v", err)
	}
	if err := l.WaitConfirmed(context.Background(), 1000); !errors.Is(err, base.ErrClosed) {
		t.Errorf("waiting after Close: %v", err)
	}
}

func TestOpenRefuses(t *testing.T) {
	tests := []struct {
		name string
		opts func(*Options)
	}{
		{"pool without mapping", func(o *Options) { o.PoolSize, o.WriteWithoutMmap = 1, true }},
		{"file size too small for a record", func(o *Options) { o.FileSize = 98 }},
		{"no directory", func(o *Options) { o.Dirs = nil }},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			opts := testOptions(memfs.New(), 4096)
			opts.CreateInline = false
			test.opts(&opts)
			if l, _, err := Open(opts); err == nil {
				l.Close()
				t.Error("opened")
			}
		})
	}
}

func TestSetEndInsideMissingFile(t *testing.T) {
	l, _ := openLog(t, testOptions(memfs.New(), 4096))
	if err := l.SetEnd(100, 0); err == nil {
		t.Error("a log without files ends inside one")
	}
	if err := l.SetEnd(8192, 0); err != nil {
		t.Fatal(err)
	}
	if l.Min() != 8192 || l.End() != 8192 || l.Flushed() != 8192 || l.Confirmed() != 8192 {
		t.Errorf("end %d, flushed %d, confirmed %d", l.End(), l.Flushed(), l.Confirmed())
	}
	if got := appendSized(t, l, 100, 0); got != 8192 {
		t.Errorf("first record at %d", got)
	}
}

// TestMultiPath spreads the files over directories, one of them only read.
func TestMultiPath(t *testing.T) {
	mem := memfs.New()
	opts := testOptions(mem, 4096)
	opts.Dirs = []string{"/a/commitlog", "/b/commitlog"}
	l, _ := startLog(t, opts)
	for i := range 16 {
		appendSized(t, l, 1000, byte(i))
	}
	l.Close()
	for i, dir := range opts.Dirs {
		entries, err := mem.List(dir)
		if err != nil || len(entries) != 2 || entries[0].Name != fmt.Sprintf("%020d", i*4096) {
			t.Errorf("%s holds %v, %v", dir, entries, err)
		}
	}
	opts.Dirs, opts.ReadOnlyDirs = opts.Dirs[:1], opts.Dirs[1:]
	l, tail := startLog(t, opts)
	if tail.Records != 16 || tail.Reason != nil {
		t.Errorf("tail %+v", tail)
	}
	if _, _, err := l.Append(96, newPut(t, 0, sized(96, 0))); !errors.Is(err, base.ErrReadOnly) {
		t.Errorf("append to a directory that is only read: %v", err)
	}
}
