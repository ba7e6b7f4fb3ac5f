package archived

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// AskForRange returns what QueueRange has to wait for before it knows the first offset of a queue,
// or nil. It returns the error if the archive has just failed to tell.
func (s *Store) AskForRange(topic string, queueID int32) (Wait, error) {
	q := s.queueOf(topic, queueID)
	if q == nil || q.view.Load() != nil {
		return nil, nil
	}
	w := q.askForView()
	if hasFailed(w) {
		return nil, w.Err()
	}
	return w, nil
}

// AwaitRange returns when QueueRange knows the first offset of a queue. While the log has all of a
// compaction topic, readers are served from it if the archive fails, so that is no error here.
func (s *Store) AwaitRange(ctx context.Context, topic string, queueID int32) error {
	w, err := s.AskForRange(topic, queueID)
	if w == nil && err == nil {
		return nil
	}
	firstInLog, _, _ := s.Store.QueueRange(topic, queueID)
	patience := Patience
	if firstInLog == 0 {
		patience = ShortPatience
	}
	if w != nil {
		ctx, cancel := context.WithTimeout(ctx, patience)
		defer cancel()
		err = s.await(ctx, w)
	}
	if err != nil && firstInLog > 0 {
		return fmt.Errorf("the first offset of %s/%d is not known: %w", topic, queueID, err)
	}
	return nil
}

// ShortPatience is how long a request waits for the archive if it can respond without it. Tools give
// a request three seconds.
const ShortPatience = 2 * time.Second

// StoreTimeAt is AskForTime for a caller that does not wait.
func (s *Store) StoreTimeAt(topic string, queueID int32, off message.QueueOffset) (int64, error) {
	ms, _, err := s.AskForTime(topic, queueID, off)
	return ms, err
}

// AskForTime returns the store time of a message, also if it has left the log. For a message that
// compaction has removed from the archive, that is the time of the next one. If the time has to be
// fetched, the error is ErrArchived, and a call after the Wait has the time.
func (s *Store) AskForTime(topic string, queueID int32, off message.QueueOffset) (int64, Wait, error) {
	ms, err := s.Store.StoreTimeAt(topic, queueID, off)
	if !errors.Is(err, store.ErrNotFound) {
		return ms, nil, err
	}
	q := s.queueOf(topic, queueID)
	if first, end, _ := s.QueueRange(topic, queueID); q == nil || off < first || off >= end {
		return 0, nil, err
	}
	ms, w := q.storeTime(off)
	if ms == 0 {
		return 0, w, ErrArchived
	}
	return ms, nil, nil
}

// maxTimes bounds the store times that a queue remembers. They are asked for at the groups' offsets.
const maxTimes = 64

// storeTime returns 0 if the time is not known. It remembers the time when it arrives, because the
// cache may have dropped the message before the next collection of metrics asks again.
func (q *queue) storeTime(off message.QueueOffset) (int64, Wait) {
	if v := q.view.Load(); v != nil && !v.diverged && v.state.Seal.Time > 0 && v.state.Seal.Offset == off {
		return v.state.Seal.Time, nil
	}
	q.mu.Lock()
	ms, asked := q.times[off] // 0 while a goroutine waits for it
	q.mu.Unlock()
	if ms > 0 {
		return ms, nil
	}
	ms, w := q.readTime(off)
	if w == nil || asked {
		return ms, w
	}
	q.noteTime(off, 0)
	q.s.start(func(ctx context.Context) {
		if q.s.Await(ctx, q.name, q.id, off) == nil {
			q.readTime(off)
		}
		q.mu.Lock()
		defer q.mu.Unlock()
		if q.times[off] == 0 {
			delete(q.times, off)
		}
	})
	return 0, w
}

// readTime reads and remembers the time of a message if that is in memory.
func (q *queue) readTime(off message.QueueOffset) (int64, Wait) {
	_, got, w, _ := q.s.Read(nil, q.name, q.id, off, store.GetOptions{Max: 1}) // Read reports an error to the log
	if len(got.Records) == 0 {
		return 0, w
	}
	h, err := message.ParseHeader(got.Records[0].Bytes)
	if err != nil {
		return 0, nil
	}
	q.noteTime(off, h.StoreTimestamp)
	return h.StoreTimestamp, nil
}

func (q *queue) noteTime(off message.QueueOffset, ms int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.times == nil || len(q.times) >= maxTimes {
		q.times = make(map[message.QueueOffset]int64)
	}
	q.times[off] = ms
}
