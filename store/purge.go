package store

import (
	"context"
	"fmt"

	"github.com/gantrymq/gantry/internal/storage/topics"
	"github.com/gantrymq/gantry/message"
)

// ErrPurged is the error for a record that is still in the log, but that a purge has ended.
// errors.Is(ErrPurged, ErrNotFound) holds.
var ErrPurged = fmt.Errorf("the message was purged: %w", ErrNotFound)

// A Purge says which messages of a topic end.
type Purge struct {
	Topic string
	// Before is a store time in ms. Messages from that time on stay; math.MaxInt64 keeps none.
	Before int64
	// KeepFrom, when not nil, also keeps the messages from this position on.
	KeepFrom *message.PhysicalOffset
	// ByAge says that Before is an age, counted back from the clock. The purge then goes by ExpiryTimes.
	ByAge bool
	// FreesDisk lets the purge succeed on a disk that has no room for its record. The first checkpoint that finds
	// room saves it, and a crash before that brings back the messages that the log still has.
	FreesDisk bool
}

// Purge ends the oldest messages of topics for every reader, and returns their number. It
// takes only messages that are readable at the time. The queues then begin later, and their
// offsets continue. Light queues lose these messages too. The bytes stay in the log until Clean
// removes their file, and so long MessageAt and RecordAt return them.
//
// When Purge returns nil, only Replication.PlanRestore brings the messages back, and no crash or
// rebuild of the queues does, but see FreesDisk. After an error none has ended, but all may have after the next Open.
func (s *Store) Purge(ctx context.Context, purges ...Purge) (messages int64, err error) {
	return s.topics.Purges.Purge(ctx, purgesOf(purges))
}

// PurgeRemoved purges topics up to their removals, so that those messages are not found by id or key either.
func (r *Replication) PurgeRemoved(ctx context.Context, topics []string) error {
	return r.s.topics.PurgeRemoved(ctx, topics)
}

// Purgeable returns the number of messages that Purge would end.
func (s *Store) Purgeable(ctx context.Context, purges ...Purge) (messages int64, err error) {
	return s.topics.Purges.Count(ctx, purgesOf(purges))
}

// HasPurged reports whether a purge has ended messages of a topic, or of a lite topic's parent.
func (s *Store) HasPurged(topic string) bool { return s.topics.Purges.PurgedTo(topic) > 0 }

// IsPurged reports whether a purge has ended the message of a topic at a position.
func (s *Store) IsPurged(topic string, at message.PhysicalOffset) bool {
	return s.topics.Purges.Table().Covers(topic, at)
}

func purgesOf(public []Purge) []topics.Purge {
	purges := make([]topics.Purge, len(public))
	for i, p := range public {
		purges[i] = topics.Purge(p)
	}
	return purges
}
