package lifetime

import "time"

// A backup may be older than the retention, and so are then all of its messages. Whoever restores it
// wants to read them. So nothing expires until the retention has passed once more since the restore.

// PausesExpiry reports whether a restore is so recent that the messages of a topic with a retention of some hours stay.
// restoredAt and now are ms, and restoredAt is 0 for a store that was not restored. The pause is at most reserved,
// the broker's retention, or an archive of years would double.
func PausesExpiry(restoredAt, now, hours int64, reserved time.Duration) bool {
	pause := hours * time.Hour.Milliseconds()
	if reserved >= 0 {
		pause = min(pause, reserved.Milliseconds())
	}
	return restoredAt != 0 && now-restoredAt < pause
}

// restoreHolds returns the hold of a store that was restored within the retention.
func (k *Keeper) restoreHolds() []Hold {
	restoredAt, err := k.env.RestoredAt()
	reserved := k.env.Store.Tuning().Reserved
	switch {
	case err != nil:
		return []Hold{{Kind: Restored, From: Unknown, Why: err.Error()}}
	case restoredAt != 0 && reserved >= 0 && k.env.Now()-restoredAt < reserved.Milliseconds():
		first, _ := k.env.Store.Range()
		return []Hold{{Kind: Restored, From: first}}
	}
	return nil
}
