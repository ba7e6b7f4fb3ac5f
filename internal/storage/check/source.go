package check

import (
	"errors"
	"io"
	"io/fs"
	"path/filepath"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/logwalk"
	"github.com/gantrymq/gantry/internal/vfs"
)

// path is the operating system's path of a slash-separated name below the
// store's directory.
func (c *checker) path(rel string) string {
	return filepath.Join(c.dir, filepath.FromSlash(rel))
}

// show turns a path into Finding.File.
func (c *checker) show(path string) string {
	rel, err := filepath.Rel(c.dir, path)
	if err != nil || !filepath.IsLocal(rel) {
		return filepath.ToSlash(path)
	}
	return filepath.ToSlash(rel)
}

// input is an open file of the store. Bytes that cannot be read are reported
// and count as zeros.
type input struct {
	*logwalk.File
	c    *checker
	file string // for findings
}

type span = base.Range[int64]

// open opens a file for reading. A failure is reported and gives nil.
func (c *checker) open(s *sink, path string) *input {
	f, err := c.openFile(s, path)
	if err != nil {
		s.readErr = err
		s.add(ruleRead, c.show(path), 0, "cannot be opened: %v", err)
		return nil
	}
	return &input{f, c, c.show(path)}
}

// openFile opens a file whose unreadable ranges are reported to s.
func (c *checker) openFile(s *sink, path string) (*logwalk.File, error) {
	reportedTo := int64(-1)
	f, err := logwalk.Open(c.fs, path, func(off, n int64, err error) {
		if off != reportedTo { // adjoining ranges are one finding
			s.add(ruleRead, c.show(path), off, "cannot be read: %v", err)
		}
		s.readErr, reportedTo = err, off+n
	})
	if err == nil {
		f.BytesRead = &c.bytes
	}
	return f, err
}

// discard returns a sink for reads whose failures another stage reports.
func discard() *sink { return &sink{rep: newReporter(nil)} }

func (in *input) close() {
	if in != nil {
		in.Close()
	}
}

// nonZero returns the range that holds all non-zero bytes from off on, if any.
func (in *input) nonZero(off int64) (span, bool) {
	r := in.NonZero(in.c.ctx, off, in.Size)
	return r, r.To > r.From
}

// tolerant gives package indexfile and others a file system to read from that
// has no read errors: like input it reports them and continues with zeros.
type tolerant struct {
	vfs.FS
	c *checker
	s *sink
}

// Open opens a file for reading.
func (t tolerant) Open(name string, _ vfs.Mode) (vfs.File, error) {
	in, err := t.c.openFile(t.s, name)
	if err != nil {
		return nil, err
	}
	return &tolerantFile{in.Src.(vfs.File), in}, nil
}

// tolerantFile is a file opened by tolerant.
type tolerantFile struct {
	vfs.File
	in *logwalk.File
}

// Size is the length when the file was opened.
func (t *tolerantFile) Size() (int64, error) { return t.in.Size, nil }

// ReadAt fails at the end of the file only.
func (t *tolerantFile) ReadAt(p []byte, off int64) (int, error) {
	n := min(int64(len(p)), max(t.in.Size-off, 0))
	t.in.Read(p[:n], off)
	if n < int64(len(p)) {
		return int(n), io.EOF
	}
	return int(n), nil
}

// NextData is a hint and does not fail.
func (t *tolerantFile) NextData(off int64) (int64, error) { return t.in.NextData(off), nil }

// list lists a directory; a missing one is empty.
func (c *checker) list(s *sink, dir string) []vfs.Entry {
	entries, err := c.fs.List(dir)
	if err != nil {
		if !errors.Is(err, fs.ErrNotExist) {
			s.add(ruleRead, c.show(dir), 0, "cannot be listed: %v", err)
		}
		return nil
	}
	for _, e := range entries {
		if e.IsRegular() {
			c.files.Add(1)
		}
	}
	return entries
}

// slurp reads a whole small file. ok is false when it does not exist or cannot
// be opened; a file above limit is reported under r and rejected.
func (c *checker) slurp(s *sink, path string, limit int64, r *rule) (data []byte, ok bool) {
	e, err := c.fs.Stat(path)
	if err != nil {
		if !errors.Is(err, fs.ErrNotExist) {
			s.add(ruleRead, c.show(path), 0, "cannot be looked up: %v", err)
		}
		return nil, false
	}
	if !e.IsRegular() {
		s.addAs(ruleLeftover, Info, c.show(path), 0, "is not a file (%v)", e.Mode.Type())
		return nil, false
	}
	in := c.open(s, path)
	if in == nil {
		return nil, false
	}
	defer in.close()
	if in.Size > limit {
		s.add(r, in.file, 0, "has %d bytes, more than the %d that are looked at", in.Size, limit)
		return nil, false
	}
	data = make([]byte, in.Size)
	in.Read(data, 0)
	return data, true
}

// plural is for texts: 1 record, 2 records.
func plural(n int64, what string) string {
	return base.Plural(n, what)
}
