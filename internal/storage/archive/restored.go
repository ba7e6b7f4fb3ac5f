package archive

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/objects"
)

// A restored broker may read the generations of its original, which continues making claims. If it counted
// all notes there, the purge of a stray copy would hide messages that the original still has. So it asks
// the register: a note hides messages only if it does so for every master whose claim stands.
//
// While the original is down, its copy is the only such master. So a purge also needs a claim that the backup knew.

type claimSet map[string]bool

// Restore says how a store was restored from a backup. It is a part of config/restored.json.
type Restore struct {
	// RestoredAt is the time in ms, or 0 for a store that was not restored.
	RestoredAt int64 `json:"restoredAt"`
	// KnownClaims are those that the backup knew. It may have known none.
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
	// A group that was restored itself has the time of that after its name. Only a listing shows such a name.
	names := []string{d.Group}
	for o, err := range g.Objects.List(ctx, objects.Escape(g.Broker)+"/"+claimsFolder, "") {
		if err != nil {
			return nil, err
		}
		if name, isFolder := strings.CutSuffix(o.Name, "/"); isFolder && strings.HasPrefix(name, d.Group) && name != d.Group {
			names = append(names, name)
		}
	}
	for _, name := range names {
		register := Register{g.Objects, g.Broker, name}
		claims, err := register.commonClaims(ctx)
		for attempt := 1; errors.Is(err, errClaimsChange) && attempt < readAttempts; attempt++ {
			claims, err = register.commonClaims(ctx)
		}
		if claims != nil || err != nil {
			return claims, err
		}
	}
	return nil, nil
}

// commonClaims returns the claims that each standing claim is or lists as earlier, or nil if none stands.
func (r Register) commonClaims(ctx context.Context) (claimSet, error) {
	var common claimSet
	standing, _, err := r.List(ctx)
	if err != nil || len(standing) == 0 {
		return nil, err
	}
	for _, id := range standing {
		c, err := r.Read(ctx, id)
		switch {
		case errors.Is(err, objects.ErrNotFound):
			return nil, errClaimsChange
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
	return common, nil
}

// errClaimsChange is no corruption: a new master has withdrawn a claim between two requests.
var errClaimsChange = errors.New("the original broker is renewing its claim on the archive; try again")
