// Package objects keeps immutable objects in a directory or a bucket, for the archive and for
// backups. An object is written whole or not at all, and never replaced. So whatever a reader
// finds is complete, and of two writers that choose one name, one learns that it has lost.
//
// Names have parts that are separated by "/". A part consists of ASCII letters, digits and
// "._-=%+", and does not begin with ".". Names must not differ only in case.
package objects

import (
	"context"
	"errors"
	"iter"
)

// The errors that callers tell apart with errors.Is.
var (
	ErrNotFound = errors.New("the object does not exist")
	ErrExists   = errors.New("the object exists already")
	// ErrOverwrites says that a store cannot be written, because it does not reject a name that is taken.
	ErrOverwrites = errors.New("two writers could overwrite each other's objects")
)

// MaxConnections bounds the requests that a bucket has in flight. Further calls wait for a connection.
const MaxConnections = 128

// A Store is a directory, or a prefix in a bucket. Its errors name the place and the object. It
// tries again by itself what may succeed then, until the context ends or a few attempts have failed.
// All methods may be called concurrently.
type Store interface {
	// Create makes an object, which is durable when it returns nil. It fails with ErrExists if the
	// name has an object with other content. One with the same content is no error, so a call
	// whose response was lost can be repeated. After another error the object may exist, now or later.
	Create(ctx context.Context, name string, data []byte) error
	// Read returns n bytes of an object from off on, fewer only at its end. A negative n reads all.
	// The bytes may be corrupted; callers have checksums.
	Read(ctx context.Context, name string, off, n int64) ([]byte, error)
	// List yields the objects directly in a folder, in the order of their names' bytes, beginning
	// after the base name after. folder is "" or ends with "/"; a missing one is empty. Subfolders
	// are yielded with a final "/". The sequence ends after an error. A bucket's listing may
	// lack recent changes; see MayListLate.
	List(ctx context.Context, folder, after string) iter.Seq2[Info, error]
	// Delete removes an object, durably. A missing one is no error.
	Delete(ctx context.Context, name string) error
	// String names the place for people, without credentials.
	String() string
}

// Info is what List knows of an object.
type Info struct {
	Name string // without its folder
	Size int64
}
