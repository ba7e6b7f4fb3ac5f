// Package statictopic keeps the queues of a topic fixed while they move between
// brokers (RocketMQ: static topics, TopicQueueMappingManager).
//
// Clients see logical queues. Each is a list of segments, and a segment is a physical
// queue on some broker. The broker with the last segment leads the logical queue: it
// takes its messages and answers for the earlier segments, which are sealed.
package statictopic

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/gantrymq/gantry/internal/vfs/javajson"
)

const (
	// MaxQueues bounds the logical queues of a topic.
	MaxQueues = 1 << 16
	// maxOffset keeps sums of offsets from overflowing.
	maxOffset   = 1 << 60
	globalScope = "__global__"
)

// ErrNotLeader says that a queue is served by another broker, or by none.
var ErrNotLeader = errors.New("this broker does not lead the queue")

// Segment is a physical queue as a part of a logical one (RocketMQ:
// LogicQueueMappingItem). No tool sets its end or its times.
type Segment struct {
	Broker string `json:"bname"`
	End    int64  `json:"endOffset"`
	Gen    int32  `json:"gen"` // counts the moves
	// Base is the logical offset of the physical offset Start. It is -1 until the
	// segment before has been sealed and measured.
	Base        int64 `json:"logicOffset"`
	QueueID     int32 `json:"queueId"`
	Start       int64 `json:"startOffset"`
	TimeOfEnd   int64 `json:"timeOfEnd"`
	TimeOfStart int64 `json:"timeOfStart"`
}

// Logical translates a physical offset; -1 while the segment has no Base.
func (s Segment) Logical(physical int64) int64 {
	if s.Base < 0 {
		return -1
	}
	return s.Base + max(physical-s.Start, 0)
}

func (s Segment) physical(logical int64) int64 {
	return s.Start + min(max(logical, s.Base), maxOffset) - s.Base
}

// Queue is a logical queue: at least one segment, oldest first.
type Queue []Segment

// Leader returns the segment that takes messages.
func (q Queue) Leader() Segment { return q[len(q)-1] }

// readable returns the segments that have a Base.
func (q Queue) readable() Queue {
	if q.Leader().Base < 0 {
		return q[:len(q)-1]
	}
	return q
}

// find returns the index of the segment with a logical offset, or 0.
func (q Queue) find(offset int64) int {
	i := len(q.readable()) - 1
	for i > 0 && offset < q[i].Base {
		i--
	}
	return i
}

func (q Queue) check() error {
	if len(q) == 0 || q[0].Base < 0 {
		return errors.New("has no first item with a logicOffset")
	}
	for i, s := range q {
		switch {
		case s.Broker == "" || s.Gen < 0 || s.QueueID < 0 || s.Start < 0 || max(s.Start, s.Base) > maxOffset:
			return fmt.Errorf("item %d is missing bname, or has a number out of range", i)
		case s.End > s.Start:
			return fmt.Errorf("item %d has an endOffset; a physical queue cannot be shared", i)
		case i > 0 && (s.Gen <= q[i-1].Gen || i < len(q.readable()) && s.Base <= q[i-1].Base):
			return fmt.Errorf("gen and logicOffset do not rise at item %d", i)
		}
	}
	return nil
}

// checkFollows rejects a queue that gives the offsets of old another meaning.
func (q Queue) checkFollows(old Queue, sameEpoch bool) error {
	if now, was := q.Leader().Gen, old.Leader().Gen; now < was || sameEpoch && now != was {
		return errors.New("another leader needs a higher gen and a higher epoch")
	}
	for _, was := range old {
		i := slices.IndexFunc(q, func(s Segment) bool { return s.Gen == was.Gen })
		if i >= 0 && (q[i].Broker != was.Broker || q[i].QueueID != was.QueueID || q[i].Start != was.Start || was.Base >= 0 && q[i].Base != was.Base) {
			return fmt.Errorf("the item of gen %d cannot change", was.Gen)
		}
	}
	return nil
}

