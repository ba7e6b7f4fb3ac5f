package ops

import (
	"cmp"
	"context"
	"errors"

	"github.com/gantrymq/gantry/internal/messaging/deadletter"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/opserr"
	"github.com/gantrymq/gantry/internal/rpc/letterwire"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// ResendDeadLetters gives dead letters to their group again, and marks them as resent. It stops at the first
// that fails. Without req.Again it is safe to repeat.
//
// If the group turns out to read its other kind of retry topic, the retries.Mover takes the copies there.
func (b *Broker) ResendDeadLetters(ctx context.Context, req letterwire.Resend) (done letterwire.Resent, err error) {
	if err := b.checkWritable(); err != nil {
		return done, err
	}
	topic := metadata.DLQTopic(req.Group)
	if len(req.Letters) == 0 {
		if err := b.env.Store.WaitDispatched(ctx); err != nil {
			return done, err
		}
		return done, b.letters.Recount(ctx, topic)
	}
	if err := b.changes.AwaitGroupTopics(ctx, req.Group); err != nil {
		return done, err
	}
	_, err = b.replicateSend(ctx, func() (last store.PutResult, err error) {
		if err := b.env.Store.Writable(); err != nil {
			return last, putError(err)
		}
		err = b.letters.Resend(ctx, topic, func(r *deadletter.Resender) error {
			defer func() { last = r.Last }()
			for _, move := range req.Letters {
				isSkipped, err := b.resendLetter(ctx, r, &req, move)
				if err != nil {
					return err
				}
				if isSkipped {
					done.Skipped = append(done.Skipped, move.At)
				}
			}
			return nil
		})
		return last, cmp.Or(err, b.env.Store.Replication().Flush(ctx))
	})
	if err != nil {
		return done, err
	}
	return done, b.env.Store.WaitDispatched(ctx)
}

func (b *Broker) resendLetter(ctx context.Context, r *deadletter.Resender, req *letterwire.Resend, move letterwire.LetterMove) (isSkipped bool, _ error) {
	topic := metadata.DLQTopic(req.Group)
	stored, loan, err := b.lookup.OrArchived(move.At, topic, b.lookup.NamedMessage)
	defer loan.Return()
	switch {
	case errors.Is(err, store.ErrNotFound), errors.Is(err, store.ErrPurged), err == nil && stored.Topic != topic:
		return false, errorf(ErrNoMessage, "group %s has no dead letter at %d; it may have been purged meanwhile", req.Group, move.At)
	case err != nil:
		return false, err
	case req.Withholds != nil && req.Withholds(&stored.Message):
		return false, errorf(ErrForbidden, "the topic of the dead letter at %d is denied to this user", move.At)
	case r.WasResent(&stored) && !req.Again:
		return true, nil
	case move.To == "":
		return false, r.Put(&stored, nil)
	}
	if err := b.prepareRetryTopic(ctx, req.Group, letterwire.OriginTopic(&stored), move.To); err != nil {
		return false, err
	}
	err = r.Put(&stored, letterwire.RetryOf(&stored, move.To))
	b.env.Observer.Sent(move.To, 1, int(stored.StoreSize), err == nil)
	return false, err
}

// prepareRetryTopic makes sure that a group can get the messages of a topic from the retry topic with a name.
func (b *Broker) prepareRetryTopic(ctx context.Context, group, origin, name string) error {
	g, exists := b.env.Groups.Get(group)
	if !exists {
		return errorf(ErrNoGroup, "subscription group [%s] does not exist", group)
	}
	config, exists := b.env.Topics.Get(name)
	var err error
	switch popped := popwire.RetryTopics(group, origin); {
	case name == message.RetryPrefix+group:
		if !exists {
			config, err = b.changes.CreateRetryTopic(ctx, g, false)
		}
	case name != popped[0] && (name != popped[1] || !exists):
		return errorf(ErrInvalid, "%.255q is no retry topic of group %s for topic %q", name, group, origin)
	case b.readQueues(origin) == 0:
		return opserr.NoTopic(origin)
	default:
		if !exists {
			err = b.changes.CreatePopRetry(name, 1)
		}
		if err == nil { // lag is shown only for a topic in which the group has an offset
			b.env.Offsets.Advance(group, name, 0, 0, 0)
		}
	}
	if err == nil && config != nil && config.Perm&remoting.PermWrite == 0 {
		return errorf(ErrForbidden, "the topic[%s] sending message is forbidden", name)
	}
	return err
}
