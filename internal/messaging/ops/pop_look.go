package ops

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/gantrymq/gantry/internal/messaging/pop"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
)

// This file has the operations that look at what a pop would find, and take nothing.

// AwaitMessages waits like a pop and takes nothing. It reports whether there are
// messages (RocketMQ: NotificationProcessor). req.MaxMessages and req.Invisible have no effect.
func (b *Broker) AwaitMessages(ctx context.Context, req pop.Request) (found bool, err error) {
	if err := b.admitNotify(&req); err != nil {
		return false, err
	}
	waitErr := b.pops.Await(ctx, &req, b.popWait(req.Wait, true), func() (done, more bool) {
		found, err = b.hasMessages(&req)
		// The queues without an offset are empty, so the group begins them at their start, whatever its pop will ask for.
		if isHeld := err == nil && !found && req.Wait > 0; isHeld && !req.Lite {
			err = b.offsets.BeginPop(ctx, &req)
		}
		return err != nil || found, found && req.Lite // a lite pop may have looked while the candidate was taken
	})
	return found, errors.Join(err, waitErr)
}

// WatchMessages is AwaitMessages without a waiting goroutine and without a time limit. If there are no
// messages now, it returns stop, and woken is called once there may be some; see pop.Tracker.Watch.
// woken may also be called if stop is nil.
func (b *Broker) WatchMessages(req pop.Request, woken func()) (stop func(), err error) {
	if err := b.admitNotify(&req); err != nil {
		return nil, err
	}
	if stop, err = b.pops.Watch(&req, b.popWait(req.Wait, true), woken); err != nil {
		return nil, err
	}
	if found, err := b.hasMessages(&req); found || err != nil {
		stop()
		return nil, err
	}
	return stop, nil
}

// admitNotify is admitPop for a request that only looks for messages.
func (b *Broker) admitNotify(req *pop.Request) error {
	req.MaxMessages, req.FromEnd = 1, false
	if err := b.admitPop(req); err != nil {
		return err
	}
	if group, ok := b.env.Groups.Get(req.Group); ok && !req.Lite {
		b.followGroupInPop(req, group, true)
	}
	return nil
}

// hasMessages reports whether a pop may find messages now.
func (b *Broker) hasMessages(req *pop.Request) (bool, error) {
	if req.Lite {
		client, err := b.checkLitePop(req)
		return err == nil && b.lites.HasMessages(client, req.AttemptID), err
	}
	if group, ok := b.env.Groups.Get(req.Group); ok { // it may be changed while the request waits
		req.ByKey = b.IsOrderedByKey(group, req.Topic)
	}
	res, err := b.pops.Peek(req)
	defer res.Release()
	req.Memory.Take().Return()
	// A peek applies the filter to a limited number of messages, so any unread rest may match.
	return len(res.Messages) > 0 || res.Rest > 0, err
}

// Peek returns messages that Pop would deliver, without handles and without taking them. It waits up
// to req.Wait only for the archive. The caller returns the Loan of the result.
func (b *Broker) Peek(ctx context.Context, req pop.Request) (popwire.Result, error) {
	req.MaxMessages = min(req.MaxMessages, popwire.MaxMessages)
	if err := b.admitPop(&req); err != nil {
		return popwire.Result{}, err
	}
	var res popwire.Result
	var err error
	waitErr := b.pops.Await(ctx, &req, b.popWait(req.Wait, true), func() (done, more bool) {
		end := b.uptime() + shortPatience
		for again := true; again; {
			res, err = b.pops.Peek(&req)
			again, err = b.borrowFor(nil, &req.Memory, end, &res, err)
		}
		return err != nil || len(res.Messages) > 0 || !res.Fetching, false
	})
	if err = cmp.Or(err, waitErr); err == nil && len(res.Messages) == 0 && res.Fetching {
		err = errorf(ErrUnreadable, "the next messages of topic %s are in the archive, which has not responded yet; try again", req.Topic)
	}
	res.Messages = slices.DeleteFunc(res.Messages, func(m popwire.Message) bool { return IsWithheld(m.Record, req.Withholds) })
	return res, err
}

// WaitingPops returns how many requests wait for the group, topic and queue of req.
func (b *Broker) WaitingPops(req pop.Request) (int, error) {
	if err := b.admitPop(&req); err != nil {
		return 0, err
	}
	return b.pops.Waiting(&req), nil
}
