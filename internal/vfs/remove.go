package vfs

import (
	"errors"
	"io/fs"
	"path/filepath"
)

// RemoveAll removes a name and everything below it. What is missing is fine.
func RemoveAll(fsys FS, name string) error {
	e, err := fsys.Stat(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if e.IsDir() {
		entries, err := fsys.List(name)
		if err != nil {
			return err
		}
		for _, e := range entries {
			if err := RemoveAll(fsys, filepath.Join(name, e.Name)); err != nil {
				return err
			}
		}
	}
	err = fsys.Remove(name)
	if err != nil && fsys.Remove(filepath.Join(name, LostAndFound)) == nil { // List leaves it out
		err = fsys.Remove(name)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
