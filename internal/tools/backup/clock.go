package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// This file finds the restore point of a moment although the broker's clock has been wrong. Each
// restore point has the time that the clock showed. Where the clock went back, a new period begins,
// and several periods may then have the same moment.

// clockSlack is the largest step of a clock, in ms, that is taken for an ordinary adjustment.
const clockSlack = 2000

// Moment returns the time in ms that the broker's clock showed at the restore point.
func (c *Point) Moment() int64 { return cmp.Or(c.Clock, c.Time) }

// setTimes completes the times of a numbered restore point whose Time is the clock's. head is the one before it, or nil.
func (c *Point) setTimes(head *Point) {
	moment := c.Time
	if c.Time = max(c.Time, c.Last.StoreTime); c.Time-moment <= clockSlack {
		moment = c.Time
	}
	switch {
	case head == nil:
	case moment < head.Moment()-clockSlack:
		c.Time, c.ClockSince = max(c.Time, head.Time), c.Number
	default:
		c.Time, c.ClockSince, moment = max(c.Time, head.Time), head.ClockSince, max(moment, head.Moment())
	}
	if moment < c.Time {
		c.Clock = moment
	}
}

// A period is consecutive restore points between which the clock has not gone back.
type period struct {
	first, last int64 // numbers
	from, to    int64 // their moments
}

// A bracket is the last restore point of a period up to a moment, and the next one, or nil.
type bracket struct {
	period
	before, after *Point
	later         int64 // the number of after, or the one after the period; manifests before it may be lost
}

// isSteady reports whether the bracket's moments are known to have passed by the clock. Otherwise
// the broker was stopped in between, or its clock has jumped over them.
func (k bracket) isSteady(ms int64) bool {
	return k.after == nil || k.before.Moment() == ms || k.after.Moment()-k.before.Moment() <= k.after.Ran-k.before.Ran+clockSlack
}

// periods returns the periods of the backup, oldest first, without their from.
func (b *Backup) periods(ctx context.Context) (all []period, err error) {
	oldest, last, err := b.bounds(ctx)
	if err != nil {
		return nil, err
	}
	for last >= oldest {
		c, err := b.pointUpTo(ctx, last)
		if errors.Is(err, ErrEmpty) && len(all) > 0 { // all earlier manifests are lost
			break
		}
		if err != nil {
			return nil, err
		}
		first := min(max(c.ClockSince, oldest), c.Number)
		all, last = append(all, period{first: first, last: last, to: c.Moment()}), first-1
	}
	slices.Reverse(all)
	return all, nil
}

// bracketIn returns the restore points of a period around a moment.
func (b *Backup) bracketIn(ctx context.Context, p period, ms int64) (k bracket, err error) {
	k.period = p
	if k.later, err = b.search(ctx, p.first, p.last, func(c *Point) bool { return c.Moment() > ms }); err != nil {
		return k, err
	}
	if k.later <= p.last {
		if k.after, err = b.pointFrom(ctx, k.later); err != nil {
			return k, err
		}
	}
	k.before, err = b.pointUpTo(ctx, k.later-1)
	if k.after != nil && (errors.Is(err, ErrEmpty) || err == nil && k.before.Number < p.first) {
		err = fmt.Errorf("%w: it begins with %s", ErrNotCovered, k.after.describe())
	}
	return k, err
}

// bracketOf returns the restore points around a moment, or says why they are not known. now is the
// time of this machine.
func (b *Backup) bracketOf(ctx context.Context, ms, now int64) (k bracket, err error) {
	periods, err := b.periods(ctx)
	if err != nil {
		return k, err
	}
	if len(periods) == 1 {
		k, err = b.bracketIn(ctx, periods[0], ms)
	} else {
		k, err = b.chooseBracket(ctx, periods, ms)
	}
	switch {
	case err != nil || k.isSteady(ms):
	case ms <= now && k.after.Moment() > now+clockSlack:
		err = errUnclear("the broker's clock has jumped to a time that has not come yet", k)
	case k.before.Clock != 0 && k.before.Time <= k.after.Moment():
		// The earlier period would contradict the bracket, but may have been pruned. The store times
		// stood still while the clock was behind, so they would let later messages in.
		err = errUnclear("the store times were ahead of the broker's clock, which may have jumped over that time", k)
	}
	return k, err
}

// chooseBracket is bracketOf for a clock that has gone back. A wrong clock jumps over the moments that
// a right one passes, so the period in which the moment has passed is the true one.
func (b *Backup) chooseBracket(ctx context.Context, periods []period, ms int64) (bracket, error) {
	var all, steady []bracket
	for i := range periods {
		p := &periods[i]
		first, err := b.pointFrom(ctx, p.first)
		if err != nil {
			return bracket{}, err
		}
		if p.from = first.Moment(); ms < p.from || ms > p.to {
			continue
		}
		k, err := b.bracketIn(ctx, *p, ms)
		if err != nil {
			return bracket{}, err
		}
		if all = append(all, k); k.isSteady(ms) {
			steady = append(steady, k)
		}
	}
	if len(steady) == 1 {
		return steady[0], nil
	}
	if len(all) == 0 {
		return bracket{}, fmt.Errorf("%w: no restore point is of that time, and the broker's clock has gone back before restore point %d; gantry store backups list --all shows their times",
			ErrNotCovered, periods[len(periods)-1].first)
	}
	// If no other period has a time within the bracket, the broker was only stopped there.
	k := all[0]
	contradicts := func(p period) bool {
		return p.first != k.first && p.from < k.after.Moment() && p.to > k.before.Moment()
	}
	if len(all) == 1 && !slices.ContainsFunc(periods, contradicts) {
		return k, nil
	}
	return bracket{}, errUnclear(fmt.Sprintf("the broker's clock was wrong, and has gone back before restore point %d", periods[len(periods)-1].first), all...)
}

// errUnclear rejects a moment that cannot be told from others, and offers the restore points around it.
func errUnclear(cause string, brackets ...bracket) error {
	var points []string
	for _, k := range brackets {
		if points = append(points, k.before.describe()); k.after != nil {
			points = append(points, k.after.describe())
		}
	}
	return fmt.Errorf("%w for certain: %s; choose with --copy among %s, or those that gantry store backups list --all shows",
		ErrNotCovered, cause, strings.Join(points, ", "))
}
