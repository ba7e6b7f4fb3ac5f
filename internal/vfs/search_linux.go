package vfs

import "golang.org/x/sys/unix"

// searchAhead is how much of a file's start is read at once for a search.
const searchAhead = 64 << 10

// ExpectSearch implements the function of that name. Linux would take the first reads for a sequence,
// and read far ahead into the hole after the data. For thousands of files, those zeros take more time
// than the data and push it out of the page cache. So reads are made exact, and the data at the start
// is fetched by one request.
func (f *osFile) ExpectSearch() {
	_ = f.control(func(fd int) error { // a hint, whose failure changes no result
		hole, err := unix.Seek(fd, 0, unix.SEEK_HOLE)
		if err == nil {
			err = unix.Fadvise(fd, 0, 0, unix.FADV_RANDOM)
		}
		if err == nil && hole > 0 { // a length of 0 would mean all of the file
			err = unix.Fadvise(fd, 0, min(hole, searchAhead), unix.FADV_WILLNEED)
		}
		return err
	})
}
