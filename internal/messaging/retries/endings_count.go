package retries

import (
	"context"
	"strings"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// EachToEnd visits the retries that some endings would end, each of another group. It leaves out those that have
// ended before, and those that their groups have consumed. No timer is delivered during a visit.
func (e *Endings) EachToEnd(ctx context.Context, offsets *metadata.Offsets, endings []Ending, visit func(group, uniqKey string)) error {
	c := counter{planned: make(map[string][]Ending), earlier: make(map[string][]Ending), visit: visit}
	// All ranges are taken first, so that a retry which comes due during the count is in only one.
	var ranges []queueRange
	levels, _ := e.store.Delays()
	delivered := make(map[int32]message.QueueOffset) // it lacks a level that has only just got its first message
	for _, p := range levels {
		delivered[int32(p.Level-1)] = p.Next
	}
	for _, q := range e.store.TopicQueues(message.ScheduleTopic) {
		ranges = append(ranges, queueRange{message.ScheduleTopic, q.QueueID, delivered[q.QueueID], q.MaxOffset})
	}
	for _, ending := range endings {
		group, topic := ending.Group, metadata.RetryTopic(ending.Group)
		c.planned[group], c.earlier[group] = []Ending{ending}, e.of(group)
		for _, q := range e.store.TopicQueues(topic) {
			committed, _ := offsets.Query(group, topic, q.QueueID)
			ranges = append(ranges, queueRange{topic, q.QueueID, message.QueueOffset(committed), q.MaxOffset})
		}
	}
	for _, ending := range endings {
		err := e.store.PendingTimers(ctx, metadata.RetryTopic(ending.Group), func(m *message.Ext) error {
			c.add(recordOf(m))
			return nil
		})
		if err != nil {
			return err
		}
	}
	return c.read(ctx, e.store, ranges)
}

type queueRange struct {
	topic    string
	id       int32
	from, to message.QueueOffset
}

// A counter is a store.Filter that visits the retries which the planned endings add, and chooses nothing.
type counter struct {
	planned, earlier map[string][]Ending // by group
	reading          queueRange
	visit            func(group, uniqKey string)
}

func (c *counter) read(ctx context.Context, s *store.Store, ranges []queueRange) error {
	for _, c.reading = range ranges {
		for at := c.reading.from; at < c.reading.to && ctx.Err() == nil; {
			got, err := s.Get(c.reading.topic, c.reading.id, at, store.GetOptions{Filter: c})
			if err != nil {
				return err
			}
			if got.NextOffset <= at {
				break
			}
			at = got.NextOffset
		}
	}
	return ctx.Err()
}

func (c *counter) add(r record) {
	if group, ok := r.group(); ok && isEnded(group, c.planned[group], r) && !isEnded(group, c.earlier[group], r) {
		key, _ := r.property(message.PropUniqKey)
		c.visit(group, strings.Clone(key))
	}
}

func (*counter) MatchUnit(message.TagsCode) bool { return true }

func (c *counter) MatchRecord(v *message.View) bool {
	if v.QueueOffset < c.reading.to {
		c.add(recordIn(c.reading.topic, v))
	}
	return false
}
