package backup

import (
	"context"
	"iter"

	"github.com/gantrymq/gantry/internal/storage/objects"
)

// A bucket may list late: a listing then lacks the newest manifests of other processes, and has some that they have
// pruned. Restore points have consecutive numbers, so they are found by name from any one that is listed, or from 1.
// Pruning waits until the oldest one that stays is listed.

// listPoints yields the manifests from a number on, ascending. The first one exists. One that is not listed has no size.
func (b *Backup) listPoints(ctx context.Context, from int64) iter.Seq2[numbered, error] {
	listed := b.listSharded(ctx, pointsDir, from)
	if !objects.MayListLate(b.objects) {
		return listed
	}
	return func(yield func(numbered, error) bool) {
		next, isFirst := max(from, 1), true
		// yieldUnlisted yields the manifests from next to before a number, as far as they follow each other.
		yieldUnlisted := func(before int64) bool {
			for ; next < before; next++ {
				exists, err := b.hasManifest(ctx, next)
				if !exists && err == nil {
					break
				}
				if !yield(numbered{number: next, name: manifestName(next)}, err) || err != nil {
					return false
				}
			}
			return true
		}
		for o, err := range listed {
			if err == nil && isFirst {
				var exists bool
				if exists, err = b.hasManifest(ctx, o.number); !exists && err == nil {
					continue
				}
			}
			if err == nil && isFirst {
				next, err = b.lowestBefore(ctx, o.number, next)
				isFirst = false
			}
			if err != nil {
				yield(numbered{}, err)
				return
			}
			if !yieldUnlisted(o.number) || !yield(o, nil) {
				return
			}
			next = o.number + 1
		}
		yieldUnlisted(1<<63 - 1)
	}
}

func (b *Backup) hasManifest(ctx context.Context, number int64) (bool, error) {
	return objects.Exists(ctx, b.objects, manifestName(number))
}

// lowestBefore goes down from a manifest by name, at most to least, and returns the last number that it finds.
func (b *Backup) lowestBefore(ctx context.Context, number, least int64) (int64, error) {
	for ; number > least; number-- {
		if exists, err := b.hasManifest(ctx, number-1); !exists {
			return number, err
		}
	}
	return number, nil
}

// highestAfter goes up by name from the highest listed manifest, or from 0, and returns the last number that it finds.
func (b *Backup) highestAfter(ctx context.Context, number int64) (int64, error) {
	for ; objects.MayListLate(b.objects); number++ {
		if exists, err := b.hasManifest(ctx, number+1); !exists {
			return number, err
		}
	}
	return number, nil
}
