package follower

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/commitlog"
	"github.com/gantrymq/gantry/internal/storage/derive"
	"github.com/gantrymq/gantry/internal/storage/removals"
	"github.com/gantrymq/gantry/message"
)

// errEnough ends a scan.
var errEnough = errors.New("enough")

// topicsWithRecords returns the topics and light queues in starts that have a record from their
// start to their end, sorted. It reads the log once, between from and until. If that part is
// corrupt, it returns them all.
func topicsWithRecords(ctx context.Context, log *commitlog.Log, starts, ends removals.Table, from, until message.PhysicalOffset) ([]string, error) {
	if len(starts) == 0 {
		return nil, nil
	}
	found := make(removals.Table)
	note := func(topic string, at message.PhysicalOffset) {
		if start, ok := starts[topic]; ok && start <= at && at < ends[topic] {
			found[topic] = at
		}
	}
	_, err := log.Scan(ctx, max(from, log.Min()), until, commitlog.ScanOptions{}, func(v *message.View) error {
		note(v.Topic(), v.PhysicalOffset)
		for _, l := range derive.LightUnitsOf(v) {
			note(l.Name, v.PhysicalOffset)
		}
		if len(found) == len(starts) {
			return errEnough
		}
		return nil
	})
	if errors.Is(err, base.ErrCorrupt) {
		found = starts
	} else if err != nil && err != errEnough {
		return nil, err
	}
	return slices.Sorted(maps.Keys(found)), nil
}

// hasRecordOf reports whether the log has a record of a topic between two positions.
func hasRecordOf(ctx context.Context, log *commitlog.Log, topic string, from, to message.PhysicalOffset) (bool, error) {
	_, err := log.Scan(ctx, max(from, log.Min()), to, commitlog.ScanOptions{}, func(v *message.View) error {
		if string(v.TopicBytes()) == topic {
			return errEnough
		}
		return nil
	})
	if err == errEnough {
		return true, nil
	}
	return false, err
}
