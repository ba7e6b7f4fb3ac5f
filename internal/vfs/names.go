package vfs

import (
	"io"
	"iter"
	"os"
	"path/filepath"
)

// Names yields the entries of a directory in any order, with only their names and types. Unlike
// List it asks the operating system nothing about each file, and holds few entries at a time.
// The sequence ends after an error.
func Names(fsys FS, dir string) iter.Seq2[Entry, error] {
	if system, ok := fsys.(interface {
		names(dir string) iter.Seq2[Entry, error]
	}); ok {
		return system.names(dir)
	}
	return func(yield func(Entry, error) bool) {
		entries, err := fsys.List(dir)
		if err != nil {
			yield(Entry{}, err)
			return
		}
		for _, e := range entries {
			if !yield(Entry{Name: e.Name, Mode: e.Mode.Type()}, nil) {
				return
			}
		}
	}
}

func (osFS) names(dir string) iter.Seq2[Entry, error] {
	return func(yield func(Entry, error) bool) {
		// With the dot, opening fails at once for what is no directory, even for a FIFO.
		f, err := os.Open(dir + string(filepath.Separator) + ".")
		if err != nil {
			yield(Entry{}, tellNotDir(err))
			return
		}
		defer f.Close()
		for {
			some, err := f.ReadDir(256)
			if err != nil {
				if err != io.EOF {
					yield(Entry{}, tellNotDir(err))
				}
				return
			}
			for _, d := range some {
				if !isForbiddenLostAndFound(dir, d) && !yield(Entry{Name: d.Name(), Mode: d.Type()}, nil) {
					return
				}
			}
		}
	}
}

func isForbiddenLostAndFound(dir string, d os.DirEntry) bool {
	return d.IsDir() && d.Name() == LostAndFound && isForbidden(filepath.Join(dir, d.Name()))
}
