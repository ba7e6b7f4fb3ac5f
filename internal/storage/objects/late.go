package objects

import (
	"context"
	"errors"
	"path"
	"time"

	"github.com/gantrymq/gantry/internal/base"
)

// A bucket may list late: for any time a listing lacks a new object, or still has a deleted one, and changes need
// not appear in their order. Once a listing has shown an object, later ones do until it is deleted. A read by name is
// never late. So no rule may rest on a time, and there are three ways to find another process's object:
//
//   - The reader guesses the name, and asks for it (Exists).
//   - The writer puts the name into the folder's Index.
//   - The writer takes no step that would mislead a reader without the object, until a listing has shown it
//     (IsListed, AwaitListed).

const (
	// UsualLag is how late listings are as a rule. It serves only to spare an operator a second attempt.
	UsualLag = 5 * time.Second
	// listingPoll is the interval at which AwaitListed lists.
	listingPoll = 500 * time.Millisecond
)

// Lateness describes the listings of a store. The zero value is that of a plain bucket.
type Lateness struct {
	// IsImpossible says that every listing shows all changes, as in a directory.
	IsImpossible bool

	uncorrected Store      // the store without Corrected, or nil if it has none
	hints       *hintTable // nil without Corrected
}

// A LatenessTeller is a store that knows whether its listings may be late.
type LatenessTeller interface {
	Lateness() Lateness
}

// LatenessOf returns what a store knows without a request.
func LatenessOf(store Store) Lateness {
	if t, ok := store.(LatenessTeller); ok {
		return t.Lateness()
	}
	return Lateness{}
}

// through returns the Lateness of a store that wraps another.
func (l Lateness) through(wrap func(Store) Store) Lateness {
	if l.uncorrected != nil {
		l.uncorrected = wrap(l.uncorrected)
	}
	return l
}

// MayListLate reports whether the listings of a store have to be checked by name.
func MayListLate(store Store) bool { return !LatenessOf(store).IsImpossible }

// uncorrected returns the store with the listings that other processes get.
func uncorrected(store Store) Store {
	if plain := LatenessOf(store).uncorrected; plain != nil {
		return plain
	}
	return store
}

// AwaitLag is for a command that has found nothing, and knows no name to ask for. It waits for UsualLag, and reports
// whether a second look may find more.
func AwaitLag(ctx context.Context, store Store) bool {
	return MayListLate(store) && base.Sleep(ctx, UsualLag)
}

// IsListed reports false while an object exists that the listings of other processes lack.
func IsListed(ctx context.Context, store Store, name string) (bool, error) {
	if !MayListLate(store) {
		return true, nil
	}
	folder, part := path.Split(name)
	for info, err := range uncorrected(store).List(ctx, folder, part[:len(part)-1]) {
		if err != nil || info.Name == part {
			return err == nil, err
		}
		if info.Name > part {
			break
		}
	}
	exists, err := Exists(ctx, store, name)
	return !exists && err == nil, err
}

// AwaitListed waits until IsListed is true.
func AwaitListed(ctx context.Context, store Store, name string) error {
	for {
		if listed, err := IsListed(ctx, store, name); listed || err != nil {
			return err
		}
		if !base.Sleep(ctx, listingPoll) {
			return ctx.Err()
		}
	}
}

// Exists asks for an object by its name.
func Exists(ctx context.Context, store Store, name string) (bool, error) {
	_, err := store.Read(ctx, name, 0, 1)
	if errors.Is(err, ErrNotFound) {
		return false, nil
	}
	return err == nil, err
}

// Lateness implements LatenessTeller.
func (d *directory) Lateness() Lateness { return Lateness{IsImpossible: true} }
