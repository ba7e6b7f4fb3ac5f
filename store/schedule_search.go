package store

import (
	"context"
	"errors"
	"slices"
	"strconv"

	"github.com/gantrymq/gantry/internal/storage/delay"
	"github.com/gantrymq/gantry/message"
)

// traceSearch bounds the messages that one search for a copy reads.
const traceSearch = 4096

// traceDelivery tells the scheduler whether a delayed message was delivered already.
func (s *Store) traceDelivery(c delay.Search) delay.Trace {
	if c.UniqKey != "" && s.index != nil {
		return s.traceByKey(c)
	}
	return s.traceByTime(c)
}

// traceByKey searches the messages with a unique key that were stored from a time
// on. The index gives them newest first, so their positions are collected.
func (s *Store) traceByKey(c delay.Search) delay.Trace {
	var found []message.PhysicalOffset
	opts := QueryOptions{UniqueKey: true, From: c.Stored, Before: c.Before, Max: traceSearch, WithPurged: true}
	err := s.QueryRecords(context.Background(), c.Topic, c.UniqKey, opts, func(rec []byte) error {
		h, err := message.ParseHeader(rec)
		found = append(found, h.PhysicalOffset)
		return err
	})
	if err != nil { // the index lacks messages for a while after it could not create a file
		if trace := s.traceByTime(c); trace != delay.Unclear {
			return trace
		}
	}
	for _, at := range slices.Backward(found) {
		if rec, err := s.RecordAt(at); err == nil && c.IsCopy(rec) {
			return delay.Delivered
		}
	}
	if err != nil || len(found) == traceSearch {
		return delay.Unclear
	}
	return delay.NoTrace
}

// traceByTime searches the queue of the copy from the due time on.
func (s *Store) traceByTime(c delay.Search) delay.Trace {
	queueID, err := strconv.ParseInt(c.QueueID, 10, 32)
	s.dispatcher.Lock()
	removed := s.removed.Covers(c.Topic, s.log.Min())
	s.dispatcher.Unlock()
	if removed || s.HasPurged(c.Topic) || err != nil {
		return delay.Unclear
	}
	at, _, err := s.OffsetByTime(c.Topic, int32(queueID), c.Due, Lower)
	if errors.Is(err, ErrNotFound) {
		return delay.NoTrace
	}
	for looked := 0; err == nil && looked < traceSearch; {
		if pos, err := s.PhysicalOffsetOf(c.Topic, int32(queueID), at); err == nil && pos >= c.Before {
			return delay.NoTrace
		}
		var got GetResult
		if got, err = s.Get(c.Topic, int32(queueID), at, GetOptions{}); err != nil {
			break
		}
		for _, r := range got.Records {
			if c.IsCopy(r.Bytes) {
				return delay.Delivered
			}
		}
		if got.NextOffset <= at {
			return delay.NoTrace
		}
		looked += int(got.NextOffset - at)
		at = got.NextOffset
	}
	return delay.Unclear
}
