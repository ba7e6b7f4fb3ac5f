package virtual

import (
	"math/rand/v2"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/internal/storage/objects/objectstest"
	"github.com/gantrymq/gantry/internal/storage/objects/place"
	"github.com/gantrymq/gantry/internal/vfs"
)

// SetListingLag implements sim.VirtualWorld.
func (w *World) SetListingLag(most time.Duration) {
	if w.listings == nil {
		w.listings = map[string]*objectstest.Listings{}
	}
	w.listingLag = most
	for _, l := range w.listings {
		l.CatchUp(most)
	}
}

// Bucket implements sim.VirtualWorld.
func (w *World) Bucket(dir string) objects.Store { return w.bucket(w.share, dir) }

var _ place.BucketFS = mounts{}

// Bucket implements place.BucketFS. The impairments of the share hold for the bucket too.
func (m mounts) Bucket(dir string) objects.Store { return m.world.bucket(m, dir) }

func (w *World) bucket(fsys vfs.FS, dir string) objects.Store {
	if w.listings == nil || !strings.HasPrefix(dir, shareDir) {
		return nil
	}
	if w.listings[dir] == nil {
		// Half of the changes are on time, so that later ones overtake earlier ones.
		w.listings[dir] = objectstest.NewListings(func(string) time.Duration { return rand.N(w.listingLag+1) * rand.N[time.Duration](2) })
	}
	return w.listings[dir].Of(objects.Dir(fsys, dir))
}
