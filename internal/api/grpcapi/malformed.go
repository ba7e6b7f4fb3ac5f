package grpcapi

import (
	"errors"
	"path"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/protobuf/proto"

	"github.com/gantrymq/gantry/internal/base/malformed"
	"github.com/gantrymq/gantry/internal/messaging/membership"
	"github.com/gantrymq/gantry/internal/messaging/ops"
)

// faultFields has the codes that refuse a call for its form, each with the field that applies
// unless the error names its own. INVALID_RECEIPT_HANDLE is not among them, because an ack that
// comes too late gets it too.
var faultFields = map[pb.Code]string{
	pb.Code_BAD_REQUEST:                         "",
	pb.Code_ILLEGAL_ACCESS_POINT:                "endpoints",
	pb.Code_ILLEGAL_TOPIC:                       "topic",
	pb.Code_ILLEGAL_CONSUMER_GROUP:              "group",
	pb.Code_ILLEGAL_MESSAGE_TAG:                 "tag",
	pb.Code_ILLEGAL_MESSAGE_KEY:                 "keys",
	pb.Code_ILLEGAL_MESSAGE_GROUP:               "message_group",
	pb.Code_ILLEGAL_MESSAGE_PROPERTY_KEY:        "user_properties",
	pb.Code_INVALID_TRANSACTION_ID:              "transaction_id",
	pb.Code_ILLEGAL_MESSAGE_ID:                  "message_id",
	pb.Code_ILLEGAL_FILTER_EXPRESSION:           "filter_expression",
	pb.Code_ILLEGAL_INVISIBLE_TIME:              "invisible_duration",
	pb.Code_ILLEGAL_DELIVERY_TIME:               "delivery_timestamp",
	pb.Code_ILLEGAL_POLLING_TIME:                "long_polling_timeout",
	pb.Code_ILLEGAL_LITE_TOPIC:                  "lite_topic",
	pb.Code_MESSAGE_PROPERTY_CONFLICT_WITH_TYPE: "message_type",
	pb.Code_UNRECOGNIZED_CLIENT_TYPE:            "client_type",
	pb.Code_MESSAGE_CORRUPTED:                   "messages",
	pb.Code_CLIENT_ID_REQUIRED:                  "x-mq-client-id",
	pb.Code_PAYLOAD_TOO_LARGE:                   "messages",
	pb.Code_MESSAGE_BODY_TOO_LARGE:              "body",
	pb.Code_MESSAGE_BODY_EMPTY:                  "body",
	pb.Code_MESSAGE_PROPERTIES_TOO_LARGE:        "user_properties",
}

// faultOf returns the fault in the form of a call that err tells of, or nil.
func faultOf(err error) *malformed.Error {
	if err == nil {
		return nil
	}
	if e, ok := errors.AsType[*entriesError](err); ok {
		return faultOf(e.cause)
	}
	if e, ok := errors.AsType[*membership.FieldError](err); ok {
		err = malformed.In(e.Field, err)
	}
	if field, ok := faultFields[codeOf(err)]; ok && !errors.Is(err, ops.ErrBadRecall) { // a recall may just be late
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

// withCause adds the error of an entry to the result of summarize.
func withCause(summary, cause error) error {
	if summary == nil {
		return nil
	}
	return &entriesError{summary, cause}
}

// noteMalformed records the fault of a call to a method of the protocol. The headers have not been authenticated.
func (s *Server) noteMalformed(c call, req proto.Message, fault *malformed.Error) {
	topic, group := subjectOf(req)
	by, protocol := c.carrier(), malformed.GRPC
	if c.exchange != nil {
		protocol = protocolHTTP
	}
	s.opts.Malformed.Note(s.log, malformed.Refusal{
		Kind: malformed.Kind{Protocol: protocol, Request: path.Base(by.Path())}, Remote: c.remote(),
		Client: by.Header("x-mq-client-id"), Language: by.Header("x-mq-language"), Version: by.Header("x-mq-client-version"),
		Field: fault.Field, Reason: fault.Error(), Topic: topic, Group: group,
	})
}
