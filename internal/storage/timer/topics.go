package timer

import (
	"strings"

	"github.com/gantrymq/gantry/message"
)

// A topicID names a topic in the units of one timer log. A unit has no room for the name, and
// different names, such as shop-0a and shop-1B, can have the same hash. So the topics of one hash
// are numbered. Loading reads the name of each id from one of its records.
type topicID struct {
	hash  int32
	index int32 // 0 for the first topic with this hash
}

// idOf returns the id of a topic, and assigns one if the topic is new.
func (w *wheel) idOf(topic string) topicID {
	if id, ok := w.topicIDs[topic]; ok {
		return id
	}
	id := topicID{hash: message.JavaHash(topic)}
	for w.topics[id] != nil {
		id.index++
	}
	w.count(id, TopicStats{Topic: topic})
	return id
}

// recount counts a pending timer under the topic that its record names, and returns that topic's id.
// A unit that was written before the topics of one hash were numbered has the id of the first of them.
func (w *wheel) recount(counted topicID, topic string) topicID {
	id := w.idOf(topic)
	if id != counted {
		w.count(id, TopicStats{Pending: 1})
		w.count(counted, TopicStats{Pending: -1})
	}
	return id
}

// count adds to the statistics of a topic. d.Topic may be empty.
func (w *wheel) count(id topicID, d TopicStats) {
	w.mu.Lock()
	defer w.mu.Unlock()
	t := w.topics[id]
	if t == nil {
		t = new(TopicStats)
		w.topics[id] = t
	}
	if t.Topic == "" && d.Topic != "" {
		t.Topic = strings.Clone(d.Topic)
		w.topicIDs[t.Topic] = id
	}
	t.Pending += d.Pending
	t.Scheduled += d.Scheduled
	t.Delivered += d.Delivered
}

// hasPending reports whether any topic with a hash has a pending timer.
func (w *wheel) hasPending(hash int32) bool {
	for id, t := range w.topics {
		if id.hash == hash && t.Pending > 0 {
			return true
		}
	}
	return false
}
