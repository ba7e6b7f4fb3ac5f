package undo

import (
	"maps"

	"github.com/gantrymq/gantry/message"
)

// CatchUp is called when a starting master adds the removals and purges of a slave to its own. It takes
// the slave's newer records from data, which may be nil. From the two tables it deletes what this broker
// has restored, because the slave may not have repeated that restore yet.
//
// While nothing is sent, a later purge or deletion has the same position as the one that was restored.
// Only the newer record tells them apart.
func (k *Keeper) CatchUp(data []byte, removals, purges map[string]message.PhysicalOffset) error {
	theirs, err := decode(data)
	if err != nil {
		return err
	}
	restored, isChanged := k.Restored(), false
	k.mu.Lock()
	for topic, r := range theirs {
		if own, isKnown := k.records[topic]; !isKnown || r.Version > own.Version {
			r.ErasedTo, r.ErasedBefore = max(r.ErasedTo, own.ErasedTo), max(r.ErasedBefore, own.ErasedBefore)
			k.records[topic], isChanged = r, true
		}
	}
	maps.DeleteFunc(removals, func(topic string, at message.PhysicalOffset) bool {
		r := k.records[topic]
		return at <= restored[topic] && (r.IsUnfinished || at > r.Removal)
	})
	maps.DeleteFunc(purges, func(topic string, at message.PhysicalOffset) bool {
		r := k.records[topic]
		return r.ErasedTo < at && at <= restored[topic] && (r.IsUnfinished || at > r.recordedTo())
	})
	k.mu.Unlock()
	if !isChanged {
		return nil
	}
	// Nothing is pruned, because the store does not have the slave's purges yet.
	k.saving.Lock()
	defer k.saving.Unlock()
	k.mu.Lock()
	data = encode(k.records)
	k.mu.Unlock()
	return k.writeLocked(data)
}
