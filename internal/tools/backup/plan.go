package backup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/logwalk"
	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/message"
)

// ErrNotCovered says that a backup does not have a moment.
var ErrNotCovered = errors.New("the backup does not cover that moment")

// A plan says what a restore writes.
type plan struct {
	base  *Point // has the tables
	time  int64  // of the restored moment
	parts []logPart
	holes []string // the lost manifests in whose place an earlier one is used
}

// A logPart is a part of the log, and the restore point from which it is read.
type logPart struct {
	point *Point
	base.Range[int64]
}

func planOf(c *Point) *plan {
	return &plan{base: c, time: c.Moment(), parts: []logPart{{c, base.Range[int64]{From: c.LogStart, To: c.LogEnd}}}}
}

func (p *plan) logEnd() int64 { return p.parts[len(p.parts)-1].To }

func (b *Backup) plan(ctx context.Context, o RestoreOptions) (*plan, error) {
	switch {
	case o.Time != 0:
		return b.planTime(ctx, o.Time, o.Store.Now())
	case o.Number == 0:
		return b.planNewest(ctx)
	}
	c, err := b.Point(ctx, o.Number)
	if errors.Is(err, objects.ErrNotFound) {
		err = fmt.Errorf("%w: %s has no restore point %d", ErrNotCovered, b, o.Number)
	}
	if err != nil {
		return nil, err
	}
	return planOf(c), nil
}

func (c *Point) describe() string {
	return fmt.Sprintf("restore point %d of %s", c.Number, base.Time(c.Moment()).Format("2006-01-02T15:04:05.000Z07:00"))
}

// planTime takes the last restore point up to a time, and from later ones the records that were stored by then.
func (b *Backup) planTime(ctx context.Context, ms, now int64) (*plan, error) {
	k, err := b.bracketOf(ctx, ms, now)
	if err != nil {
		return nil, err
	}
	c, newest := k.before, k.last
	p := planOf(c)
	p.time, p.holes = ms, lostManifests(c, k.later-1)
	for {
		// Even restore points from after the time can lack records from before it, which were not confirmed yet.
		number, err := b.search(ctx, c.Number+1, newest, func(next *Point) bool { return next.Since != c.Since || next.LogEnd > c.LogEnd })
		if err != nil {
			return nil, err
		}
		var next *Point
		if number <= newest {
			if next, err = b.Point(ctx, number); err != nil {
				return nil, err
			}
		}
		if next == nil || next.Since != c.Since {
			return p, b.checkSeriesReaches(ctx, ms, number-1, next)
		}
		if next.LogStart > c.LogEnd {
			return nil, b.damaged(manifestName(number-1), 0, errors.New("the object is missing"))
		}
		later, err := b.extend(ctx, p, c.LogEnd, next)
		if err == nil && k.after != nil && next.Number == k.after.Number && later > next.Moment()+clockSlack {
			// The record was stored between the two restore points, and its time does not say when.
			err = errUnclear("after a wrong clock, the store times of its messages are ahead", k)
		}
		if later != 0 || err != nil {
			return p, err
		}
		c = next
	}
}

// extend adds the records of a restore point from a position on that were stored by the plan's time.
// It returns the store time of the later one at which it has stopped, or 0.
func (b *Backup) extend(ctx context.Context, p *plan, from int64, c *Point) (later int64, err error) {
	to := from
	log := b.logWithHoles(ctx, c)
	err = walk(ctx, log, c.Shape.LogFileSize, from, c.LogEnd, func(it logwalk.Item, v *message.View) bool {
		if v != nil && v.StoreTimestamp > p.time {
			later = v.StoreTimestamp
		} else if v != nil || log.hasHole(it.From, it.To) {
			to = it.To // a hole may have had records of the time, so the restore must name it
		}
		return later == 0
	})
	if later == 0 {
		to = c.LogEnd
	}
	if to > from {
		p.parts = append(p.parts, logPart{c, base.Range[int64]{From: from, To: to}})
	}
	return later, err
}

// checkSeriesReaches fails if the last restore point of a series is from before a time. next begins the next series, or is nil.
func (b *Backup) checkSeriesReaches(ctx context.Context, ms, last int64, next *Point) error {
	c, err := b.pointUpTo(ctx, last)
	switch {
	case err != nil || c.Moment() >= ms:
		return err
	case next == nil:
		return fmt.Errorf("%w: it ends %v earlier, with %s", ErrNotCovered, time.Duration(ms-c.Moment())*time.Millisecond, c.describe())
	}
	return fmt.Errorf("%w: between %s and %s, %s; restore one of the two", ErrNotCovered, c.describe(), next.describe(), next.Break.Cause())
}
