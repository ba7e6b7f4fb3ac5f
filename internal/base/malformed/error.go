// Package malformed keeps track of the requests that a server refuses for their form. Many clients
// drop such a response or report success, so the operator must learn of it from the server.
//
// The code that finds a fault marks its error with [In]. An edge passes the marked error, with what
// it knows of the client, to the server's [Record], which logs it, counts it, and keeps it for
// the doctor. A request that succeeds never comes here.
package malformed

import (
	"errors"
)

// An Error is a fault in the form of a request. It has the text of its cause.
type Error struct {
	Field string // "queueId", or a path such as "consumerDataSet.groupName"; "" if it is not known
	Err   error
}

func (e *Error) Error() string { return e.Err.Error() }

// Unwrap returns the cause.
func (e *Error) Unwrap() error { return e.Err }

// In marks err as a fault in a field. An error that is marked already keeps its field, which is
// the more exact one. In returns nil for nil.
func In(field string, err error) error {
	if err == nil || Of(err) != nil {
		return err
	}
	return &Error{field, err}
}

// Within marks err as a fault in a member of an object. It puts the member's name before the field
// that err has already.
func Within(member string, err error) error {
	if inner := Of(err); inner != nil {
		member += "." + inner.Field
	}
	return &Error{member, err}
}

type topicError struct {
	error
	topic string
}

func (e topicError) Unwrap() error { return e.error }

// About adds the topic of a request to its error, for a server that no longer has the request when
// it records the fault. It does not mark err as a fault.
func About(topic string, err error) error { return topicError{err, topic} }

// TopicOf returns the topic that About has added to err, or "".
func TopicOf(err error) string {
	e, _ := errors.AsType[topicError](err)
	return e.topic
}

// Of returns the fault with the whole text of err, or nil if err is not marked.
func Of(err error) *Error {
	if e, ok := errors.AsType[*Error](err); ok {
		return &Error{e.Field, err}
	}
	return nil
}
