package sim

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/remoting"
)

// inspector is the group that reads for the checks.
const inspector = "TOOLS_CONSUMER"

// readQueue returns all that a broker serves of a queue.
func (c *client) readQueue(addr, topic string, queue int) (all []model.Found, err error) {
	r := reader{Topic: topic, Group: inspector, Queue: queue}
	for offset := int64(0); ; {
		found, next, err := c.pull(addr, r, offset)
		all = append(all, foundOf(found)...)
		if err == nil && len(found) == 0 && next <= offset { // a slave does not send a consumer on to the first message
			var first remoting.OffsetResponse
			err = c.askDirectly(addr, remoting.ReqGetMinOffset, &remoting.QueueRequest{Topic: topic, QueueID: int32(queue)}, &first)
			next = first.Offset
		}
		if err != nil || next <= offset {
			return all, err
		}
		offset = next
	}
}

// auditedTopics returns how many queues to read of the workloads' topics, and of the known subjects
// that a broker has. After a deletion that has failed, a topic may be rebuilt with fewer queues.
func (g *group) auditedTopics(b *host) (map[string]int, error) {
	var table remoting.TopicConfigTable
	if err := g.operator.ask(b.Addr, remoting.ReqGetAllTopicConfig, nil, "", &table); err != nil {
		return nil, err
	}
	audited := map[string]int{}
	for _, t := range g.topics() {
		audited[t.name] = queues
	}
	delete(audited, ballast)
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, s := range g.subjects {
		if s.kind == topicKind && !s.isUnknown && len(s.changes) > 1 {
			audited[s.name] = min(int(table.Topics[s.name].ReadQueueNums), queues)
		}
	}
	return audited, nil
}

// checkQueues reads every queue at every member. Each must serve the acknowledged messages that have
// not ended, and none that must have. A slave may take some seconds to learn of a purge or a copy.
func (g *group) checkQueues() {
	for _, b := range g.brokers {
		var topics map[string]int
		g.eventually(reading, func() (err error) {
			topics, err = g.auditedTopics(b)
			return err
		})
		for _, topic := range slices.Sorted(maps.Keys(topics)) {
			for q := range topics[topic] {
				g.eventually(reading, func() error { return g.checkQueue(b, topic, q) })
			}
		}
	}
}

func (g *group) checkQueue(b *host, topic string, queue int) error {
	began := time.Now()
	found, err := g.operator.readQueue(b.Addr, topic, queue)
	if err == nil {
		err = cmp.Or(g.ledger.CheckQueue(topic, queue, found, began), g.checkNotReported(topic, queue, found))
	}
	if err != nil {
		return fmt.Errorf("%s, %s/%d: %w", b.name, topic, queue, err)
	}
	return nil
}

// checkCompacted waits until the master has only the newest value of each key. An old generation
// of the archive is never compacted.
func (g *group) checkCompacted() {
	if !g.works("compaction") || g.hasLost {
		return
	}
	for _, b := range g.brokers {
		for q := range queues {
			g.eventually(reading, func() error {
				found, err := g.operator.readQueue(b.Addr, keyedTopic.name, q)
				return cmp.Or(err, g.ledger.CheckCompacted(found))
			})
		}
	}
}
