package gateway

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/ops"
	"github.com/gantrymq/gantry/internal/messaging/pop"
	"github.com/gantrymq/gantry/store"
)

const (
	// The interval between two attempts doubles from minRetry to maxRetry.
	minRetry, maxRetry = 10 * time.Millisecond, 100 * time.Millisecond
	// retryMargin is what the attempts leave of a deadline, so that the client learns the error.
	retryMargin = 200 * time.Millisecond
	// defaultDeadline bounds the attempts of a call without a deadline.
	defaultDeadline = 3 * time.Second
)

// failOverErrors are the errors that end when a new master has taken over, or when the route of a
// draining broker has been fetched again.
var failOverErrors = []error{ops.ErrDraining, ErrNoMaster, ops.ErrNotMaster, ops.ErrCatchingUp, ops.ErrTooFewInSync, pop.ErrStopped, store.ErrFollower}

// IsFailOver reports whether an error ends when a new master has taken over.
func IsFailOver(err error) bool {
	return err != nil && slices.ContainsFunc(failOverErrors, func(kind error) bool { return errors.Is(err, kind) })
}

// retry repeats attempt while it fails for lack of a master and the deadline of the request
// leaves time. It returns the last error. again is false in the first attempt.
//
// The official clients repeat a failed call at once, so they use up their attempts before
// any election is over. The attempts continue for a while during Shutdown, because a master that
// has handed over may stop before its successor has registered.
func (gw *Gateway) retry(ctx context.Context, attempt func(again bool) error) error {
	err := attempt(false)
	if !IsFailOver(err) {
		return err
	}
	deadline, ok := ctx.Deadline()
	if !ok {
		deadline = time.Now().Add(defaultDeadline)
	}
	for interval := minRetry; IsFailOver(err); interval = min(2*interval, maxRetry) {
		if latest := time.Now().Add(defaultDeadline); gw.IsStopping() && deadline.After(latest) {
			deadline = latest
		}
		if time.Until(deadline) < interval+retryMargin || !base.Sleep(ctx, interval) {
			break
		}
		last := err
		err = attempt(true)
		if ctx.Err() != nil && errors.Is(err, ctx.Err()) { // the lack of a master has used up the time
			return fmt.Errorf("%w; then: %w", last, err)
		}
	}
	return err
}

// atMaster is retry for a call of the master of one broker.
func (gw *Gateway) atMaster(ctx context.Context, name string, f func(Broker) error) error {
	return gw.retry(ctx, func(bool) error {
		broker, err := gw.opts.Cluster.Broker(ctx, name)
		if err != nil {
			return err
		}
		return f(broker)
	})
}
