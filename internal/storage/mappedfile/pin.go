package mappedfile

import "github.com/gantrymq/gantry/internal/vfs"

// A Pin keeps one file open for many reads, which then write no memory that other readers share.
// Its offsets are those of the queue. The zero Pin has no file. It belongs to one goroutine at a time.
type Pin struct {
	file *File
	view *view
	read int64 // bytes that view.noteRead has yet to count
}

// Pin pins the file until Release. The errors are those of ReadAt.
func (f *File) Pin() (Pin, error) {
	v, err := f.acquire()
	if err != nil {
		return Pin{}, err
	}
	return Pin{file: f, view: v}, nil
}

// Has reports whether n bytes at off are readable in the pinned file. That ends when the file is
// removed, since another file may take its place in the queue.
func (p *Pin) Has(off, n int64) bool {
	f := p.file
	return f != nil && off >= f.start && off-f.start <= f.Readable()-n && p.view.pins.Load()&1 == 0
}

// Read copies bytes that the pin Has.
func (p *Pin) Read(dst []byte, off int64) error {
	if p.read += int64(len(dst)); p.read >= shedRead/shedParts {
		p.view.noteRead(p.read)
		p.read = 0
	}
	return p.view.readAt(dst, off-p.file.start)
}

// InPlace is vfs.InPlace for bytes that the pin Has. They are valid until Release, and no page is
// shed for them before.
func (p *Pin) InPlace(off, n int64) []byte {
	b := vfs.InPlace(p.view.mapping, off-p.file.start, n)
	p.read += int64(len(b))
	return b
}

// Prefetch is vfs.Prefetch. It does nothing for bytes outside the pinned file.
func (p *Pin) Prefetch(off, n int64) {
	if p.file != nil {
		vfs.Prefetch(p.view.mapping, off-p.file.start, n)
	}
}

// Release unpins the file, if there is one.
func (p *Pin) Release() {
	if v := p.view; v != nil {
		v.noteRead(p.read)
		*p = Pin{}
		v.unpin()
	}
}
