package ops

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/gantrymq/gantry/internal/base/malformed"
	"github.com/gantrymq/gantry/internal/messaging/opserr"
	"github.com/gantrymq/gantry/internal/messaging/throttle"
	"github.com/gantrymq/gantry/internal/messaging/transaction"
	"github.com/gantrymq/gantry/internal/rpc/refused"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// The kinds of errors of operations, for errors.Is. Package opserr explains those that it defines. Besides these, operations
// return a NotStored, the subscription errors of package membership, and errors of
// the store and the disk such as store.ErrClosed.
var (
	ErrInvalid        = opserr.ErrInvalid
	ErrIllegalMessage = errors.New("illegal message")
	ErrEmptyBody      = errors.New("the message body is empty")
	ErrNoSQL          = errors.New("SQL92 filters are switched off")
	// ErrProbe is ErrInvalid for a pull of ProbeQueue.
	ErrProbe = fmt.Errorf("the pull is a probe: %w", ErrInvalid)

	ErrNoTimers       = errors.New("timers are switched off")
	ErrIllegalTimer   = fmt.Errorf("illegal timer: %w", ErrIllegalMessage)
	ErrTimerCongested = store.ErrTimerCongested
	// ErrBadRecall says that a handle is invalid, names something else, or comes too late.
	ErrBadRecall = errors.New("the message cannot be recalled")

	ErrNoTopic    = opserr.ErrNoTopic
	ErrNoGroup    = opserr.ErrNoGroup
	ErrNoOffset   = opserr.ErrNoOffset
	ErrNoMessage  = opserr.ErrNoMessage
	ErrOutOfRange = opserr.ErrOutOfRange
	// ErrNoQueue and ErrNoSuchOffset say that a receipt handle points outside the queues.
	ErrNoQueue      = errors.New("no such queue")
	ErrNoSuchOffset = errors.New("no such offset")
	ErrUnreadable   = opserr.ErrUnreadable

	ErrCannotBegin = opserr.ErrCannotBegin

	// ErrTooManyLMQs says that a message would create an LMQ beyond the quota.
	ErrTooManyLMQs = errors.New("too many light message queues")

	ErrForbidden = opserr.ErrForbidden
	// These say which permission forbids a pull.
	ErrBrokerUnreadable = fmt.Errorf("the broker is not readable: %w", ErrForbidden)
	ErrGroupDisabled    = opserr.ErrGroupDisabled
	ErrTopicUnreadable  = fmt.Errorf("the topic is not readable: %w", ErrForbidden)
	ErrTopicDenied      = fmt.Errorf("the group may not read the topic: %w", ErrForbidden)

	// ErrNotDelivered says that a reply did not reach the requester.
	ErrNotDelivered = errors.New("the reply was not delivered")
	// ErrNotSentBack asks the consumer to send the message to its retry topic itself.
	ErrNotSentBack = errors.New("the message was not sent back")
	// ErrBeingChecked says that only the response to a check can end the transaction.
	ErrBeingChecked = transaction.ErrBeingChecked
)

// NotStored is the kind of error for a message that the store rejected.
type NotStored store.PutStatus

func (s NotStored) Error() string { return store.PutStatus(s).String() }

// A diskFullError marks the NotStored of a full disk; see Broker.explainFullDisk.
type diskFullError struct{ cause *Error }

func (e diskFullError) Error() string { return e.cause.Error() }

func (e diskFullError) Unwrap() error { return e.cause }

// An Error is a kind of error with a text for the client.
type Error = opserr.Error

func errorf(kind error, format string, args ...any) error {
	return opserr.Errorf(kind, format, args...)
}

// isStored reports whether a put that returned err has left its message in the log. That includes a
// put that gave up waiting for the sync or for the slaves.
func isStored(err error) bool {
	return err == nil || opserr.Unreplicated(err) != nil || errors.Is(err, store.ErrFlushTimeout) || errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded)
}

// putError converts the error of a put to one of this package's kinds. It returns nil if the
// message is in the log, even if the put gave up waiting; see isStored.
func putError(err error) error {
	if isStored(err) {
		return nil
	}
	if errors.Is(err, ErrNotMaster) || errors.Is(err, ErrTooFewInSync) {
		return err
	}
	if r, ok := errors.AsType[*message.RejectError](err); ok && (strings.HasPrefix(r.Field, "TIMER_") || r.Field == message.PropStartDeliverTime) {
		return malformed.In(r.Field, errorf(ErrIllegalTimer, "timer message illegal, %s (%s)", r.Reason, r.Field))
	}
	if errors.Is(err, ErrTimerCongested) {
		return err
	}
	notStored := &Error{Kind: NotStored(store.PutStatusOf(err)), Text: err.Error()}
	if r, ok := errors.AsType[*message.RejectError](err); ok {
		return malformed.In(r.Field, notStored)
	}
	if errors.Is(err, store.ErrDiskFull) {
		return diskFullError{notStored}
	}
	return notStored
}

// RefusalOf says what kind of rejection the error of a send is.
func RefusalOf(err error) refused.Kind {
	switch {
	case errors.Is(err, ErrNoTopic):
		return refused.NoTopic
	case errors.Is(err, throttle.ErrOverLimit):
		return refused.OverLimit
	case errors.Is(err, ErrForbidden):
		return refused.Closed
	case errors.Is(err, NotStored(store.MessageIllegal)), errors.Is(err, NotStored(store.PropertiesSizeExceeded)), errors.Is(err, ErrNoTimers), errors.Is(err, ErrTooManyLMQs):
		return refused.Rejected
	}
	return refused.Unavailable
}
