package store

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/commitlog"
	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/internal/storage/derive"
	"github.com/gantrymq/gantry/internal/storage/queueends"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/message"
)

// A log that does not begin at 0 lacks the records from which the end of an idle queue
// follows. A follower gets such ends from another store and keeps them in a file. Without
// them it would give offsets from 0 on as a leader, and consumers would skip those messages.
//
// An end counts only while its queue has no unit. So it never contradicts the log: the first
// record that arrives decides, whatever its offset.

// QueueEnd is the offset that the next message of a queue gets.
type QueueEnd struct {
	Topic   string
	QueueID int32
	Offset  message.QueueOffset
	Batch   bool
}

func (e QueueEnd) entry() queueends.End {
	return queueends.End{Topic: e.Topic, QueueID: e.QueueID, Offset: e.Offset, Batch: e.Batch}
}

// endsFile is what the store knows of statefile.QueueEnds. Store.checkpointMu guards it.
type endsFile struct {
	file    *statefile.File
	content []queueends.End
	logMin  message.PhysicalOffset // where the log began when content was last compared with the queues
}

// QueueEnds returns what a copy of the log from first to end does not tell: for each queue
// without a record in that part, its end when the log ended there. The result is sorted by
// topic and queue id, and leaves out ends that are 0. It may name further queues.
func (r *Replication) QueueEnds(ctx context.Context, first, end message.PhysicalOffset) ([]QueueEnd, error) {
	s := r.s
	if s.closed.Load() {
		return nil, ErrClosed
	}
	ends, err := s.undispatchedEnds(ctx, first)
	if err != nil {
		return nil, err
	}
	for q := range s.queues.All() {
		name := base.Queue{Topic: q.Topic(), ID: q.ID()}
		_, known := ends[name]
		if last := q.MaxPhysical(); known || first < last && last <= end {
			continue
		}
		off, err := q.OffsetAt(end)
		if err != nil {
			return nil, err
		}
		if off > 0 {
			ends[name] = QueueEnd{q.Topic(), q.ID(), off, q.Kind() == consumequeue.Batch}
		}
	}
	return base.SortedFunc(maps.Values(ends), func(a, b QueueEnd) int { return queueends.Compare(a.entry(), b.entry()) }), nil
}

// undispatchedEnds returns the ends that follow from the records before a position which the
// dispatcher has not reached. Waiting for it could take for ever: it may be held at the confirm
// offset until the very follower that asks has joined.
func (s *Store) undispatchedEnds(ctx context.Context, before message.PhysicalOffset) (map[base.Queue]QueueEnd, error) {
	s.dispatcher.Lock()
	from, removed := s.dispatcher.To(), s.removed
	s.dispatcher.Unlock()
	ends := make(map[base.Queue]QueueEnd)
	if before = min(before, s.log.Confirmed()); from >= before {
		return ends, nil
	}
	add := func(topic string, id int32, u derive.Unit) {
		if u.Count > 0 && !removed.Covers(topic, u.Physical) {
			ends[base.Queue{Topic: topic, ID: id}] = QueueEnd{topic, id, u.Next(), s.opts.IsBatchTopic(topic)}
		}
	}
	_, err := s.log.Scan(ctx, from, before, commitlog.ScanOptions{}, func(v *message.View) error {
		add(v.Topic(), v.QueueID, derive.UnitOf(v, s.format.delays, s.opts.IsBatchTopic))
		if s.opts.LightQueues {
			for _, l := range derive.LightUnitsOf(v) {
				if !l.Doubtful {
					add(l.Name, l.QueueID, l.Unit)
				}
			}
		}
		return nil
	})
	return ends, err
}

// SetQueueEnds gives a follower's queues without units their ends, durably. With complete, such
// queues that are not named end at 0: the leader has removed their topic. A queue that has a unit
// is left alone, and an end that no queue can have is reported as damage and skipped.
func (r *Replication) SetQueueEnds(ends []QueueEnd, complete bool) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := r.s
	if err := s.mayChange(); err != nil {
		return err
	}
	if !r.following.Load() {
		return errLeading
	}
	changes := s.endsToChange(ends, complete)
	// An emptied log has kept its queues. The leader may have created their topic again since, with another kind.
	startsOver := complete && s.log.End() == 0 && slices.ContainsFunc(ends, s.hasOtherKind)
	if len(changes) == 0 && !r.endsUnsaved && !startsOver {
		return nil // the usual case waits for no checkpoint
	}
	r.endsUnsaved = true
	err := s.withoutDispatcher(func() error {
		s.dispatcher.Forget()
		if startsOver {
			if err := s.queues.RemoveAll(); err != nil {
				return err
			}
			changes = s.endsToChange(ends, complete)
		}
		if err := s.changeEnds(changes); err != nil {
			return err
		}
		return s.saveEnds()
	})
	r.endsUnsaved = err != nil
	return err
}

