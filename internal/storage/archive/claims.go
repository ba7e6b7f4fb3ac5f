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
	// Site is the home of a group with sites, and Epoch is then that of the master.
	Site  string `json:"site,omitempty"`
	Epoch int32  `json:"epoch,omitempty"`
}

// A Register has the claims on the archive of one replica group.
type Register struct {
	Objects       objects.Store
	Broker, Group string
}

func (r Register) folder() string {
	return objects.Escape(r.Broker) + "/" + claimsFolder + r.Group + "/"
}

func (r Register) index() objects.Index { return objects.Index{Store: r.Objects, Folder: r.folder()} }

// List returns the ids of the claims that stand, and of those that an operator has dismissed.
func (r Register) List(ctx context.Context) (standing, dismissed []string, err error) {
	names, err := r.index().List(ctx, nil)
	for _, name := range names {
		if id, ok := strings.CutSuffix(name, claimSuffix); ok && IsID(id) {
			standing = append(standing, id)
		} else if id, ok := strings.CutSuffix(name, dismissedSuffix); ok && IsID(id) {
			dismissed = append(dismissed, id)
		}
	}
	return slices.DeleteFunc(standing, func(id string) bool { return slices.Contains(dismissed, id) }), dismissed, err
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
	return r.index().Create(ctx, c.ID+claimSuffix, append(data, '\n'))
}

// Withdraw deletes a claim.
func (r Register) Withdraw(ctx context.Context, id string) error {
	return r.Objects.Delete(ctx, r.folder()+id+claimSuffix)
}

// Dismiss says that a claim is not the owner's. That holds for all who know it as their own.
func (r Register) Dismiss(ctx context.Context, id string) error {
	return r.index().Create(ctx, id+dismissedSuffix, nil)
}

// Readmit undoes Dismiss.
func (r Register) Readmit(ctx context.Context, id string) error {
	return r.Objects.Delete(ctx, r.folder()+id+dismissedSuffix)
}
