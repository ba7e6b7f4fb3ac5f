package vfs

import (
	"errors"
	"os"
	"path/filepath"
)

// Private returns a view of fsys in which only their owner can read what Create and Mkdir
// make. A file system without permissions is returned as it is.
func Private(fsys FS) FS {
	if system, ok := fsys.(osFS); ok {
		return privateFS{system}
	}
	return fsys
}

type privateFS struct{ osFS }

func (privateFS) Create(name string) (File, error) { return createOS(name, 0o600) }

func (privateFS) Mkdir(dir string) error { return diskFull(os.Mkdir(dir, 0o700)) }

// ReplaceFile replaces an operator's file, atomically and durably. Unlike
// WriteFileAtomic it preserves permissions, owner and a symbolic link to the file.
func ReplaceFile(name string, data []byte) error {
	name, err := filepath.EvalSymlinks(name)
	if err != nil {
		return err
	}
	info, err := os.Stat(name)
	if err != nil {
		return err
	}
	if !info.Mode().IsRegular() || info.Mode().Perm()&0o200 == 0 {
		return errors.New("it is read-only")
	}
	dir := filepath.Dir(name)
	tmp, err := os.CreateTemp(dir, "."+filepath.Base(name)+".*")
	if err != nil {
		return err
	}
	_, err = tmp.Write(data)
	if err = errors.Join(err, copyOwner(tmp, info), tmp.Chmod(info.Mode().Perm()), tmp.Sync(), tmp.Close()); err == nil {
		err = renameOS(tmp.Name(), name)
	}
	if err != nil {
		return errors.Join(err, os.Remove(tmp.Name()))
	}
	return OS().SyncDir(dir)
}
