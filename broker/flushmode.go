package broker

import (
	"time"

	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/store"
)

// explainFlushMode says in one line what a user has accepted with ASYNC_FLUSH, or what SYNC_FLUSH
// costs on a slow disk. It goes by the syncs that opening the store has made anyway.
func (b *Broker) explainFlushMode() {
	o, sync := b.store.Options(), b.store.Stats().SyncAtOpen
	switch {
	case b.opts.Disposable:
	case o.Flush == store.FlushAsync:
		b.log.Warn("flushDiskType is ASYNC_FLUSH, so a power loss can lose messages that were acknowledged shortly before it",
			"window", max(o.FlushInterval, o.FlushThoroughInterval), "fix", "remove that setting; the default is SYNC_FLUSH")
	case sync >= ownfield.SlowSync:
		b.log.Info("this disk syncs slowly, and each send waits for a sync; a batch and parallel sends share one",
			"sync", sync.Round(100*time.Microsecond), "sequentialSendsPerSecond", int64(time.Second/sync))
	}
}
