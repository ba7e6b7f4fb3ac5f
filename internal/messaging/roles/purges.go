package roles

import (
	"context"
	"maps"

	"github.com/gantrymq/gantry/internal/cluster/replica"
)

// askPurges returns the purged topics of another member, or nil if its release has no purges.
// A purge during the call only moves a topic to a later page.
func askPurges(ctx context.Context, from replica.Peer, ofMaster bool) (removals, error) {
	page, err := askChanges(ctx, from, ChangesRequest{OfMaster: ofMaster, PurgesFrom: new(Removal)})
	all := page.Purges
	for err == nil && all != nil && page.NextPurge != nil {
		page, err = askChanges(ctx, from, ChangesRequest{OfMaster: ofMaster, PurgesFrom: page.NextPurge})
		maps.Copy(all, page.Purges)
	}
	return all, err
}
