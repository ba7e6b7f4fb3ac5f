package store

import (
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/message"
)

// The store counts in ms since 1970, as its files do. This file offers the same
// values as time.Time. Arguments are rounded down to whole ms, like store times.

// OffsetAt is [Store.OffsetByTime] for a time.Time.
func (s *Store) OffsetAt(topic string, queueID int32, t time.Time, bound Bound) (off message.QueueOffset, found bool, err error) {
	return s.OffsetByTime(topic, queueID, t.UnixMilli(), bound)
}

// StoredAt is [Store.StoreTimeAt] as a time.Time.
func (s *Store) StoredAt(topic string, queueID int32, off message.QueueOffset) (time.Time, error) {
	ms, err := s.StoreTimeAt(topic, queueID, off)
	return base.Time(ms), err
}

// Earliest is [Store.EarliestTime] as a time.Time.
func (s *Store) Earliest() (time.Time, error) {
	ms, err := s.EarliestTime()
	return base.Time(ms), err
}

// Between returns o with From and To set. A zero Time leaves that end open.
func (o QueryOptions) Between(from, to time.Time) QueryOptions {
	o.From, o.To = max(from.UnixMilli(), 0), 0
	if !to.IsZero() {
		o.To = max(to.UnixMilli(), 1) // 0 would mean no bound
	}
	return o
}

// StoreTime returns StoreTimestamp as a time; 0 gives the zero Time.
func (r PutResult) StoreTime() time.Time { return base.Time(r.StoreTimestamp) }

// StoreTime returns StoreTimestamp as a time; 0 gives the zero Time.
func (a Arrival) StoreTime() time.Time { return base.Time(a.StoreTimestamp) }

// LastTime returns LastTimestamp as a time; 0 gives the zero Time.
func (r Removal) LastTime() time.Time { return base.Time(r.LastTimestamp) }

// EarliestTime returns EarliestTimestamp as a time; 0 gives the zero Time.
func (info Info) EarliestTime() time.Time { return base.Time(info.EarliestTimestamp) }

// LatestTime returns LatestTimestamp as a time; 0 gives the zero Time.
func (info Info) LatestTime() time.Time { return base.Time(info.LatestTimestamp) }

// BeginTime returns BeginTimestamp as a time; 0 gives the zero Time.
func (f IndexFileInfo) BeginTime() time.Time { return base.Time(f.BeginTimestamp) }

// EndTime returns EndTimestamp as a time; 0 gives the zero Time.
func (f IndexFileInfo) EndTime() time.Time { return base.Time(f.EndTimestamp) }

// LogTime returns PhysicMsgTimestamp as a time; 0 gives the zero Time.
func (c CheckpointInfo) LogTime() time.Time { return base.Time(c.PhysicMsgTimestamp) }

// QueuesTime returns LogicsMsgTimestamp as a time; 0 gives the zero Time.
func (c CheckpointInfo) QueuesTime() time.Time { return base.Time(c.LogicsMsgTimestamp) }

// IndexTime returns IndexMsgTimestamp as a time; 0 gives the zero Time.
func (c CheckpointInfo) IndexTime() time.Time { return base.Time(c.IndexMsgTimestamp) }

// StartedTime returns Started as a time; 0 gives the zero Time.
func (s Scrub) StartedTime() time.Time { return base.Time(s.Started) }

// CompletedTime returns Completed as a time; 0 gives the zero Time.
func (s Scrub) CompletedTime() time.Time { return base.Time(s.Completed) }
