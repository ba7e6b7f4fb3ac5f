package convert

import (
	"context"
	"time"

	"github.com/gantrymq/gantry/message"
)

const (
	rocksTimerFamily = "timer"
	// The keys of that family that are not timers. They sort after the timers.
	rocksDeliveredKey = "timeline_checkpoint"
	rocksScannedKey   = "sys_topic_scan_offset_checkpoint"
)

// checkTimers reports the pending timers whose messages are no longer in the log.
//
// The others need no work. Package timer knows the deliveries and copies of the RocksDB
// engine, so the log says which timers are pending: also after a kill, when the database
// lags, and to a replica that builds its own wheel later.
func (r *rocks) checkTimers(ctx context.Context) error {
	var deliveredTo, pending int64
	err := r.scan(ctx, rocksEngines, rocksTimerFamily, func(key, value []byte) error {
		if string(key) != rocksDeliveredKey {
			return nil
		}
		v := rocksFields{rest: value}
		deliveredTo = v.int64()
		return v.end()
	})
	if err != nil {
		return err
	}
	err = r.scan(ctx, rocksEngines, rocksTimerFamily, func(key, value []byte) error {
		if string(key) == rocksDeliveredKey || string(key) == rocksScannedKey {
			return nil
		}
		k, v := rocksFields{rest: key}, rocksFields{rest: value}
		v.int32() // the size of the record
		switch due, at := k.int64(), message.PhysicalOffset(v.int64()); {
		case k.bad || v.end() != nil:
			return errRocksForm
		case due < deliveredTo:
		case at < r.logMin:
			r.report.obstacle(obstacleExpired, "the timer %.100q is due at %s, but its message at position %d has expired", k.rest, time.UnixMilli(due).UTC().Format(time.RFC3339), at)
		default:
			pending++
		}
		return nil
	})
	r.report.carried("pending timer", pending)
	return err
}
