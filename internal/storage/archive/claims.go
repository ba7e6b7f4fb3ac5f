package archive

import (
	"context"
	"encoding/json"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/objects"
)

const (
	// claimsFolder is no escaped name of a topic.
	claimsFolder    = "=owner/"
	claimSuffix     = ".json"
	dismissedSuffix = ".dismissed"
)

// Claims is the set of claims that the masters of a replica group have made.
type Claims interface {
	Has(id string) bool
	// IDs returns a new list of them, the newest last.
	IDs() []string
}

// A Claim says that a master writes the archive of its replica group. Each start and each promotion
// draws a new one, so two copies of a directory have different claims from their first write on.
type Claim struct {
	ID      string `json:"id"`
	Address string `json:"address"`
	Dir     string `json:"dir"`
	Time    int64  `json:"time"` // ms
	// Earlier has the ids of the group's earlier claims.
	Earlier []string `json:"earlier"`
	// Uncontrolled says that no controller has elected the master. Its absence proves nothing.
	Uncontrolled bool `json:"uncontrolled,omitempty"`
}

// A Register has the claims on the archive of one replica group.
type Register struct {
	Objects       objects.Store
	Broker, Group string
}

func (r Register) folder() string {
	return objects.Escape(r.Broker) + "/" + claimsFolder + r.Group + "/"
}

// List returns the ids of the claims that stand, and of those that an operator has dismissed.
func (r Register) List(ctx context.Context) (standing, dismissed []string, err error) {
	for o, err := range r.Objects.List(ctx, r.folder(), "") {
		if err != nil {
			return nil, nil, err
		}
		if id, ok := strings.CutSuffix(o.Name, claimSuffix); ok && IsID(id) {
			standing = append(standing, id)
		} else if id, ok := strings.CutSuffix(o.Name, dismissedSuffix); ok && IsID(id) {
			dismissed = append(dismissed, id)
		}
	}
	return slices.DeleteFunc(standing, func(id string) bool { return slices.Contains(dismissed, id) }), dismissed, nil
}

// ListFor is List for a group that knows some claims as its own. It checks by name what speaks against that group: a
// foreign claim that stands, and an own one that is dismissed. A late listing may have a claim that is withdrawn, lack
// a dismissal, or have one that is undone.
func (r Register) ListFor(ctx context.Context, isOwn func(id string) bool) (standing, dismissed []string, _ error) {
	listedStanding, listedDismissed, err := r.List(ctx)
	if err != nil || !objects.MayListLate(r.Objects) {
		return listedStanding, listedDismissed, err
	}
	for _, id := range slices.Concat(listedStanding, listedDismissed) {
		switch isListedAsDismissed := slices.Contains(listedDismissed, id); {
		case isOwn(id) && !isListedAsDismissed:
			standing = append(standing, id)
			continue
		case !isOwn(id) && isListedAsDismissed:
			dismissed = append(dismissed, id)
			continue
		}
		isDismissed, err := objects.Exists(ctx, r.Objects, r.folder()+id+dismissedSuffix)
		if err != nil {
			return nil, nil, err
		}
		if isDismissed {
			dismissed = append(dismissed, id)
			continue
		}
		stands, err := objects.Exists(ctx, r.Objects, r.folder()+id+claimSuffix)
		if err != nil {
			return nil, nil, err
		}
		if stands {
			standing = append(standing, id)
		}
	}
	return standing, dismissed, nil
}

// Read returns a claim.
func (r Register) Read(ctx context.Context, id string) (Claim, error) {
	name := r.folder() + id + claimSuffix
	return reread(func() (c Claim, err error) {
		data, err := r.Objects.Read(ctx, name, 0, 1<<20)
		if err == nil && (json.Unmarshal(data, &c) != nil || c.ID != id) {
			err = base.Corruptf(r.Objects.String()+"/"+name, 0, "it describes no claim of this name")
		}
		return c, err
	})
}

// Add makes a claim.
func (r Register) Add(ctx context.Context, c Claim) error {
	data, err := json.Marshal(c)
	if err != nil {
		return err
	}
	return r.Objects.Create(ctx, r.folder()+c.ID+claimSuffix, append(data, '\n'))
}

// Withdraw deletes a claim.
func (r Register) Withdraw(ctx context.Context, id string) error {
	return r.Objects.Delete(ctx, r.folder()+id+claimSuffix)
}

// Dismiss says that a claim is not the owner's. That holds for all who know it as their own.
func (r Register) Dismiss(ctx context.Context, id string) error {
	return r.Objects.Create(ctx, r.folder()+id+dismissedSuffix, nil)
}

// Readmit undoes Dismiss.
func (r Register) Readmit(ctx context.Context, id string) error {
	return r.Objects.Delete(ctx, r.folder()+id+dismissedSuffix)
}
