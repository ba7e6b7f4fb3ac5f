package roles

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// An Offer has offsets of groups that a fail-over may have lost; see forks.Guard.NoteLost.
type Offer struct {
	Offsets metadata.OffsetTable `json:"offsets"`
	// Common is where the logs of the member and of its master stop matching.
	Common message.PhysicalOffset `json:"common"`
	// HasMore says that another Offer follows.
	HasMore bool `json:"more,omitempty"`
}

// maxOffered is the number of queues in an Offer. With the longest names it stays below base.LargeRequest.
const maxOffered = 64

// OfferOffsets implements replica.Broker.
func (r *Roles) OfferOffsets(ctx context.Context, master replica.Peer, common message.PhysicalOffset, isNewMaster bool) error {
	own := r.Ops.OffsetsToOffer(isNewMaster)
	if len(own) == 0 {
		return nil
	}
	theirs, err := fetchOffsets(ctx, master)
	if err != nil {
		return err
	}
	return r.offer(ctx, master, without(own, theirs), common)
}

var errTakesNoOffers = errors.New("it is an earlier release")

// offer sends offsets that the master lacks. A master that cannot take them must still be followed.
func (r *Roles) offer(ctx context.Context, master replica.Peer, offsets metadata.OffsetTable, common message.PhysicalOffset) error {
	if len(offsets) == 0 {
		return nil
	}
	err := sendOffer(ctx, master, offsets, common)
	switch code := call.Code(err); {
	case err == nil:
	case code == remoting.CodeServiceNotAvailable, code == call.NoResponse && !errors.Is(err, errTakesNoOffers):
		return fmt.Errorf("offer the offsets that the master lacks: %w", err)
	default:
		names := base.SortedKeys(offsets)
		r.Log.Warn("the master does not take the offsets that it lacks; unless these groups were deleted, seek them before you start them",
			"offsets", names[:min(len(names), 100)], "count", len(names), "err", err)
	}
	return nil
}

func sendOffer(ctx context.Context, master replica.Peer, offsets metadata.OffsetTable, common message.PhysicalOffset) error {
	c, err := askChanges(ctx, master, ChangesRequest{OfMaster: true, Lost: new(uint64)})
	if err != nil || c.LostChanges == 0 {
		return cmp.Or(err, errTakesNoOffers)
	}
	parts := partsOf(without(offsets, c.Lost))
	for i, part := range parts {
		if _, err := askChanges(ctx, master, ChangesRequest{OfMaster: true, Offer: &Offer{part, common, i < len(parts)-1}}); err != nil {
			return err
		}
	}
	return nil
}

// takeOffer is the master's side of offer.
func (r *Roles) takeOffer(offer *Offer) {
	if r.Ops.NoteLostGroups(offer.Offsets, offer.Common); !offer.HasMore {
		r.Ops.Forks().Save()
	}
}

// without removes from a table the queues that another has.
func without(table, other metadata.OffsetTable) metadata.OffsetTable {
	for key, queues := range table {
		for id := range other[key] {
			delete(queues, id)
		}
		if len(queues) == 0 {
			delete(table, key)
		}
	}
	return table
}

// partsOf splits a table into parts of at most maxOffered queues.
func partsOf(table metadata.OffsetTable) (parts []metadata.OffsetTable) {
	count := 0
	for _, key := range base.SortedKeys(table) {
		for _, id := range base.SortedKeys(table[key]) {
			if count%maxOffered == 0 {
				parts = append(parts, make(metadata.OffsetTable))
			}
			part := parts[len(parts)-1]
			if part[key] == nil {
				part[key] = make(map[int32]int64)
			}
			part[key][id] = table[key][id]
			count++
		}
	}
	return parts
}
