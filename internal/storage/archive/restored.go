package archive

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/objects"
)

// A restored broker may read the generations of its original, which goes on making claims. If it counted
// all notes there, the purge of a stray copy would hide messages that the original still has. So it asks
// the register: a note hides messages only if it does so for every master whose claim stands.
//
// While the original is down, its copy is the only such master. So a purge also needs a claim that the back-up knew.

type claimSet map[string]bool

// Restore says how a store was restored from a back-up. It is a part of config/restored.json.
type Restore struct {
	// RestoredAt is the time in ms, or 0 for a store that was not restored.
	RestoredAt int64 `json:"restoredAt"`
	// KnownClaims are those that the back-up knew. It may have known none.
	KnownClaims []string `json:"claims,omitempty"`
}

// A restoredReader is a restored broker as the reader of its original's notes. An empty field excludes no claim.
type restoredReader struct {
	known      []string
	undisputed claimSet
}

func (b *restoredReader) trusts(n Note) bool {
	switch {
	case n.Kind == Restored || n.Kind == Wanted || n.Kind == Overtaken || n.Kind == Accepted: // they hide no message
		return true
	case n.Kind == Purged && len(b.known) > 0 && !slices.Contains(b.known, n.Claim):
		return false
	}
	return b.undisputed == nil || b.undisputed[n.Claim]
}

// undisputedClaims returns the claims that all masters of the generation's group have in common,
// or nil if no claim stands.
func (g Generation) undisputedClaims(ctx context.Context, d Description) (_ claimSet, err error) {
	if d.Group == "" {
		if d.Group, err = g.Adopt(ctx, ""); d.Group == "" {
			return nil, err
		}
	}
	for o, err := range g.Objects.List(ctx, objects.Escape(g.Broker)+"/"+claimsFolder, "") {
		if err != nil {
			return nil, err
		}
		// A group that was restored itself has the time of that after its name.
		if name, isFolder := strings.CutSuffix(o.Name, "/"); isFolder && strings.HasPrefix(name, d.Group) {
			register, gone := Register{g.Objects, g.Broker, name}, make(claimSet)
			claims, err := register.commonClaims(ctx, gone)
			for attempt := 1; errors.Is(err, errClaimsChange) && attempt < readAttempts; attempt++ {
				claims, err = register.commonClaims(ctx, gone)
			}
			if claims != nil || err != nil {
				return claims, err
			}
		}
	}
	return nil, nil
}

// commonClaims returns the claims that each standing claim is or lists as earlier, or nil if none stands.
// It adds a claim that is withdrawn to gone, and fails. If a later listing has that claim again, it is late and is skipped.
func (r Register) commonClaims(ctx context.Context, gone claimSet) (claimSet, error) {
	var common claimSet
	standing, _, err := r.List(ctx)
	if err != nil || len(standing) == 0 {
		return nil, err
	}
	var changed error
	for _, id := range slices.DeleteFunc(standing, func(id string) bool { return gone[id] }) {
		c, err := r.Read(ctx, id)
		switch {
		case errors.Is(err, objects.ErrNotFound):
			gone[id], changed = true, errClaimsChange
			continue
		case errors.Is(err, base.ErrCorrupt): // its earlier claims are unknown, so their notes hide nothing
			c = Claim{}
		case err != nil:
			return nil, err
		}
		shared := make(claimSet)
		for _, id := range append(c.Earlier, id) {
			shared[id] = common == nil || common[id]
		}
		common = shared
	}
	if common == nil || changed != nil { // a claim is withdrawn for another, which this listing lacks
		return nil, errClaimsChange
	}
	return common, nil
}

// errClaimsChange is no damage: a new master has withdrawn a claim between two requests.
var errClaimsChange = errors.New("the original broker is renewing its claim on the archive; try again")
