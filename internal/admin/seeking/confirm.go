package seeking

import (
	"context"
	"errors"
	"fmt"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/remoting"
)

// ErrOutdated says that a reset would skip messages that its preview has not shown.
var ErrOutdated = errors.New("the seek would skip more than its preview has shown")

// ConfirmReset is ResetOffsets after a user has seen the result of PreviewReset. It skips no other messages than
// those, so the end of a queue is where it was then. If it cannot, it moves nothing and returns ErrOutdated.
func ConfirmReset(ctx context.Context, a *admin.Admin, r Reset, previewed []Move) ([]Move, error) {
	if r.BackOnly { // it skips nothing
		return ResetOffsets(ctx, a, r)
	}
	r.limits = make(map[remoting.MessageQueue]int64)
	skipsFrom := make(map[remoting.MessageQueue]int64)
	for _, m := range previewed {
		if !m.IsRetries {
			r.limits[m.MessageQueue()], skipsFrom[m.MessageQueue()] = m.To, min(m.From, m.To)
		}
	}
	moves, err := planMoves(ctx, a, r)
	if admin.Partial(err) {
		return nil, fmt.Errorf("no offset was moved: %v", err) // not wrapped: there is no partial result
	}
	if err != nil {
		return nil, err
	}
	for _, m := range moves {
		// The queue may be new, or somebody may have moved the group back.
		if from, isListed := skipsFrom[m.MessageQueue()]; m.Skipped() > 0 && (!isListed || m.From < from) {
			return nil, ErrOutdated
		}
	}
	return seek(ctx, a, r, moves)
}

// applyByOffset makes one move by its offset instead of by the time of the reset.
func applyByOffset(ctx context.Context, a *admin.Admin, r Reset, m Move) ([]Move, error) {
	q, err := a.QueueAt(ctx, m.QueueRef)
	if err != nil {
		return nil, err
	}
	return admin.One(ResetQueue(ctx, a, r, q, max(m.To, q.MinOffset), false)) // the messages before MinOffset have expired
}
