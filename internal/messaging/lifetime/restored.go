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
	return isWithinPause(restoredAt, now, pause)
}

// isWithinPause reports whether a pause that begins with a restore lasts at now. All values are ms.
// A restore that is ahead by more than the pause was dated by a wrong clock, and pauses nothing.
func isWithinPause(restoredAt, now, pause int64) bool {
	return restoredAt != 0 && pause > 0 && now-restoredAt < pause && restoredAt-now <= pause
}

// restoreHolds returns the hold of a store that was restored within the retention.
func (k *Keeper) restoreHolds() []Hold {
	restoredAt, err := k.env.RestoredAt()
	reserved := k.env.Store.Tuning().Reserved
	switch {
	case err != nil:
		return []Hold{{Kind: Restored, From: Unknown, Why: err.Error()}}
	case isWithinPause(restoredAt, k.env.Now(), reserved.Milliseconds()):
		first, _ := k.env.Store.Range()
		return []Hold{{Kind: Restored, From: first}}
	}
	return nil
}
