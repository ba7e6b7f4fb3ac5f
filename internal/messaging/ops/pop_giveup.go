package ops

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/pop"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/message"
)

// Java's remoting client in POP mode makes no dead letters. If its listener fails at a message that has had
// maxReconsumeTimes deliveries before and is four hours old, the client acknowledges it. The broker cannot
// tell that ack from a success, so it makes the dead letter in place of that delivery.

// droppableAge is the age from which a client may drop a message. It is an hour less than the client's
// four, for its clock and its listener.
const droppableAge = 3 * time.Hour

// minHoldBack keeps a client that hangs, and has a short invisible time, from making the broker pop in a loop.
const minHoldBack = 10 * time.Second

// defaultGiveUp is the maximum that applies in a client with pop.NoMaximum.
const defaultGiveUp = 16

// isExhausted reports whether a consumer that gives up must not get a message again that has had some
// deliveries. As with pulls, the client's own maximum applies if it has one.
func (b *Broker) isExhausted(group string, maxRetries, deliveries int32) bool {
	if maxRetries < 0 {
		maxRetries = defaultGiveUp
		if g, ok := b.env.Groups.Get(group); ok {
			maxRetries = min(maxRetries, pop.NextAttempt(g.RetryMaxTimes))
		}
	}
	return deliveries >= maxRetries
}

// withholdExhausted takes the messages out of res that the consumer might drop, and makes dead letters
// of them. If that fails, a message stays in flight, and the next pop after its invisible time tries again.
// An old retry also stays in flight while the consumer's maximum is unknown, and that counts as no attempt.
// It reports whether that has left res empty.
func (b *Broker) withholdExhausted(ctx context.Context, req *pop.Request, res *popwire.Result) (isEmptied bool) {
	// A dead letter has used up its deliveries in another group.
	if req.Consumer == nil || len(res.Messages) == 0 || strings.HasPrefix(req.Topic, message.DLQPrefix) {
		return false
	}
	res.Messages = slices.DeleteFunc(res.Messages, func(m popwire.Message) bool {
		header, err := message.ParseHeader(m.Record)
		if err != nil || header.ReconsumeTimes <= 0 {
			return false
		}
		maxRetries, givesUp := req.Consumer.GivesUp()
		if !givesUp {
			return false
		}
		if !b.isExhausted(req.Group, maxRetries, header.ReconsumeTimes) {
			mayBeDropped := maxRetries == pop.UnknownMaximum && b.env.Now()-header.BornTimestamp >= droppableAge.Milliseconds()
			if mayBeDropped { // after a failure the message stays in flight too, but an attempt is counted
				_, _ = b.Suspend(ctx, req.Group, req.Topic, m.Handle, max(req.Invisible, minHoldBack))
			}
			return mayBeDropped
		}
		if err := b.DeadLetter(ctx, popwire.Failure{Tries: header.ReconsumeTimes}, req.Group, req.Topic, m.Handle); err != nil {
			b.lateDeadLetters.Note(b.env.Log, slog.LevelWarn, req.Group, "cannot make a dead letter of a popped message; trying again after its invisible time",
				"group", req.Group, "topic", req.Topic, "err", err)
		}
		return true
	})
	return releaseIfEmpty(res)
}

// releaseIfEmpty gives back the memory of a result from which all messages were taken, and reports whether that is so.
func releaseIfEmpty(res *popwire.Result) bool {
	if len(res.Messages) > 0 {
		return false
	}
	res.Release()
	res.Loan.Return()
	res.Loan = nil
	return true
}
