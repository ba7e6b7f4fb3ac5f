package vfs

// A Volume syncs very many files at the cost of few. It also writes what other programs have left
// unsynced on the same file system, so it pays only for thousands of files.
type Volume interface {
	// Sync makes the contents, lengths and names of all that is below the directory durable,
	// unless it is on another file system. It fails if any write of this file system has failed
	// since the volume was opened, whichever program made it.
	Sync() error
	Close() error
}

// OpenVolume returns the volume of an existing directory. It returns nil if that fails, or if the
// system has no such sync that can be trusted. The caller then syncs each file.
func OpenVolume(fsys FS, dir string) Volume {
	if f, ok := fsys.(interface{ OpenVolume(dir string) Volume }); ok {
		return f.OpenVolume(dir)
	}
	return nil
}
