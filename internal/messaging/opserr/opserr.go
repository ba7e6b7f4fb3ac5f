// Package opserr has the errors that package ops shares with its parts. Edges use them by their names in ops.
package opserr

import (
	"errors"
	"fmt"

	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/remark"
	"github.com/gantrymq/gantry/store"
)

// Kinds of errors, for errors.Is.
var (
	ErrInvalid       = errors.New("invalid parameter")
	ErrNoTopic       = errors.New("no such topic")
	ErrNoGroup       = errors.New("no such consumer group")
	ErrNoOffset      = errors.New("the group has no offset")
	ErrNoMessage     = errors.New("no such message")
	ErrOutOfRange    = errors.New("queue or offset out of range")
	ErrForbidden     = errors.New("forbidden")
	ErrGroupDisabled = fmt.Errorf("the group may not consume: %w", ErrForbidden)

	// ErrUnreadable says that the disk or the archive has failed or a record is corrupt, so a
	// message may exist although it was not read.
	ErrUnreadable = errors.New("the log cannot be read")
	// ErrCannotBegin rejects a request of a group whose first offset in the queue cannot be made as durable as a send.
	ErrCannotBegin = errors.New(remark.CannotBegin)
	// ErrCatchingUp rejects a read while this broker's log may still differ from that of its
	// replica group.
	ErrCatchingUp = errors.New("this broker has not compared its log with its replica group yet")
	// ErrChangeAtMaster rejects an administrator's change at a slave.
	ErrChangeAtMaster = errors.New("Can't modify topic or subscription group from slave broker, please execute it from master broker.") //lint:ignore ST1005 RocketMQ's text
)

// An Error is a kind of error with a text for the client. Many texts are
// RocketMQ's, because users search for them.
type Error struct {
	Kind error
	Text string
}

func (e *Error) Error() string { return e.Text }

// Unwrap returns the kind.
func (e *Error) Unwrap() error { return e.Kind }

// Errorf returns an Error of a kind.
func Errorf(kind error, format string, args ...any) error {
	return &Error{kind, fmt.Sprintf(format, args...)}
}

// FAQ ends some of RocketMQ's texts.
const FAQ = "\nSee https://rocketmq.apache.org/docs/bestPractice/06FAQ for further details."

// NoTopic returns RocketMQ's error for a topic that does not exist.
func NoTopic(name string) error {
	return Errorf(ErrNoTopic, "topic[%s] not exist, apply first please! %s", name, FAQ)
}

// InvalidParameter gives the error for a bad name or configuration the kind
// ErrInvalid. It returns other errors unchanged.
func InvalidParameter(err error) error {
	if e, ok := errors.AsType[*metadata.InvalidError](err); ok {
		return &Error{Kind: ErrInvalid, Text: e.Reason}
	}
	return err
}

// NoMessage is the error for a record that could not be read by its position.
func NoMessage(cause error, format string, args ...any) error {
	if errors.Is(cause, store.ErrClosed) {
		return cause
	}
	return Errorf(ErrNoMessage, "%s: %v", fmt.Sprintf(format, args...), cause)
}

// Unreplicated returns err if it says that a stored message has too few acks from slaves, and nil
// otherwise.
func Unreplicated(err error) error {
	if errors.Is(err, replica.ErrNoSlave) || errors.Is(err, replica.ErrSlaveTimeout) {
		return err
	}
	return nil
}

// OwnOffsets rejects a client's use of a system group. The recovery of transactions and pops
// starts at the offsets of those groups, so only the broker may change them.
func OwnOffsets(group string) error {
	return Errorf(ErrForbidden, "the offsets of group %s are the broker's own", group)
}
