package cli

import (
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/internal/storage/objects/place"
)

// locationPatience is how long a command repeats a request to a bucket that throttles or fails.
const locationPatience = 15 * time.Minute

// openLocation opens an archive or a backup for a command, which waits while the bucket is unavailable.
func (a *app) openLocation(location string) (objects.Store, error) {
	store, err := place.Open(a.fs, a.network, location)
	if err != nil {
		return nil, err
	}
	var mu sync.Mutex
	var notedAt time.Time
	return objects.Patient(store, locationPatience, func(cause error, left time.Duration) {
		mu.Lock()
		isDue := time.Since(notedAt) >= meterPause
		if isDue {
			notedAt = time.Now()
		}
		mu.Unlock()
		if isDue {
			a.note("waiting for the bucket, %v more at most: %v", left.Round(time.Second), cause)
		}
	}), nil
}
