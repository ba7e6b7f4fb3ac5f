package grpcapi

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/api/grpctransport"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/lite"
	"github.com/gantrymq/gantry/internal/messaging/membership"
	"github.com/gantrymq/gantry/internal/messaging/ops"
	"github.com/gantrymq/gantry/internal/messaging/pop"
	"github.com/gantrymq/gantry/internal/messaging/throttle"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/store"
)

// Kinds of errors that a Cluster and its brokers have besides those of package ops.
var (
	ErrNoBroker    = errors.New("no such broker")
	ErrSyncTimeout = errors.New("the message is stored, but was not flushed in time")
	// ErrNoMaster says that a call has not reached a working master, or has lost it before
	// the response. The call may have had its effect.
	ErrNoMaster = errors.New("no master serves the call at present")
	// ErrTopicUnknown is an ErrNoMaster. No running broker has a topic, but one that cannot be asked may have it.
	ErrTopicUnknown error = &ops.Error{Kind: ErrNoMaster, Text: "whether the topic exists is unknown at present"}
)

// errorCodes maps errors to status codes. The first row that matches applies; any
// other error is INTERNAL_SERVER_ERROR.
var errorCodes = []struct {
	err  error
	code pb.Code
}{
	{access.ErrUnauthenticated, pb.Code_UNAUTHORIZED},
	{access.ErrDenied, pb.Code_FORBIDDEN},
	{ops.ErrForbidden, pb.Code_FORBIDDEN},

	{ops.ErrNoTopic, pb.Code_TOPIC_NOT_FOUND},
	{ops.ErrNoGroup, pb.Code_CONSUMER_GROUP_NOT_FOUND},
	{ops.ErrNoSQL, pb.Code_ILLEGAL_FILTER_EXPRESSION},
	{membership.ErrBadSubscription, pb.Code_ILLEGAL_FILTER_EXPRESSION},
	{ops.ErrNoTimers, pb.Code_UNSUPPORTED},
	{ops.ErrIllegalTimer, pb.Code_ILLEGAL_DELIVERY_TIME},
	{ops.ErrTimerCongested, pb.Code_TOO_MANY_REQUESTS},
	{throttle.ErrOverLimit, pb.Code_TOO_MANY_REQUESTS},
	{ops.ErrBadRecall, pb.Code_BAD_REQUEST},
	{popwire.ErrTooManyWaiting, pb.Code_TOO_MANY_REQUESTS},
	{pop.ErrInvisibleTime, pb.Code_ILLEGAL_INVISIBLE_TIME},
	{ops.ErrTooManyLMQs, pb.Code_LITE_TOPIC_QUOTA_EXCEEDED},
	{lite.ErrTooManySubscriptions, pb.Code_LITE_SUBSCRIPTION_QUOTA_EXCEEDED},
	{lite.ErrWildcard, pb.Code_BAD_REQUEST},
	{ops.ErrInvalid, pb.Code_BAD_REQUEST},
	{ops.ErrIllegalMessage, pb.Code_BAD_REQUEST},
	{ops.NotStored(store.MessageIllegal), pb.Code_BAD_REQUEST},
	{ops.NotStored(store.PropertiesSizeExceeded), pb.Code_MESSAGE_PROPERTIES_TOO_LARGE},
	{ops.NotStored(store.OSPageCacheBusy), pb.Code_TOO_MANY_REQUESTS},
	{store.ErrBusy, pb.Code_TOO_MANY_REQUESTS},
	{base.ErrNoMemory, pb.Code_TOO_MANY_REQUESTS},
	{grpctransport.ErrBusy, pb.Code_TOO_MANY_REQUESTS},

	{ErrSyncTimeout, pb.Code_MASTER_PERSISTENCE_TIMEOUT},
	{store.ErrFlushTimeout, pb.Code_MASTER_PERSISTENCE_TIMEOUT},
	{ops.ErrTooFewInSync, pb.Code_HA_NOT_AVAILABLE},
	{ops.ErrCannotBegin, pb.Code_HA_NOT_AVAILABLE},
	{ops.ErrNoSlave, pb.Code_HA_NOT_AVAILABLE},
	{ops.ErrSlaveTimeout, pb.Code_SLAVE_PERSISTENCE_TIMEOUT},
	{context.DeadlineExceeded, pb.Code_PROXY_TIMEOUT},
}

// A refusal is an error that has its status code already.
type refusal struct {
	code pb.Code
	text string
}

func (r *refusal) Error() string { return r.text }

func refuse(code pb.Code, format string, args ...any) error {
	return &refusal{code, fmt.Sprintf(format, args...)}
}

var statusOK = &pb.Status{Code: pb.Code_OK, Message: "OK"}

func statusOf(err error) *pb.Status {
	if err == nil {
		return statusOK
	}
	return &pb.Status{Code: codeOf(err), Message: validText(fmt.Sprintf("%.1000s", err))}
}

func codeOf(err error) pb.Code {
	if r, ok := errors.AsType[*refusal](err); ok {
		return r.code
	}
	for _, row := range errorCodes {
		// If one broker lacks a topic or a group and another has no master, the error is not final.
		isNotFound := row.err == ops.ErrNoTopic || row.err == ops.ErrNoGroup
		if isNotFound && errors.Is(err, ErrNoMaster) {
			continue
		}
		if errors.Is(err, row.err) {
			return row.code
		}
	}
	return pb.Code_INTERNAL_SERVER_ERROR
}

// summarize returns the error of a whole request, given its entries, of which there
// is at least one.
func summarize[E interface{ GetStatus() *pb.Status }](entries []E) error {
	first := entries[0].GetStatus()
	switch {
	case slices.ContainsFunc(entries, func(e E) bool { return e.GetStatus().Code != first.Code }):
		return refuse(pb.Code_MULTIPLE_RESULTS, "MULTIPLE_RESULTS")
	case first.Code != pb.Code_OK:
		return &refusal{first.Code, first.Message}
	}
	return nil
}

// validText replaces malformed UTF-8, which protobuf refuses to encode.
func validText(s string) string { return strings.ToValidUTF8(s, "\uFFFD") }
