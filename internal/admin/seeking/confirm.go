package seeking

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/remoting"
)

// ErrOutdated says that a reset would skip messages that its preview has not shown.
var ErrOutdated = errors.New("the seek would skip more than its preview has shown")

// ErrOvertaken says that a group has got messages beyond the target of a preview. The reset would move
// the group back, or end the retries of those messages.
var ErrOvertaken = errors.New("the group has got messages that have arrived since the preview")

// ConfirmReset is ResetOffsets after a user has seen the result of a PreviewReset that began at previewedAt.
// It skips no other messages than those, so the end of a queue is where it was then. If it cannot, it moves
// nothing and returns ErrOutdated or ErrOvertaken.
func ConfirmReset(ctx context.Context, a *admin.Admin, r Reset, previewed []Move, previewedAt time.Time) ([]Move, error) {
	if r.BackOnly { // it skips nothing
		return ResetOffsets(ctx, a, r)
	}
	r.previewed, r.previewedAt = make(map[remoting.MessageQueue]Move), previewedAt
	for _, m := range previewed {
		if !m.IsRetries {
			r.previewed[m.MessageQueue()] = m
		}
	}
	moves, err := planConfirmed(ctx, a, r)
	if err != nil {
		return nil, err
	}
	if !anyLimited(moves) {
		return seek(ctx, a, r, moves)
	}
	byTime, err := needsTime(ctx, a, r.Group, moves)
	if err != nil {
		return nil, err
	}
	if byTime {
		r.To = r.latestTime()
		if moves, err = planConfirmed(ctx, a, r); err != nil {
			return nil, err
		}
		if anyLimited(moves) { // the broker's clock is behind
			return nil, ErrOutdated
		}
	}
	// The group gets the later messages as soon as it has moved, and their retries must stay.
	return seekToTime(ctx, a, r, moves)
}

// planConfirmed returns the moves of a reset that has a preview, unless they would do what that has not shown.
func planConfirmed(ctx context.Context, a *admin.Admin, r Reset) ([]Move, error) {
	moves, err := planMoves(ctx, a, r)
	if admin.Partial(err) {
		return nil, fmt.Errorf("no offset was moved: %v", err) // not wrapped: there is no partial result
	}
	if err != nil {
		return nil, err
	}
	for _, m := range moves {
		shown, isListed := r.previewed[m.MessageQueue()]
		switch {
		case m.Skipped() > 0 && (!isListed || m.From < min(shown.From, shown.To)): // the queue is new, or somebody has moved the group back
			return nil, ErrOutdated
		case m.isLimited && m.goesBack && !shown.goesBack:
			return nil, ErrOvertaken
		}
	}
	return moves, nil
}

func anyLimited(moves []Move) bool {
	return slices.ContainsFunc(moves, func(m Move) bool { return m.isLimited })
}

// latestTime returns the time of the reset, but none after that of its preview. It is zero for the end without a preview.
func (r Reset) latestTime() time.Time {
	if !r.previewedAt.IsZero() && (r.To.IsZero() || r.To.After(r.previewedAt)) {
		return r.previewedAt
	}
	return r.To
}

// needsTime reports whether some broker of the moves can move the group only to a time, and not to an offset.
// Such a broker, as one of 4.x, leaves the reset to the members that are online.
func needsTime(ctx context.Context, a *admin.Admin, group string, moves []Move) (bool, error) {
	for _, atBroker := range admin.RunsOf(slices.Clone(moves), func(a, b Move) int { return cmp.Compare(a.Addr, b.Addr) }) {
		if byOffset, err := resetsOnServer(ctx, a, atBroker[0].Addr); err != nil {
			return false, err
		} else if byOffset {
			continue
		}
		if online, err := a.ConsumersAt(ctx, atBroker[0].Addr, group); err != nil || len(online) > 0 {
			return err == nil, err
		}
	}
	return false, nil
}

// applyByOffset makes one move by its offset instead of by the time of the reset.
func applyByOffset(ctx context.Context, a *admin.Admin, r Reset, m Move) ([]Move, error) {
	q, err := a.QueueAt(ctx, m.QueueRef)
	if err != nil {
		return nil, err
	}
	return admin.One(ResetQueue(ctx, a, r, q, max(m.To, q.MinOffset), false)) // the messages before MinOffset have expired
}
