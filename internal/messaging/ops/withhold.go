package ops

import (
	"context"
	"log/slog"
	"slices"

	"github.com/gantrymq/gantry/internal/messaging/pop"
	"github.com/gantrymq/gantry/internal/rpc/letterwire"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// This file takes out of a read the copies of messages whose topic is denied to the reader. A consumer moves its
// group past such a copy, so the copy first becomes a dead letter of that group, where a user with the permission finds it.

// WithheldReason is the reason of such a dead letter.
const WithheldReason = "the topic of this message is denied to the consumer's user"

// KeepsWithheld reports whether a group gets a dead letter for a message that is withheld from it in a topic.
// The group's own dead letters are there already. The retries of another group and delayed messages are still
// delivered to those whom they are for.
func KeepsWithheld(group, topic string) bool {
	if owner, ok := letterwire.GroupOf(topic); ok {
		return owner != group
	}
	return isOwnRetryTopic(group, topic)
}

// IsWithheld applies a screen to a record. A record that cannot be decoded is withheld.
func IsWithheld(record []byte, withholds func(*message.Message) bool) bool {
	if withholds == nil {
		return false
	}
	m, err := message.Decode(record)
	return err != nil || withholds(&m.Message)
}

// SplitWithheld divides records that follow each other. kept is a copy, and withheld shares the memory of records.
func SplitWithheld(records []byte, withholds func(*message.Message) bool) (kept []byte, withheld [][]byte) {
	for len(records) > 0 {
		record := records[:message.Size(records)]
		records = records[len(record):]
		if IsWithheld(record, withholds) {
			withheld = append(withheld, record)
		} else {
			kept = append(kept, record...)
		}
	}
	return kept, withheld
}

// pullScreened is Pull for a request with Withholds. A dead letter waits for the disk and the slaves, which
// neither a caller with NoWait nor a goroutine that resumes pulls may do.
func (b *Broker) pullScreened(ctx context.Context, req PullRequest, later func(PullResult, error)) (PullResult, error) {
	screened := req
	req.Withholds, req.TakesMapped = nil, false
	finishLater := func(res PullResult, err error) {
		if err != nil || len(res.Records) == 0 {
			later(res, err)
			return
		}
		res.Outbox = nil // its owner does not wait for the goroutine
		go func() { later(b.withholdPulled(ctx, &screened, res)) }()
	}
	res, err := b.Pull(ctx, req, finishLater)
	switch {
	case err != nil || len(res.Records) == 0:
		return res, err
	case req.NoWait:
		res.Prompt = true
		finishLater(res, nil)
		return PullResult{Status: PullHeld}, nil
	}
	return b.withholdPulled(ctx, &screened, res)
}

// withholdPulled returns res without the withheld messages. Unless their dead letters are stored, the consumer does not advance.
func (b *Broker) withholdPulled(ctx context.Context, req *PullRequest, res PullResult) (_ PullResult, err error) {
	kept, withheld := SplitWithheld(res.Records, req.Withholds)
	if len(withheld) == 0 {
		return res, nil
	}
	consumes := !req.OnlyLook && b.offsets.PullsBegin(req.Group)
	switch {
	case !consumes || !KeepsWithheld(req.Group, req.Topic):
		res.Withheld = len(withheld)
	case !b.IsMaster() && b.env.Replicas.Status().Stopped: // a consumer waits after an error, and else repeats the pull at once
		err = ErrNotMaster
	case !b.IsMaster(): // only the master can store them, so the consumer repeats the pull there
		kept, res.Next, res.SuggestedBroker = nil, req.Offset, 0
	default:
		res.Withheld, err = len(withheld), b.deadLetterWithheld(ctx, req.Group, req.Topic, withheld)
	}
	if res.Release != nil {
		res.Release()
	}
	res.Records, res.Release = kept, nil
	if err != nil {
		res.Loan.Return()
		return PullResult{}, errorf(ErrNotSentBack, "%s, and the message cannot become a dead letter now: %v", WithheldReason, err)
	}
	if len(kept) == 0 {
		res.Loan.Return()
		res.Status, res.Detail, res.Loan = PullNoMatch, store.NoMatchedMessage.String(), nil
	}
	return res, nil
}

func (b *Broker) deadLetterWithheld(ctx context.Context, group, topic string, records [][]byte) error {
	for _, record := range records {
		m, err := pop.CopyOf(record)
		if err != nil {
			return err
		}
		_, err = b.replicateSend(ctx, func() (store.PutResult, error) {
			return b.putDeadLetter(ctx, group, topic, m, popwire.Failure{Reason: WithheldReason})
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// withholdPopped takes the withheld messages out of res, and ends their delivery. If that fails, a message
// stays in flight, and the next pop after its invisible time tries again. It reports whether that has left res empty.
func (b *Broker) withholdPopped(ctx context.Context, req *pop.Request, res *popwire.Result) (isEmptied bool) {
	if req.Withholds == nil || len(res.Messages) == 0 {
		return false
	}
	res.Messages = slices.DeleteFunc(res.Messages, func(m popwire.Message) bool {
		if !IsWithheld(m.Record, req.Withholds) {
			return false
		}
		var err error
		if KeepsWithheld(req.Group, req.Topic) {
			err = b.DeadLetter(ctx, popwire.Failure{Reason: WithheldReason}, req.Group, req.Topic, m.Handle)
		} else {
			err = b.Ack(ctx, req.Group, req.Topic, m.Handle)
		}
		if err != nil {
			b.lateDeadLetters.Note(b.env.Log, slog.LevelWarn, req.Group, "cannot end the delivery of a message whose topic is denied to its consumer; trying again after its invisible time",
				"group", req.Group, "topic", req.Topic, "err", err)
		}
		return true
	})
	return releaseIfEmpty(res)
}
