package lifetime

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"testing"
	"testing/synctest"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// The tests of this file give each queue its own positions and offsets. A hold that is taken from
// another queue, topic or group then has a wrong position.

const queuesOfTopic, messagesOfQueue = 3, 3

// manyQueues is a rig whose topics have several queues, with their messages in a random order in the log.
type manyQueues struct {
	*rig
	random    *rand.Rand
	positions map[base.Queue][]message.PhysicalOffset
	inFlight  map[metadata.GroupQueue]message.QueueOffset
	needed    map[metadata.GroupQueue]message.QueueOffset // the first message that a group has not consumed
}

func withManyQueues(t *testing.T, topics []string, test func(*manyQueues)) {
	withRig(t, func(r *rig) {
		m := &manyQueues{
			rig: r, random: rand.New(rand.NewPCG(1, 2)), positions: make(map[base.Queue][]message.PhysicalOffset),
			inFlight: make(map[metadata.GroupQueue]message.QueueOffset), needed: make(map[metadata.GroupQueue]message.QueueOffset),
		}
		r.env.FirstInFlight = func(group, topic string, queueID int32) (message.QueueOffset, bool) {
			first, ok := m.inFlight[metadata.GroupQueueOf(group, topic, queueID)]
			return first, ok
		}
		for _, topic := range topics {
			must(r.env.Topics.Update(remoting.TopicConfig{
				TopicName: topic, ReadQueueNums: queuesOfTopic, WriteQueueNums: queuesOfTopic, Perm: 6, TopicFilterType: remoting.FilterTypeSingle,
			}))
		}
		for _, i := range m.random.Perm(len(topics) * queuesOfTopic * messagesOfQueue) {
			q := base.Queue{Topic: topics[i/queuesOfTopic%len(topics)], ID: int32(i % queuesOfTopic)}
			stored := must(r.env.Store.Put(r.t.Context(), &message.Message{Topic: q.Topic, QueueID: q.ID, Body: []byte("m")}))
			m.positions[q] = append(m.positions[q], stored.PhysicalOffset)
		}
		synctest.Wait()
		test(m)
	})
}

// moveAtRandom gives a group new offsets in all queues of a topic, and in some queues a message in flight.
func (m *manyQueues) moveAtRandom(group, topic string) {
	for id := range int32(queuesOfTopic) {
		at, offset := metadata.GroupQueueOf(group, topic, id), m.random.Int64N(messagesOfQueue+1)
		m.env.Offsets.Commit(group, topic, id, offset)
		m.needed[at] = message.QueueOffset(offset)
		delete(m.inFlight, at)
		if offset > 0 && m.random.IntN(4) == 0 {
			m.needed[at] = message.QueueOffset(m.random.Int64N(offset))
			m.inFlight[at] = m.needed[at]
		}
	}
	m.NoteRead(group, topic)
}

// oldestFrom returns the hold for the oldest message of a topic, from an offset of each queue on.
func (m *manyQueues) oldestFrom(kind Kind, group, topic string, from func(queueID int32) message.QueueOffset) Hold {
	oldest := Hold{Kind: kind, Group: group, Topic: topic, From: Nothing}
	for id := range int32(queuesOfTopic) {
		if left := m.positions[base.Queue{Topic: topic, ID: id}][from(id):]; len(left) > 0 && left[0] < oldest.From {
			oldest.Who, oldest.From = fmt.Sprint(topic, "/", id), left[0]
		}
	}
	return oldest
}

func (m *manyQueues) oldestUnread(group, topic string) Hold {
	return m.oldestFrom(Unread, group, topic, func(id int32) message.QueueOffset { return m.needed[metadata.GroupQueueOf(group, topic, id)] })
}

// wantExactly compares holds in any order. A wanted hold from Nothing must be absent.
func (m *manyQueues) wantExactly(got []Hold, want ...Hold) {
	m.t.Helper()
	setOf := func(holds []Hold) map[Hold]bool {
		set := make(map[Hold]bool)
		for _, h := range holds {
			if h.From != Nothing {
				set[h] = true
			}
		}
		return set
	}
	if !maps.Equal(setOf(got), setOf(want)) {
		m.t.Fatalf("the holds are\n%+v, want\n%+v\nfor the offsets %v", got, want, m.needed)
	}
}

func TestGroupHoldsTheOldestUnreadMessageOfAllItsQueues(t *testing.T) {
	topics := []string{"T", "U"}
	withManyQueues(t, topics, func(m *manyQueues) {
		m.group("G", "+keep.unread=true")
		m.group("H", "")
		for range 100 {
			var want []Hold
			for _, topic := range topics {
				m.moveAtRandom("G", topic)
				m.moveAtRandom("H", topic)
				want = append(want, m.oldestUnread("G", topic), m.oldestUnread("H", topic))
			}
			m.wantExactly(m.componentHolds(), want...)
			if got := m.Limits().Needed; got != Oldest(want) {
				m.t.Fatalf("the log is needed from %d, want %d", got, Oldest(want))
			}
			for _, topic := range topics {
				if got, want := m.findKeptBySetting().from(topic), m.oldestUnread("G", topic).From; got != want {
					m.t.Fatalf("keep.unread keeps %s from %d, want %d", topic, got, want)
				}
				for id := range int32(queuesOfTopic) {
					if got, want := m.KeptOffset(topic, id), min(m.needed[metadata.GroupQueueOf("G", topic, id)], m.needed[metadata.GroupQueueOf("H", topic, id)]); got != want {
						m.t.Fatalf("%s/%d is kept from offset %d, want %d", topic, id, got, want)
					}
				}
			}
		}
	})
}

func TestTopicWithoutAGroupHoldsTheOldestMessageOfAllItsQueues(t *testing.T) {
	topics := []string{"T", "U", "V", "W", "X", "Y"}
	withManyQueues(t, topics, func(m *manyQueues) {
		var want []Hold
		for _, topic := range topics {
			want = append(want, m.oldestFrom(Unexpired, "", topic, func(int32) message.QueueOffset { return 0 }))
		}
		m.wantExactly(m.componentHolds(), want...)
	})
}

func TestRetryHoldIsTheOldestOfAllRetryQueues(t *testing.T) {
	withManyQueues(t, []string{retriesOfG}, func(m *manyQueues) {
		m.archived = "T"
		m.topic("T", "+reserve.time=100")
		m.env.Offsets.Commit("G", "T", 0, 0)
		var uncopied [queuesOfTopic]message.QueueOffset
		m.env.UncopiedFrom = func(topic string, id int32) message.PhysicalOffset {
			return m.positions[base.Queue{Topic: topic, ID: id}][uncopied[id]]
		}
		for range 100 {
			m.moveAtRandom("G", retriesOfG)
			for id := range int32(queuesOfTopic) {
				uncopied[id] = message.QueueOffset(m.random.IntN(messagesOfQueue))
				if got, want := m.ConsumedRetries(retriesOfG, id), m.needed[metadata.GroupQueueOf("G", retriesOfG, id)]; got != want {
					m.t.Fatalf("the retries of queue %d are consumed up to %d, want %d", id, got, want)
				}
			}
			m.wantExactly(m.RetryHolds(), m.oldestFrom(Archive, "G", retriesOfG, func(id int32) message.QueueOffset {
				return max(m.needed[metadata.GroupQueueOf("G", retriesOfG, id)], uncopied[id])
			}))
		}
	})
}
