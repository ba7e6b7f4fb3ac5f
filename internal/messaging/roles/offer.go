package roles

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"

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
	// Account comes with the last Offer of a former master.
	Account *replica.Account `json:"account,omitempty"`
}

// maxOffered is the number of queues in an Offer. With the longest names it stays below base.LargeRequest.
const maxOffered = 64

// OfferOffsets implements replica.Broker.
func (r *Roles) OfferOffsets(ctx context.Context, master replica.Peer, common message.PhysicalOffset, isNewMaster bool, account *replica.Account) error {
	own := r.Ops.OffsetsToOffer(isNewMaster || account != nil)
	if len(own) > 0 {
		theirs, err := fetchOffsets(ctx, master)
		if err != nil {
			return err
		}
		own = without(own, theirs)
	}
	return r.offer(ctx, master, Offer{Offsets: own, Common: common, Account: account})
}

// KeepOffsets implements replica.Broker.
func (r *Roles) KeepOffsets(ctx context.Context, slave replica.Peer, common message.PhysicalOffset) (fits bool, err error) {
	theirs, err := fetchOffsets(ctx, slave)
	if err != nil {
		return false, err
	}
	return r.Ops.Forks().KeepAsLost(without(r.Ops.OffsetsToOffer(true), theirs), common)
}

// offerOwnBeginnings offers the groups that have begun at this slave. It can copy from a master to which
// it cannot forward their pulls, so the offer with which it has connected is not enough.
func (m *exactMirror) offerOwnBeginnings(ctx context.Context) error {
	own := m.Ops.Forks().Unoffered()
	if !m.ofMaster || len(own) == 0 {
		return nil
	}
	_, end := m.Store.Range()
	if err := m.offer(ctx, m.source, Offer{Offsets: own, Common: end}); err != nil {
		return err
	}
	m.Ops.Forks().NoteOffered(own)
	m.ownLost = 0 // the next copy shows which of them the master has taken
	return nil
}

var errTakesNoOffers = errors.New("it is an earlier release")

// offer sends offsets that the master lacks. A master that cannot take them must still be followed.
func (r *Roles) offer(ctx context.Context, master replica.Peer, whole Offer) error {
	if len(whole.Offsets) == 0 && whole.Account == nil {
		return nil
	}
	err := sendOffer(ctx, master, whole)
	switch code := call.Code(err); {
	case err == nil:
	case code == remoting.CodeServiceNotAvailable, code == remoting.CodeSystemBusy, code == call.NoResponse && !errors.Is(err, errTakesNoOffers):
		return fmt.Errorf("offer the offsets that the master lacks: %w", err)
	default:
		names := base.SortedKeys(whole.Offsets)
		r.Log.Warn("the master does not take the offsets that it lacks; unless these groups were deleted, seek them before you start them",
			"offsets", names[:min(len(names), 100)], "count", len(names), "err", err)
	}
	return nil
}

func sendOffer(ctx context.Context, master replica.Peer, whole Offer) error {
	c, err := askChanges(ctx, master, ChangesRequest{OfMaster: true, Lost: new(uint64)})
	if err != nil || c.LostChanges == 0 {
		return cmp.Or(err, errTakesNoOffers)
	}
	var offers []Offer
	for _, part := range partsOf(without(whole.Offsets, c.Lost)) {
		offers = append(offers, Offer{Offsets: part, Common: whole.Common})
	}
	if whole.Account != nil {
		offers = append(offers, Offer{Account: whole.Account})
	}
	for i, offer := range offers {
		offer.HasMore = i < len(offers)-1
		if _, err := askChanges(ctx, master, ChangesRequest{OfMaster: true, Offer: &offer}); err != nil {
			return err
		}
	}
	return nil
}

// takeOffer is the master's side of offer.
func (r *Roles) takeOffer(offer *Offer) {
	if r.Ops.Forks().NoteLost(offer.Offsets, offer.Common); !offer.HasMore {
		r.Ops.Forks().Save()
	}
	if offer.Account != nil {
		r.Ops.HearPredecessor(offer.Account)
	}
}

// without returns the queues of a table that another lacks.
func without(table, other metadata.OffsetTable) metadata.OffsetTable {
	rest := make(metadata.OffsetTable)
	for key, queues := range table {
		queues = maps.Clone(queues)
		for id := range other[key] {
			delete(queues, id)
		}
		if len(queues) > 0 {
			rest[key] = queues
		}
	}
	return rest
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