// ContinueQueues gives ends to queues that have never had a message since their topic was removed,
// durably, on a leader or a follower. Other queues are left alone. Nothing may be put to these
// queues meanwhile.
func (r *Replication) ContinueQueues(ends []QueueEnd) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := r.s
	changes := slices.DeleteFunc(s.endsToChange(ends, false), func(e queueends.End) bool {
		q := s.queues.Get(e.Topic, e.QueueID)
		return q != nil && q.Max() > 0 || s.dispatcher.Table.Next(e.Topic, e.QueueID) > 0
	})
	if len(changes) == 0 {
		return nil
	}
	if err := s.mayChange(); err != nil {
		return err
	}
	s.checkpointMu.Lock()
	defer s.checkpointMu.Unlock()
	s.dispatcher.Lock()
	defer s.dispatcher.Unlock()
	if err := s.changeEnds(changes); err != nil {
		return err
	}
	for _, e := range changes {
		if q := s.dispatcher.Table.Find(e.Topic, e.QueueID); q != nil && q.Next() == 0 {
			q.SetNext(e.Offset)
		}
	}
	s.noteContinued()
	return s.saveEnds()
}

// noteContinued makes the next saveEnds write the file, even if nobody asks for it.
func (s *Store) noteContinued() {
	s.replication.continued.Add(1)
	s.ends.content = append(slices.Clip(s.ends.content), queueends.End{})
}

// Continued counts how often the queues of a removed topic were given ends. An earlier result of
// QueueEnds lacks those queues.
func (r *Replication) Continued() uint64 { return r.continued.Load() }

// endsToChange returns the ends that differ from those of the queues without units. With
// complete, it adds the end 0 for each such queue that is not named.
func (s *Store) endsToChange(ends []QueueEnd, complete bool) (changes []queueends.End) {
	named := make(map[base.Queue]bool, len(ends))
	for _, end := range ends {
		e := end.entry()
		if err := e.Check(); err != nil {
			s.reportDamage(fmt.Errorf("the end of a queue at the leader: %w", err))
			continue
		}
		named[base.Queue{Topic: e.Topic, ID: e.QueueID}] = true
		if q := s.queues.Get(e.Topic, e.QueueID); q == nil || !q.HasUnits() && q.Max() != e.Offset {
			changes = append(changes, e)
		}
	}
	if !complete {
		return changes
	}
	for q := range s.queues.All() {
		if !q.HasUnits() && q.Max() > 0 && !named[base.Queue{Topic: q.Topic(), ID: q.ID()}] {
			changes = append(changes, queueends.End{Topic: q.Topic(), QueueID: q.ID()})
		}
	}
	return changes
}

// changeEnds sets the ends of queues without units. A topic whose queues all end at 0 afterwards
// is removed, because a new topic of that name may need another kind of queues. No dispatcher runs.
func (s *Store) changeEnds(ends []queueends.End) error {
	cleared := make(map[string]bool)
	for _, e := range ends {
		q, err := s.queues.GetOrCreate(e.Topic, e.QueueID, s.kindOfEnd(e))
		if err == nil {
			err = q.StartAt(e.Offset)
		}
		if err != nil {
			return fmt.Errorf("set the end of queue %s/%d: %w", e.Topic, e.QueueID, err)
		}
		if e.Offset == 0 {
			cleared[e.Topic] = true
		}
	}
	maps.DeleteFunc(cleared, func(topic string, _ bool) bool {
		return slices.ContainsFunc(s.TopicQueues(topic), func(q QueueInfo) bool { return q.MaxOffset > 0 })
	})
	return s.queues.RemoveTopic(base.SortedKeys(cleared)...)
}

