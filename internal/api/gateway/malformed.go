package gateway

import (
	"errors"
	"path"

	"github.com/gantrymq/gantry/internal/base/malformed"
	"github.com/gantrymq/gantry/internal/messaging/membership"
	"github.com/gantrymq/gantry/internal/messaging/ops"
)

// faultFields has the kinds that reject a request for its form, each with the field that applies
// unless the error names its own. InvalidReceiptHandle is not among them, because an ack that
// comes too late gets it too.
var faultFields = map[Kind]string{
	BadRequest:                      "",
	IllegalTopic:                    "topic",
	IllegalConsumerGroup:            "group",
	IllegalMessageTag:               "tag",
	IllegalMessageKey:               "keys",
	IllegalMessageGroup:             "message_group",
	IllegalMessagePropertyKey:       "user_properties",
	InvalidTransactionID:            "transaction_id",
	IllegalMessageID:                "message_id",
	IllegalFilterExpression:         "filter_expression",
	IllegalInvisibleTime:            "invisible_duration",
	IllegalDeliveryTime:             "delivery_timestamp",
	IllegalPollingTime:              "long_polling_timeout",
	IllegalLiteTopic:                "lite_topic",
	MessagePropertyConflictWithType: "message_type",
	UnrecognizedClientType:          "client_type",
	MessageCorrupted:                "messages",
	ClientIDRequired:                "x-mq-client-id",
	PayloadTooLarge:                 "messages",
	MessageBodyTooLarge:             "body",
	MessageBodyEmpty:                "body",
	MessagePropertiesTooLarge:       "user_properties",
}

// FaultOf returns the fault in the form of a request that err tells of, or nil.
func FaultOf(err error) *malformed.Error {
	if err == nil {
		return nil
	}
	if e, ok := errors.AsType[*entriesError](err); ok {
		return FaultOf(e.cause)
	}
	if e, ok := errors.AsType[*membership.FieldError](err); ok {
		err = malformed.In(e.Field, err)
	}
	if field, ok := faultFields[KindOf(err)]; ok && !errors.Is(err, ops.ErrBadRecall) { // a recall may just be late
		err = malformed.In(field, err)
	}
	return malformed.Of(err)
}

// An entriesError is the summary of a request's entries, with the error of one of them.
type entriesError struct {
	error
	cause error
}

func (e *entriesError) Unwrap() error { return e.error }

// WithCause adds the error of one entry to the error that sums up a request of several. The
// client is told the summary, and the doctor the cause.
func WithCause(summary, cause error) error {
	if summary == nil {
		return nil
	}
	return &entriesError{summary, cause}
}

// NoteMalformed records a fault in the form of a request.
func (gw *Gateway) NoteMalformed(req *Request, fault *malformed.Error) {
	gw.opts.Malformed.Note(gw.log, malformed.Refusal{
		Kind: malformed.Kind{Protocol: req.Protocol, Request: path.Base(req.Method)}, Remote: req.Remote,
		Client: req.ClientID, Language: req.Language, Version: req.Version,
		Field: fault.Field, Reason: fault.Error(), Topic: req.Topic, Group: req.Group,
	})
}
