package store

import (
	"errors"
	"fmt"

	"github.com/gantrymq/gantry/internal/storage/erasure"
	"github.com/gantrymq/gantry/message"
)

// This file hides the records that were erased with the messages of another topic. Package erasure has the design.

// cachedErasures are the marks that the log had at one moment.
type cachedErasures struct {
	version erasuresVersion
	table   *erasure.Table
}

// An erasuresVersion changes when a mark is appended or truncated.
type erasuresVersion struct {
	end     message.QueueOffset
	lastAt  message.PhysicalOffset
	follows uint64
}

var noErasures erasure.Table

// erasuresIn returns the marks that may cover the records of a topic. The caller must not change them.
func (s *Store) erasuresIn(topic string) (*erasure.Table, error) {
	if !erasure.AppliesTo(topic) {
		return &noErasures, nil
	}
	q := s.queues.Get(erasure.Topic, 0)
	if q == nil || q.Min() >= q.Max() {
		return &noErasures, nil
	}
	version := erasuresVersion{end: q.Max(), follows: s.replication.Follows()}
	if last, err := q.PlaceAt(version.end - 1); err == nil { // the read below reports an error
		version.lastAt = last.Physical
	}
	if cached := s.erasures.Load(); cached != nil && cached.version == version {
		return cached.table, nil
	}
	table := new(erasure.Table)
	for next := q.Min(); next < version.end; {
		got, err := s.Get(erasure.Topic, 0, next, GetOptions{})
		marks, decodeErr := got.Messages()
		if err := errors.Join(err, decodeErr); err != nil {
			return nil, fmt.Errorf("read which messages were erased: %w", err)
		}
		for _, m := range marks {
			if mark, err := erasure.Parse(m.Body, m.PhysicalOffset); err == nil {
				table.Add(mark)
			} else {
				s.reportDamage(fmt.Errorf("%w: %w", err, ErrCorrupt))
			}
		}
		if got.NextOffset <= next { // the newest mark is not on disk yet, so its erasure has not succeeded
			return table, nil
		}
		next = got.NextOffset
	}
	s.erasures.Store(&cachedErasures{version, table})
	return table, nil
}

// IsErased reports whether a waiting message, a retry or a dead letter was erased together with the messages of
// its topic. Get and Query skip such a record, and it is never delivered. MessageAt and RecordAt return it.
func (r *Replication) IsErased(m *message.Ext) (bool, error) {
	erased, err := r.s.erasuresIn(m.Topic)
	return err == nil && erased.Covers(m), err
}

// isErasedTimer implements timer.Env.IsErased.
func (s *Store) isErasedTimer(at message.PhysicalOffset) (bool, error) {
	erased, err := s.erasuresIn(message.TimerTopic)
	if err != nil || at >= erased.End() {
		return false, err
	}
	v, _, err := s.readRestored(at, nil)
	if errors.Is(err, ErrNotFound) || errors.Is(err, ErrCorrupt) { // the engine reports that loss
		return false, nil
	}
	return err == nil && erased.CoversView(&v), err
}
