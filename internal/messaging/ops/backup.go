package ops

import "github.com/gantrymq/gantry/internal/storage/archive"

// ArchiveHoldings implements backup.Env.Archived.
func (b *Broker) ArchiveHoldings() []archive.Holding { return b.queues.Holdings() }
