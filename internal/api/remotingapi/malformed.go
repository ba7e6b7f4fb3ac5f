package remotingapi

import (
	"context"
	"errors"

	"github.com/gantrymq/gantry/internal/base/malformed"
	"github.com/gantrymq/gantry/internal/messaging/membership"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/ops"
	"github.com/gantrymq/gantry/internal/messaging/pop"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/internal/rpc/ownreq"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/internal/rpc/refused"
	"github.com/gantrymq/gantry/remoting"
)

// faultFields has the kinds of errors that are faults in the form of an application's request. The
// field applies unless the error names its own.
var faultFields = []struct {
	err   error
	field string
}{
	{ops.ErrEmptyBody, "body"},
	{ops.ErrIllegalTimer, "properties"},
	{ops.ErrIllegalMessage, "body"},
	{ops.ErrNoQueue, "queueId"},
	{membership.ErrBadSubscription, "subscription"},
	{popwire.ErrBadHandle, "extraInfo"},
	{pop.ErrInvisibleTime, "invisibleTime"},
	{ops.ErrInvalid, ""},
}

// markFault marks an error of an operation if it is a fault of form.
func markFault(err error) error {
	if errors.Is(err, ops.ErrProbe) {
		return err
	}
	if e, ok := errors.AsType[*membership.FieldError](err); ok {
		return malformed.In(e.Field, err)
	}
	if _, ok := errors.AsType[*metadata.InvalidError](err); ok {
		return malformed.In("name", err)
	}
	for _, row := range faultFields {
		if errors.Is(err, row.err) {
			return malformed.In(row.field, err)
		}
	}
	return err
}

// reportMalformed handles 60204 GANTRY_REPORT_MALFORMED. The doctor does not know of proxies, so
// they leave their rejections with a broker.
func (a *API) reportMalformed(_ context.Context, _ *remoting.Conn, r ownreq.Refusals) (none, error) {
	reported, err := malformed.Decode(r.Malformed)
	if err != nil {
		return none{}, malformed.In("body", err)
	}
	turnedAway, err := refused.Decode(r.Clients)
	if err != nil {
		return none{}, malformed.In(ownfield.Refused, err)
	}
	a.Malformed.Adopt(reported)
	a.Counters.Refused.Adopt(turnedAway)
	return none{}, nil
}
