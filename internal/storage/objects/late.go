package objects

import (
	"context"
	"errors"
	"path"
	"time"

	"github.com/gantrymq/gantry/internal/base"
)

// Some buckets list late: for a few seconds a listing lacks a new object, or still has a deleted one,
// and changes need not appear in their order. A read by name is never late. Three rules follow:
//
//   - A process sees its own changes at once, because Corrected adds them to its listings.
//   - A reader asks by name (Exists) before it concludes something from a listing.
//   - If a reader cannot guess a name, the writer waits (Settle, AwaitListed) before it takes a step
//     that would mislead a reader who lacks that object.
//
// A bucket may be late only now and then, so listings that were on time prove nothing about the next
// one. Where a late listing could lose a message, the wait therefore applies to every bucket (SafeLag).

const (
	// MinLag is the least time that is allowed for listings to show a change.
	MinLag = 5 * time.Second
	// MaxLag is how long a change is remembered. A store whose listings are later cannot be used.
	MaxLag = time.Minute
	// listingPoll is the interval at which AwaitListed lists.
	listingPoll = 500 * time.Millisecond
)

// Lateness says how late the listings of a store are. The zero value is that of a store which may
// list late, and has not been seen to.
type Lateness struct {
	// IsImpossible says that every listing shows all changes, as in a directory.
	IsImpossible bool
	// Lag is the time after which all listings show a change, or 0 if none is known to be late.
	Lag time.Duration
	// CreatedAt is when this process has last created something under a name. It may be zero after MaxLag.
	CreatedAt time.Time
}

// A LatenessTeller is a store that knows something of how late its listings are.
type LatenessTeller interface {
	Lateness(name string) Lateness
}

// LatenessOf returns what a store knows without a request. name is an object, a folder with its final "/", or "".
func LatenessOf(store Store, name string) Lateness {
	if t, ok := store.(LatenessTeller); ok {
		return t.Lateness(name)
	}
	return Lateness{}
}

// MayListLate reports whether the listings of a store have to be checked by name.
func MayListLate(store Store) bool { return !LatenessOf(store, "").IsImpossible }

// Lag returns the time after which all listings show a change. It is 0 unless the store is known to list late.
func Lag(store Store) time.Duration { return LatenessOf(store, "").Lag }

// SafeLag is Lag with at least MinLag for every store that may list late, also if it has not been seen to.
func SafeLag(store Store) time.Duration {
	if !MayListLate(store) {
		return 0
	}
	return max(Lag(store), MinLag)
}

// Settle waits until other processes can list an object that this one has created, or all that it
// has created below a folder. It makes no request, and lets SafeLag pass from that creation.
func Settle(ctx context.Context, store Store, name string) error {
	return awaitAge(ctx, store, name, SafeLag(store))
}

// awaitAge waits until some time has passed since this process has created something under a name.
func awaitAge(ctx context.Context, store Store, name string, age time.Duration) error {
	if left := time.Until(LatenessOf(store, name).CreatedAt.Add(age)); left > 0 && !base.Sleep(ctx, left) {
		return ctx.Err()
	}
	return nil
}

// AwaitLag waits until listings show what any process has changed so far. It is for a command that has found nothing,
// and knows no name to ask for. Such a command cannot have seen a lag, so it allows for one in every bucket.
// AwaitLag reports whether a second look may find more.
func AwaitLag(ctx context.Context, store Store) bool {
	return MayListLate(store) && base.Sleep(ctx, SafeLag(store))
}

// AwaitListed is Settle for an object that any process may have created, and for steps that are too frequent for
// SafeLag. It lists the object, and waits only in a store that this or an earlier listing has shown to be late. It does
// not wait for an object that is gone.
func AwaitListed(ctx context.Context, store Store, name string) error {
	for MayListLate(store) {
		listed, err := isListed(ctx, store, name)
		if err != nil {
			return err
		}
		if listed {
			return awaitAge(ctx, store, name, Lag(store))
		}
		if exists, err := Exists(ctx, store, name); !exists {
			return err
		}
		if !base.Sleep(ctx, listingPoll) {
			return ctx.Err()
		}
	}
	return nil
}

func isListed(ctx context.Context, store Store, name string) (bool, error) {
	folder, part := path.Split(name)
	for info, err := range store.List(ctx, folder, part[:len(part)-1]) {
		if err != nil || info.Name >= part {
			return info.Name == part, err
		}
	}
	return false, nil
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
func (d *directory) Lateness(string) Lateness { return Lateness{IsImpossible: true} }
