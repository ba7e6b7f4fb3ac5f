package archived

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/gantrymq/gantry/internal/base"
)

// losses counts the messages that have left the log without a copy, or whose copy was given up or erased by another broker.
type losses struct {
	now               func() int64
	total             atomic.Int64
	incidents, erased base.Incidents
}

// Add counts messages that were lost just now.
func (l *losses) Add(messages int64) {
	l.total.Add(messages)
	l.incidents.Note(base.Incident{Count: messages, At: l.now()})
}

// addErased is Add for messages that another broker has erased.
func (l *losses) addErased(topic string, messages int64) {
	l.total.Add(messages)
	l.erased.Note(base.Incident{Topic: topic, Count: messages, At: l.now()})
}

// An errorLog has the newest error of each topic, for the doctor.
type errorLog struct {
	total     atomic.Int64
	incidents base.Incidents

	mu     sync.Mutex
	newest map[string]error // by topic, for each of the incidents, which have only the text
}

func (l *errorLog) note(topic string, err error, now int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.total.Add(1)
	l.incidents.Note(base.Incident{Topic: topic, Count: 1, At: now, Error: err.Error()})
	newest := make(map[string]error)
	for _, n := range l.incidents.All(now) {
		newest[n.Topic] = l.newest[n.Topic]
	}
	newest[topic], l.newest = err, newest
}

// forget drops the errors for which isOver is true.
func (l *errorLog) forget(isOver func(topic string, err error) bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.incidents.Forget(func(n base.Incident) bool { return isOver(n.Topic, l.newest[n.Topic]) })
}

// fail reports an error of the archive.
func (s *Store) fail(topic string, err error) {
	if s.ctx.Err() == nil {
		s.errors.note(topic, err, s.env.Now())
		s.failures.Note(s.env.Log, slog.LevelError, topic, "the archive cannot be used; its readers wait, and the log is kept until the disk is full", "topic", topic, "err", err)
	}
}

// forgetAbsences drops a topic's error about something missing, so that the doctor does not repeat advice that has
// worked. What is still missing fails again soon.
func (s *Store) forgetAbsences(topic string) {
	s.errors.forget(func(of string, err error) bool { return of == topic && errors.Is(err, errGiveUpAdvice) })
}

// Status describes the archive for the metrics and the doctor.
type Status struct {
	Errors  int64 // since the start
	Dropped int64 // messages that were lost before they were copied, given up, or erased by another broker, since the start
	Topics  []TopicStatus
	// Failures are the newest of Errors. Of the newest of Dropped, Erased has those of another broker, and Losses the rest.
	Failures, Losses, Erased []base.Incident
	// Holes has an entry for the first topics with missing offsets. Its count is their number.
	Holes []base.Incident
	// Dispute says who else uses the archive, or is empty.
	Dispute string
}

// TopicStatus counts the offsets of a topic, which are more than its messages after a compaction.
type TopicStatus struct {
	Topic string
	// Archived can be read or is Missing, Pending is only in the log, and Undoable has ended and can be brought back.
	Archived, Pending, Missing, Undoable int64
	lack                                 string // describes the first of the missing offsets
}

const maxHoleTopics = 20

// Status returns what is known without a request.
func (s *Store) Status() Status {
	now := s.env.Now()
	status := Status{Errors: s.errors.total.Load(), Dropped: s.losses.total.Load(), Failures: s.errors.incidents.All(now)}
	status.Losses, status.Erased = s.losses.incidents.All(now), s.losses.erased.All(now)
	if err := s.dispute(); errors.Is(err, ErrDisputed) {
		status.Dispute = err.Error()
	}
	for _, t := range s.archivedTopics() {
		counts := TopicStatus{Topic: t.name}
		for _, info := range s.Store.TopicQueues(t.name) {
			q, copied := t.queue(info.QueueID), info.MinOffset
			if v := q.view.Load(); v != nil {
				copied = max(copied, v.state.End)
				q.count(v, &counts)
			}
			if t.copies {
				counts.Pending += int64(max(info.MaxOffset-copied, 0))
			}
		}
		status.Topics = append(status.Topics, counts)
		if counts.Missing > 0 && len(status.Holes) < maxHoleTopics {
			status.Holes = append(status.Holes, base.Incident{Topic: t.name, Count: counts.Missing, At: now, Error: counts.lack})
		}
	}
	return status
}

func (q *queue) count(v *view, counts *TopicStatus) {
	first, end := v.history.Range()
	counts.Archived += int64(end - first)
	counts.Undoable += int64(v.state.First - v.state.Kept)
	holes := v.history.Absences()
	if q.s.env.IsMaster() { // a slave has not looked at them since it was the master
		holes = merged(slices.Concat(holes, q.knownHoles()))
	}
	for _, h := range holes {
		from, to := v.history.Within(h.From, h.To).Range()
		if counts.Missing += int64(to - from); from < to && counts.lack == "" {
			counts.lack = fmt.Sprintf("queue %d, offsets %d to %d: %v", q.id, from, to-1, h.Err)
		}
	}
}
