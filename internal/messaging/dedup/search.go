package dedup

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/gantrymq/gantry/internal/storage/storetime"
	"github.com/gantrymq/gantry/internal/storage/timer"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// maxCandidates bounds the records that one query compares. A producer that gives all its messages one
// id would otherwise make each send read the whole window.
const maxCandidates = 64

var errFound = errors.New("the first copy is found")

// A search looks for the first copies of one send.
type search struct {
	*Filter
	ctx    context.Context
	topic  string
	source Source
	doubt  error // why a message that may be a first copy does not count

	// A first copy lies at or after the position from, and its store time is at least earliest.
	from     message.PhysicalOffset
	earliest int64
	// Before the position watchedFrom, its store time is also at most latest.
	watchedFrom message.PhysicalOffset
	latest      int64
}

func (f *Filter) newSearch(ctx context.Context, source Source, topic string, window time.Duration, follows uint64) search {
	// A message that was purged, or deleted with a former topic of this name, reaches no consumer.
	removed, purged := f.env.Ended(topic)
	watchedFrom, tooOld := f.ages.bounds(follows, window, f.env.End)
	now := f.env.Now()
	return search{
		Filter: f, ctx: ctx, source: source, topic: topic, from: max(removed, purged, tooOld), earliest: now - window.Milliseconds(),
		watchedFrom: watchedFrom, latest: now + storetime.Tolerance.Milliseconds(),
	}
}

// isInWindow reports whether the message at a position, with a store time, can be a first copy.
//
// A clock that was ahead leaves the store times ahead, so a message could look young for as long as
// the clock was wrong by. The ages see to that for the messages that this filter has seen arrive. Of the
// others, one whose time is ahead has an unknown age.
func (s *search) isInWindow(at message.PhysicalOffset, stored int64) bool {
	if at < s.from {
		return false
	}
	hasUnknownAge := at < s.watchedFrom && stored > s.latest
	return !hasUnknownAge && s.env.Times()(at, stored) >= s.earliest
}

// isRepeat reports whether the send's message with an identity is a duplicate of the message of first.
func (s *search) isRepeat(id *identity, first fingerprint) bool {
	if !id.repeats(first) {
		return false
	}
	if s.source.Conn != nil && !id.isKey && !s.isOneProducer(s.source, first.from) {
		s.doubt = errOtherConn
		return false
	}
	return true
}

// find returns the first copy of an identity. The caller holds its stripe.
func (s *search) find(id *identity) (first Copy, found bool, err error) {
	if id.word == "" {
		return Copy{}, false, nil
	}
	recent := s.stripes[id.digest[0]].undispatched
	for i := range recent {
		if u := &recent[i]; u.digest == id.digest && s.isInWindow(u.At, u.stored) && s.isRepeat(id, u.fingerprint) {
			first = u.Copy
			first.Differs = u.content != id.content
			return first, true, nil
		}
	}
	s.queries.Acquire(nil)
	defer s.queries.Release()
	var errs []error
	for _, place := range []struct {
		topic   string
		mayHave bool
	}{{s.topic, true}, {message.TimerTopic, id.mayBeTimer}, {message.ScheduleTopic, id.mayHaveLevel}} {
		if !place.mayHave {
			continue
		}
		for _, word := range [...]string{id.word, id.otherWord} {
			if word == "" {
				continue
			}
			first, err := s.query(place.topic, word, id)
			if errors.Is(err, errFound) {
				return first, true, nil
			} else if err != nil {
				errs = append(errs, err)
			}
		}
	}
	return Copy{}, false, errors.Join(append(errs, s.doubt)...)
}

// query returns errFound with the first copy, if the index of a topic lists it under a word.
func (s *search) query(topic, word string, id *identity) (first Copy, err error) {
	// A send whose producer has left is stored all the same, so its check must not end early.
	ctx, left := context.WithoutCancel(s.ctx), maxCandidates
	err = s.env.Query(ctx, topic, word, store.QueryOptions{From: s.earliest, UniqueKey: !id.isKey}, func(rec []byte) error {
		if left--; left < 0 {
			return fmt.Errorf("more than %d other messages within the window have the id or key %.100q", maxCandidates, word)
		}
		h, _ := message.ParseHeader(rec) // Check reports its error
		if !s.isInWindow(h.PhysicalOffset, h.StoreTimestamp) {
			return nil
		}
		v, err := message.Check(rec, h.PhysicalOffset, message.CheckOptions{BodyCRC: true})
		if err != nil {
			return err
		}
		m, isSent := asSent(&v)
		stored := identify(&m.Message).fingerprint
		if !isSent || !s.isRepeat(id, stored) {
			return nil
		}
		first = Copy{ID: m.UniqKey(), OffsetID: v.OffsetID(), QueueID: m.QueueID, QueueOffset: v.QueueOffset, At: v.PhysicalOffset, Differs: stored.content != id.content}
		if t, isTimer := timer.Describe(&v, s.env.TimerPrecision); isTimer {
			first.Due = t.Due
		}
		return errFound
	})
	return first, err
}

// asSent returns the message of a record with the topic and the queue that its producer has chosen.
//
// It returns false for a record that the broker has written later: the delivery of a delayed message, or
// the copy of a rolled timer. Such a record would begin the window anew. A job that
// schedules its next run under the same key, at the moment when it is delivered, would then lose that run.
func asSent(v *message.View) (m message.Ext, isSent bool) {
	m = v.Decode()
	realTopic, _ := m.Properties.Get(message.PropRealTopic)
	if m.Topic != message.TimerTopic && m.Topic != message.ScheduleTopic {
		return m, realTopic != m.Topic
	}
	realQueue, _ := m.Properties.Get(message.PropRealQueueID)
	queueID, err := strconv.ParseInt(realQueue, 10, 32)
	m.Topic, m.QueueID = realTopic, int32(queueID)
	return m, err == nil && !timer.WasRolled(m.Properties)
}
