package broker

import (
	"fmt"

	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/internal/storage/objects/place"
)

// archivePlace returns the place that archiveLocation names, or nil. It makes no request.
func (b *Broker) archivePlace() (objects.Store, error) {
	location := settings.ArchiveLocation.Of(b.values.Load())
	if location == "" {
		return nil, nil
	}
	archive, err := place.Open(b.opts.FS, b.opts.Network, location)
	if err != nil {
		return nil, fmt.Errorf("archiveLocation: %w", err)
	}
	return archive, nil
}

// hasReplicas reports whether another broker may become the master of this one's group.
func (b *Broker) hasReplicas() bool {
	return b.config().mayFollow() || b.config().waitsForSlaves() || replica.HadReplicas(b.opts.FS, b.opts.Dir)
}
