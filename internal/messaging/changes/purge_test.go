package changes

import (
	"math"
	"testing"

	"github.com/gantrymq/gantry/internal/messaging/archived"
	"github.com/gantrymq/gantry/internal/messaging/opserr"
	"github.com/gantrymq/gantry/internal/messaging/partstest"
	"github.com/gantrymq/gantry/internal/messaging/undo"
	"github.com/gantrymq/gantry/message"
)

func TestPurgeRefusals(t *testing.T) {
	withRig(t, func(r *rig) {
		ctx := r.T.Context()
		r.Put("T", 0, "m")
		for topic, want := range map[string]error{"None": opserr.ErrNoTopic, message.HalfTopic: opserr.ErrInvalid, message.ScheduleTopic: opserr.ErrInvalid, "%LMQ%a": opserr.ErrInvalid} {
			r.Want(errOf(r.Purge(ctx, archived.Purge{Topic: topic, Before: math.MaxInt64})), want)
		}
		// A date that is taken for ms lies in the year 2612.
		r.Want(errOf(r.Purge(ctx, archived.Purge{Topic: "T", Before: 20261227120000})), opserr.ErrInvalid)
		r.wantBodies("T", "m")
	})
}

func TestPurgeAndRestore(t *testing.T) {
	withRig(t, func(r *rig) {
		ctx := r.T.Context()
		r.Put("T", 0, "m")
		purge := func(p archived.Purge) {
			p.Topic, p.Before = "T", math.MaxInt64
			if n := partstest.Must(r.Purge(ctx, p)); n != 1 {
				r.T.Errorf("%+v counts %d messages, want 1", p, n)
			}
		}
		purge(archived.Purge{DryRun: true})
		r.wantBodies("T", "m")
		purge(archived.Purge{})
		r.wantBodies("T")
		r.Want(errOf(r.RestoreTopic(ctx, undo.Request{Topic: "T"})), nil)
		r.wantBodies("T", "m")
		purge(archived.Purge{Erase: true})
		r.Want(errOf(r.RestoreTopic(ctx, undo.Request{Topic: "T"})), opserr.ErrNoTopic)
		r.wantBodies("T")
	})
}
