package ops

import (
	"context"
	"math"
	"testing"

	"github.com/gantrymq/gantry/internal/messaging/archived"
	"github.com/gantrymq/gantry/message"
)

func TestPurgeStopsLookingForOriginals(t *testing.T) {
	withRetries(t, func(r *rig) {
		r.send("done")
		r.send("retried", message.PropUniqKey, "K")
		r.commit("G", "T", 0, 2)
		must(r.changes.Purge(r.t.Context(), archived.Purge{Topic: "T", Before: math.MaxInt64}))
		ended, cancel := context.WithCancel(r.t.Context())
		cancel()
		for name, c := range map[string]struct {
			ctx              context.Context
			retries, lookUps int
			seek             int64
		}{
			"few":       {r.t.Context(), 2, 2, 1},
			"many":      {r.t.Context(), maxOriginalLookUps + 5, maxOriginalLookUps, 0},
			"cancelled": {ended, 2, 0, 0},
		} {
			o := newRetriedOriginals(r.Broker, "T")
			for range c.retries {
				o.add(c.ctx, "G", "K")
			}
			if seek, ok := o.first["G"][0]; !ok || seek != c.seek || o.lookUps != c.lookUps {
				t.Errorf("%s: %d look-ups, and the seeks are %v", name, o.lookUps, o.first)
			}
		}
	})
}
