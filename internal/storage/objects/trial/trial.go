// Package trial tries whether a location has what objects.Store promises, before an archive or a
// backup depends on it. It makes about sixty small requests.
package trial

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/internal/storage/objects/place"
)

// An Outcome says how a step has ended.
type Outcome string

// The outcomes.
const (
	Passed  Outcome = "ok"
	Warning Outcome = "warning" // the location can be used
	Failed  Outcome = "failed"
)

// A Result is the outcome of one step.
type Result struct {
	Step    string
	Outcome Outcome
	Detail  string
	Took    time.Duration
}

// Run tries a location, reports each step, and removes what it has written, also after ctx has
// ended. Each step may take the timeout. The error says that the location could not be tried:
// not one object could be written, or ctx has ended.
func Run(ctx context.Context, s place.Scratch, timeout time.Duration, report func(Result)) error {
	step := func(ctx context.Context, name, shows string, try func(context.Context, objects.Store) error) error {
		limited, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		began := time.Now()
		err := try(limited, s.Store)
		if errors.Is(err, context.DeadlineExceeded) {
			err = fmt.Errorf("not done within %v: %w", timeout, err)
		}
		r := Result{name, Passed, shows, time.Since(began)}
		if _, warns := errors.AsType[warning](err); warns || errors.Is(err, objects.ErrVersionsLeft) {
			r.Outcome, r.Detail = Warning, err.Error()
		} else if err != nil {
			r.Outcome, r.Detail = Failed, err.Error()
		}
		if ctx.Err() == nil {
			report(r)
		}
		return err
	}
	err := step(ctx, "create", "objects can be written", create)
	if err == nil {
		// The outcomes have been reported.
		_ = step(ctx, "overwrite", "an object cannot be overwritten", overwrite)
		_ = step(ctx, "race", "of simultaneous writers of one name, one wins", race)
		_ = step(ctx, "range", "a part of an object can be read", readRanges)
		l := lister{patience: min(timeout*2/3, time.Minute)}
		_ = step(ctx, "list", "listings are complete and in order", l.list)
		_ = step(ctx, "delete", "deleted objects are gone", l.remove)
	}
	if err == nil || errors.Is(err, objects.ErrOverwrites) {
		err = nil
		_ = step(ctx, "versioning", "no earlier versions are kept", versioning)
	}
	_ = step(context.WithoutCancel(ctx), "cleanup", "nothing is left behind", func(ctx context.Context, _ objects.Store) error { return s.Remove(ctx) })
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return err
}

type warning struct{ error }

// names are the objects that the steps use, in order. They are more than a listing's first page,
// have all the signs that a name may have, and a folder that sorts between two objects.
var names = []string{"0", "1", "10", "2", "9", "Z", "a%2F=+_", "b-1", "b.x", "b/1", "b0", "c", "d"}

// contentOf returns what an object of names has. The last one is empty, as an end note is.
func contentOf(name string) []byte {
	if name == names[len(names)-1] {
		return nil
	}
	return []byte("0123456789 " + name)
}

func forAll(ctx context.Context, call func(name string) error) error {
	const atOnce = 4
	return base.Parallel(ctx, atOnce, len(names), func(_, i int) error { return call(names[i]) })
}

func wantRead(ctx context.Context, s objects.Store, name string, off, n int64, want []byte) error {
	got, err := s.Read(ctx, name, off, n)
	if err == nil && !bytes.Equal(got, want) {
		err = fmt.Errorf("a read of the object %s from byte %d gives %.40q instead of %.40q", name, off, got, want)
	}
	return err
}

func create(ctx context.Context, s objects.Store) error {
	// One object first, so that a location which is away is asked once.
	if err := s.Create(ctx, names[0], contentOf(names[0])); err != nil {
		return err
	}
	return forAll(ctx, func(name string) error {
		if name == names[0] {
			return nil
		}
		return s.Create(ctx, name, contentOf(name))
	})
}

func overwrite(ctx context.Context, s objects.Store) error {
	switch err := s.Create(ctx, "c", []byte("other")); {
	case err == nil:
		return objects.ErrOverwrites
	case !errors.Is(err, objects.ErrExists):
		return err
	}
	return wantRead(ctx, s, "c", 0, -1, contentOf("c"))
}

