package retries

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// No offset can end the retries of a group that pulls: those of all its topics share one queue, and most still
// wait for their delay. So a seek or a purge stores a mark in the log, and whoever reads the retry topic skips
// what the marks cover. The delays run out as ever, because their recovery expects a copy of each message.

// An Ending is the content of a mark. It covers the retries of a group's messages of one topic.
type Ending struct {
	Group string `json:"group"`
	Topic string `json:"topic"`
	// StoredBefore is the store time from which the messages stay.
	StoredBefore int64 `json:"storedBefore"`
	// FailedBefore spares a message that the group gets again, by a seek back or a resend, and then fails at.
	FailedBefore message.PhysicalOffset `json:"failedBefore"`
}

// Mark returns the record that puts e into effect.
func (e Ending) Mark() *message.Message {
	body, _ := json.Marshal(e) // it has only texts and numbers
	return &message.Message{Topic: metadata.EndedRetriesTopic, Body: body}
}

func (e Ending) covers(f Failure) bool {
	return f.Topic == e.Topic && f.Stored < e.StoredBefore && f.At < e.FailedBefore
}

func (e Ending) includes(other Ending) bool {
	return other.Topic == e.Topic && other.StoredBefore <= e.StoredBefore && other.FailedBefore <= e.FailedBefore
}

// isEnded reports whether one of the endings of a group covers a record.
func isEnded(group string, endings []Ending, r record) bool {
	if owner, ok := r.group(); !ok || owner != group {
		return false
	}
	f, isKnown := r.failure(group)
	return isKnown && slices.ContainsFunc(endings, func(e Ending) bool { return e.covers(f) })
}

// Endings has the marks of a log, at a master and at a slave. Each call first reads those that are new.
type Endings struct {
	store *store.Store

	mu      base.Mutex // is held across reads of the marks
	byGroup map[string][]Ending
	next    message.QueueOffset    // the first mark that is not read
	lastAt  message.PhysicalOffset // of the mark before that
	follows uint64                 // see store.Replication.Follows
}

// NewEndings returns the endings of a store.
func NewEndings(s *store.Store) *Endings {
	return &Endings{store: s, byGroup: make(map[string][]Ending)}
}

// of returns the endings of a group. The caller may keep them.
func (e *Endings) of(group string) []Ending {
	e.mu.Lock()
	defer e.mu.Unlock()
	end := e.store.QueueEnd(metadata.EndedRetriesTopic, 0)
	if e.mayBeTruncatedLocked(end) {
		clear(e.byGroup)
		e.next = 0
	}
	e.follows = e.store.Replication().Follows()
	for e.next < end {
		got, err := e.store.Get(metadata.EndedRetriesTopic, 0, e.next, store.GetOptions{})
		if err != nil || got.NextOffset <= e.next { // the next call tries again, and retries are delivered meanwhile
			break
		}
		for _, rec := range got.Records {
			e.addLocked(rec.Bytes)
		}
		e.next = got.NextOffset
	}
	return e.byGroup[group]
}

// mayBeTruncatedLocked reports whether a failover may have taken a mark that was read. Its FailedBefore would
// then cover failures that are yet to come.
func (e *Endings) mayBeTruncatedLocked(end message.QueueOffset) bool {
	if e.next == 0 {
		return false
	}
	at, err := e.store.PhysicalOffsetOf(metadata.EndedRetriesTopic, 0, e.next-1) // it fails when the mark has expired
	return end < e.next || (err == nil && at != e.lastAt) || e.store.Replication().Follows() != e.follows
}

func (e *Endings) addLocked(rec []byte) {
	m, err := message.Decode(rec)
	var added Ending
	if e.lastAt = m.PhysicalOffset; err != nil || json.Unmarshal(m.Body, &added) != nil {
		return
	}
	added.FailedBefore = min(added.FailedBefore, m.PhysicalOffset) // a tool may have copied the mark to another log
	e.byGroup[added.Group] = append(slices.DeleteFunc(slices.Clone(e.byGroup[added.Group]), added.includes), added)
}

// Covers reports whether m is a retry that has ended. It may still wait for its delay.
func (e *Endings) Covers(m *message.Ext) bool {
	r := recordOf(m)
	group, ok := r.group()
	return ok && isEnded(group, e.of(group), r)
}

// Sieve returns a filter for one read of a topic, or nil if no message of the topic has ended. It chooses what
// has not ended, among the messages that inner chooses. inner may be nil.
func (e *Endings) Sieve(topic string, inner store.Filter) *Sieve {
	group, ok := strings.CutPrefix(topic, message.RetryPrefix)
	if !ok {
		return nil
	}
	endings := e.of(group)
	if len(endings) == 0 {
		return nil
	}
	return &Sieve{topic: topic, group: group, endings: endings, inner: inner}
}

// A Sieve is a store.Filter that skips the retries that have ended.
type Sieve struct {
	topic, group string
	endings      []Ending
	inner        store.Filter
	skipped      []message.QueueOffset
}

// MatchUnit implements store.Filter.
func (s *Sieve) MatchUnit(tags message.TagsCode) bool {
	return s.inner == nil || s.inner.MatchUnit(tags)
}

// MatchRecord implements store.Filter.
func (s *Sieve) MatchRecord(v *message.View) bool {
	if isEnded(s.group, s.endings, recordIn(s.topic, v)) {
		s.skipped = append(s.skipped, v.QueueOffset)
		return false
	}
	return s.inner == nil || s.inner.MatchRecord(v)
}

// Skipped returns the offsets of the ended retries that s has met, in that order. s may be nil.
func (s *Sieve) Skipped() []message.QueueOffset {
	if s == nil {
		return nil
	}
	return s.skipped
}