// Info is what routes say about a static topic on one broker (RocketMQ:
// TopicQueueMappingInfo).
type Info struct {
	Broker string          `json:"bname"`
	Leads  map[int32]int32 `json:"currIdMap"` // physical by logical queue id
	Dirty  bool            `json:"dirty"`
	Epoch  int64           `json:"epoch"`
	Scope  string          `json:"scope"`
	Topic  string          `json:"topic"`
	Total  int32           `json:"totalQueues"`
}

// Mapping is what one broker knows of a static topic (RocketMQ:
// TopicQueueMappingDetail). One that a Table holds must not be changed.
type Mapping struct {
	Info
	Queues map[int32]Queue `json:"hostedQueues"` // at least those that it leads
}

// ParseMapping reads and checks a mapping.
func ParseMapping(data []byte) (*Mapping, error) {
	m := &Mapping{Info: Info{Scope: globalScope}}
	if err := javajson.Unmarshal(data, m); err != nil {
		return nil, err
	}
	return m, m.complete()
}

// complete checks m and derives Leads.
func (m *Mapping) complete() error {
	if m == nil || m.Total < 0 || m.Total > MaxQueues {
		return fmt.Errorf("totalQueues is not from 0 to %d", MaxQueues)
	}
	if m.Queues == nil {
		m.Queues = make(map[int32]Queue)
	}
	m.Leads = make(map[int32]int32)
	used := make(map[int32]bool)
	for id, q := range m.Queues {
		if id < 0 || id >= m.Total {
			return fmt.Errorf("queue %d is not below totalQueues %d", id, m.Total)
		}
		if err := q.check(); err != nil {
			return fmt.Errorf("queue %d: %w", id, err)
		}
		for _, s := range q {
			if s.Broker == m.Broker && used[s.QueueID] {
				return fmt.Errorf("physical queue %d is used twice", s.QueueID)
			}
			used[s.QueueID] = used[s.QueueID] || s.Broker == m.Broker
		}
		if s := q.Leader(); s.Broker == m.Broker {
			m.Leads[id] = s.QueueID
		}
	}
	return nil
}

// Succeed makes m the successor of old, which may be nil: it takes over the queues
// that it leaves out. Without force, m must not contradict old.
func (m *Mapping) Succeed(old *Mapping, force bool) error {
	switch {
	case old == nil:
		return nil
	case force:
	case m.Epoch < old.Epoch:
		return fmt.Errorf("epoch %d is older than the broker's, %d", m.Epoch, old.Epoch)
	case m.Scope != old.Scope:
		return fmt.Errorf("scope %q is not the broker's, %q", m.Scope, old.Scope)
	}
	for id, was := range old.Queues {
		if q, ok := m.Queues[id]; !ok {
			m.Queues[id] = was
		} else if err := q.checkFollows(was, m.Epoch == old.Epoch); err != nil && !force {
			return fmt.Errorf("queue %d: %w", id, err)
		}
	}
	return m.complete()
}

// PhysicalQueues returns the number of queues that the topic needs on the broker.
func (m *Mapping) PhysicalQueues() (n int64) {
	for _, q := range m.Queues {
		for _, s := range q {
			if s.Broker == m.Broker {
				n = max(n, int64(s.QueueID)+1)
			}
		}
	}
	return n
}

// HasMoved reports whether a queue has several segments.
func (m *Mapping) HasMoved() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(m.Queues)), func(q Queue) bool { return len(q) > 1 })
}

// Led returns a logical queue that the broker leads.
func (m *Mapping) Led(id int32) (Queue, error) {
	if _, ok := m.Leads[id]; !ok {
		return nil, m.notLeader(id)
	}
	return m.Queues[id], nil
}

func (m *Mapping) notLeader(id int32) error {
	return fmt.Errorf("static topic %s, queue %d, %s: %w", m.Topic, id, m.Broker, ErrNotLeader)
}

// ForSend returns the logical queue that takes a message for a queue id, which is
// logical or physical. A negative one chooses any.
func (m *Mapping) ForSend(id int32, isLogical bool) (logical int32, err error) {
	if isLogical && id >= 0 {
		_, err := m.Led(id)
		return id, err
	}
	for logical, physical := range m.Leads {
		if id < 0 || physical == id {
			return logical, nil
		}
	}
	return 0, m.notLeader(id)
}