// race can show that the refusal to overwrite is not atomic, but not that it is.
func race(ctx context.Context, s objects.Store) error {
	const rounds, writers = 2, 3
	for round := range rounds {
		name, won := fmt.Sprint("b/race", round), make([][]byte, writers)
		err := base.Parallel(ctx, writers, writers, func(_, i int) error {
			data := bytes.Repeat([]byte{byte('a' + i)}, 4<<10)
			err := s.Create(ctx, name, data)
			if err == nil {
				won[i] = data
			}
			if errors.Is(err, objects.ErrExists) {
				return nil
			}
			return err
		})
		if err != nil {
			return err
		}
		if won = slices.DeleteFunc(won, func(data []byte) bool { return data == nil }); len(won) != 1 {
			return fmt.Errorf("%d of %d simultaneous writers of one name have succeeded, so two brokers could overwrite each other's objects; use another server", len(won), writers)
		}
		if err := wantRead(ctx, s, name, 0, -1, won[0]); err != nil {
			return err
		}
	}
	return nil
}

func readRanges(ctx context.Context, s objects.Store) error {
	name := names[6]
	data := contentOf(name)
	size := int64(len(data))
	for _, r := range [][2]int64{{0, size}, {2, 3}, {5, 1000}, {size, 1}} {
		if err := wantRead(ctx, s, name, r[0], r[1], data[r[0]:min(r[0]+r[1], size)]); err != nil {
			return err
		}
	}
	return wantRead(ctx, s, names[len(names)-1], 0, 10, nil)
}

// A lister has the steps that list. It gives a listing some time to show a change.
type lister struct{ patience time.Duration }

func (l lister) list(ctx context.Context, s objects.Store) error {
	var want []objects.Info
	for _, name := range names {
		if folder, _, ok := strings.Cut(name, "/"); ok {
			want = append(want, objects.Info{Name: folder + "/"})
		} else {
			want = append(want, objects.Info{Name: name, Size: int64(len(contentOf(name)))})
		}
	}
	return l.await(ctx, func() error {
		for _, from := range []int{0, 3, 8} {
			after := ""
			if from > 0 {
				after = want[from-1].Name
			}
			if err := wantList(ctx, s, after, want[from:]); err != nil {
				return err
			}
		}
		return nil
	})
}

// wrongListing is the error of a listing that may only be late.
type wrongListing struct{ error }

// await repeats check while it finds a wrong listing. It returns a warning if that has passed.
func (l lister) await(ctx context.Context, check func() error) error {
	const interval = 500 * time.Millisecond
	began := time.Now()
	for isFirst := true; ; isFirst = false {
		err := check()
		_, isWrong := errors.AsType[wrongListing](err)
		switch {
		case err == nil && !isFirst:
			return warning{fmt.Errorf("listings show a change only after about %v; no message is lost by that, but compaction and erasing wait for them", time.Since(began).Round(interval))}
		case !isWrong:
			return err
		case time.Since(began) >= l.patience || !base.Sleep(ctx, interval):
			return fmt.Errorf("%w, also after %v; compaction, erasing and pruning wait until listings show a change", err, time.Since(began).Round(interval))
		}
	}
}

func wantList(ctx context.Context, s objects.Store, after string, want []objects.Info) error {
	var got []objects.Info
	for info, err := range s.List(ctx, "", after) {
		if err != nil {
			return err
		}
		got = append(got, info)
	}
	if !slices.Equal(got, want) {
		return wrongListing{fmt.Errorf("the names and sizes after %q are listed as %v instead of %v", after, got, want)}
	}
	return nil
}

func (l lister) remove(ctx context.Context, s objects.Store) error {
	if err := forAll(ctx, func(name string) error { return s.Delete(ctx, name) }); err != nil {
		return err
	}
	if _, err := s.Read(ctx, names[0], 0, -1); err == nil {
		return errors.New("a deleted object can still be read; no cache may stand before the location")
	} else if !errors.Is(err, objects.ErrNotFound) {
		return err
	}
	return l.await(ctx, func() error { return wantList(ctx, s, "", []objects.Info{{Name: "b/"}}) }) // it has the objects of the race
}

func versioning(ctx context.Context, s objects.Store) error {
	switch versioned, err := objects.Versioned(ctx, s); {
	case err != nil:
		return warning{fmt.Errorf("it is not known whether deleting frees space: %w", err)}
	case versioned:
		return warning{errors.New("the bucket has versioning, so deleting neither frees space nor erases messages; give it a lifecycle rule that expires noncurrent versions and delete markers")}
	}
	return nil
}
