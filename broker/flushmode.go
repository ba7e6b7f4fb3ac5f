package broker

import "github.com/gantrymq/gantry/store"

// explainFlushMode says in one line what a user has accepted with ASYNC_FLUSH.
func (b *Broker) explainFlushMode() {
	if o := b.store.Options(); o.Flush == store.FlushAsync && !b.opts.Disposable {
		b.log.Warn("flushDiskType is ASYNC_FLUSH, so a power loss can lose messages that were acknowledged shortly before it",
			"window", max(o.FlushInterval, o.FlushThoroughInterval), "fix", "remove that setting; the default is SYNC_FLUSH")
	}
}
