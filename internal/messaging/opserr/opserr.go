// Package opserr has the errors that package ops shares with its parts. Edges use them by their names in ops.
package opserr

import (
	"errors"
	"fmt"
)

// Kinds of errors, for errors.Is.
var (
	ErrInvalid       = errors.New("invalid parameter")
	ErrNoTopic       = errors.New("no such topic")
	ErrNoGroup       = errors.New("no such consumer group")
	ErrForbidden     = errors.New("forbidden")
	ErrGroupDisabled = fmt.Errorf("the group may not consume: %w", ErrForbidden)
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
