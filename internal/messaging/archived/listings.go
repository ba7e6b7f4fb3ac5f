package archived

import (
	"context"
	"errors"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/archive"
	"github.com/gantrymq/gantry/internal/storage/objects"
)

// A bucket may list late. A master sees its own changes at once, but not the last ones of its predecessor, which may
// be this broker before a restart. It would undo a purge that is not listed yet, or erase by a note that is deleted.
// So a master changes nothing until the lag has passed since it made its claim. From then on its listings are exact,
// apart from what slaves and operators put into holes. The waits of this file apply to every bucket, because one that
// is late only now and then may not have shown that yet.

// errAwaitsListings delays the first write of a master. It is no failure of the archive.
var errAwaitsListings = errors.New("the archive is not written until the bucket's listings show the last changes; try again in a few seconds")

// noteClaimed begins the wait after a claim was added. It lists that claim, which may show a lag above the least one.
// A new group has no predecessor to wait for.
func (s *Store) noteClaimed(ctx context.Context, register archive.Register, st *ownership, isNew bool) error {
	if !objects.MayListLate(s.env.Objects) {
		return nil
	}
	if !isNew {
		st.claimedAt = time.Now()
	}
	_, _, err := register.List(ctx)
	return err
}

// awaitsListings reports whether listings may still lack a change from before the master's claim. The views that were
// read meanwhile are read again. So are the claims, so the wait ends only with a check that began after the lag.
func (s *Store) awaitsListings(st *ownership, checkBegan time.Time) bool {
	if lag := objects.SafeLag(s.env.Objects); lag > 0 && !st.claimedAt.IsZero() {
		s.viewEpoch.Add(1)
		if checkBegan.Sub(st.claimedAt) < lag {
			return true
		}
	}
	st.claimedAt, st.wasSlave = time.Time{}, false
	return false
}

// awaitRestoredNotes delays a new master's readers of a topic that was purged. The note that has brought its messages
// back may not be listed yet, and they would skip those. The wait counts from the promotion, because a reader may come
// before the claim.
func (q *queue) awaitRestoredNotes(ctx context.Context) error {
	promotedAt := q.s.promotedAt.Load()
	if promotedAt == nil || !q.s.HasPurged(q.name) {
		return nil
	}
	return sleepUntil(ctx, promotedAt.Add(objects.SafeLag(q.s.env.Objects)))
}

// confirmHoles returns the parts of holes that are still missing after the lag. A slave may just have copied a segment
// into the middle of one, under a name that cannot be guessed.
func (q *queue) confirmHoles(ctx context.Context, holes []archive.Gap) ([]archive.Gap, error) {
	lag := objects.SafeLag(q.s.env.Objects)
	if lag == 0 {
		return holes, nil
	}
	if !base.Sleep(ctx, lag) {
		return nil, ctx.Err()
	}
	return findHoles(ctx, q.view.Load().history, holes)
}

// awaitPutBack returns the time from which listings show what an operator has put back before asking to give up the
// rest, or the zero time. It waits only briefly. Until that time GiveUp is incomplete, and the command asks again.
func (t *topic) awaitPutBack(ctx context.Context, continues bool) (listedAt time.Time) {
	lag := objects.SafeLag(t.s.env.Objects)
	if lag == 0 {
		return time.Time{}
	}
	if !continues || t.giveUpAskedAt.Load() == nil {
		t.giveUpAskedAt.Store(new(time.Now()))
	}
	listedAt = t.giveUpAskedAt.Load().Add(lag)
	if left := time.Until(listedAt); left > 0 {
		base.Sleep(ctx, min(left, scanTimeout/2))
	}
	return listedAt
}

func sleepUntil(ctx context.Context, t time.Time) error {
	if d := time.Until(t); d > 0 && !base.Sleep(ctx, d) {
		return ctx.Err()
	}
	return nil
}