func (s *Store) kindOfEnd(e queueends.End) consumequeue.Kind {
	if e.Batch || s.opts.IsBatchTopic(e.Topic) {
		return consumequeue.Batch
	}
	return consumequeue.Simple
}

func (s *Store) hasOtherKind(e QueueEnd) bool {
	q := s.queues.Get(e.Topic, e.QueueID)
	return q != nil && q.Kind() != s.kindOfEnd(e.entry())
}

// loadEnds gives the queues that replay has left without units their ends.
func (s *Store) loadEnds() error {
	file := statefile.QueueEnds.In(s.fs, s.dir)
	ends, err := queueends.Load(file)
	if err != nil {
		s.warn("queues whose messages have all expired may begin at 0 again: %v", err)
	}
	s.ends = endsFile{file: file, content: ends, logMin: -1}
	return s.changeEnds(slices.DeleteFunc(slices.Clone(ends), func(e queueends.End) bool { return e.IsVoid(s.removed, s.log.Min()) }))
}

// saveEnds writes the ends of the queues that have no message in the log, if they have changed.
// A store that is no replica has no such file, unless it is asked to. The caller holds checkpointMu.
func (s *Store) saveEnds() error {
	asked := s.opts.KeepQueueEnds != nil && s.opts.KeepQueueEnds()
	if !asked && !s.opts.Follower && !s.replication.following.Load() && len(s.ends.content) == 0 {
		return nil
	}
	return s.saveEndsAlways()
}

// SaveExpiredEnds prepares the removal of topics. A removal that cannot be saved, as on a full disk, still deletes
// the queues, and after a crash the log rebuilds them. A queue whose messages have all expired would then begin at 0, and
// its consumers would skip messages. So the end of such a queue is saved first. After an error, do not remove the topics.
func (r *Replication) SaveExpiredEnds(topics []string) error {
	s := r.s
	s.checkpointMu.Lock()
	defer s.checkpointMu.Unlock()
	if err := s.mayChange(); err != nil {
		return err
	}
	for _, topic := range topics {
		for q := range s.queues.Topic(topic) {
			if hasExpired(q, s.log.Min()) {
				return s.saveEndsAlways()
			}
		}
	}
	return nil
}

// hasExpired reports whether a queue has had messages, but has none in a log that begins at logMin.
func hasExpired(q *consumequeue.Queue, logMin message.PhysicalOffset) bool {
	return q.Max() > 0 && q.MaxPhysical() <= logMin
}

// saveEndsAlways is saveEnds also for a store that has no such file.
func (s *Store) saveEndsAlways() error {
	var ends []queueends.End
	logMin := s.log.Min()
	for q := range s.queues.All() {
		if end := q.Max(); hasExpired(q, logMin) {
			ends = append(ends, queueends.End{Topic: q.Topic(), QueueID: q.ID(), Offset: end, Batch: q.Kind() == consumequeue.Batch, Removal: s.removed[q.Topic()]})
		}
	}
	if err := s.writeEnds(ends); err != nil {
		return err
	}
	s.ends.logMin = logMin
	return nil
}

// writeEnds replaces the content of the file, unless it is the same. The caller holds checkpointMu.
func (s *Store) writeEnds(ends []queueends.End) error {
	if !slices.Equal(ends, s.ends.content) || s.ends.file.Damaged {
		// A queue leaves the file because it has got a record, so no crash may lose that record.
		if err := s.log.Flush(context.Background()); err != nil {
			return err
		}
		// Or its topic was removed. A crash undoes a removal that is not saved, and the queue then needs its end.
		if err := s.saveUnsavedRemovals(); err != nil {
			return err
		}
		if err := s.ends.file.Save(queueends.Encode(ends)); err != nil {
			return fmt.Errorf("save the ends of the queues: %w", err)
		}
	}
	s.ends.content = ends
	return nil
}

// saveExpiredEnds is saveEnds after a retention pass. The queues that have expired keep their
// last file, but a rebuild of lost queues would take an older end from the file, or none.
func (s *Store) saveExpiredEnds() error {
	if s.log.Min() == 0 {
		return nil
	}
	s.checkpointMu.Lock()
	defer s.checkpointMu.Unlock()
	if s.mayChange() != nil || s.ends.logMin == s.log.Min() {
		return nil
	}
	return s.saveEnds()
}
