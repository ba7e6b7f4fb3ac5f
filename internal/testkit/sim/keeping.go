package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// These topics keep their messages for another time than the log does.
var (
	keyedTopic = topic{name: "Keyed", attributes: "+cleanup.policy=COMPACTION", rules: model.Rules{Archived: true, Compacted: true}}
	longTopic  = topic{name: "Long", attributes: "+reserve.time=4", rules: model.Rules{Archived: true, Hours: 4}}
	shortTopic = topic{name: "Short", attributes: "+reserve.time=1", rules: model.Rules{Hours: 1}}
	keptTopics = []topic{{name: keeper.Topic}, {name: shortKeeper.Topic, attributes: shortTopic.attributes, rules: shortTopic.rules, onlyByAge: true}}

	keyedInOrder = reader{Topic: keyedTopic.name, Group: "followingKeys"}
	purgedPulls  = reader{Topic: "Purged", Group: "pullingPurged"}
	purgedPops   = reader{Topic: "Purged", Group: "poppingPurged"}

	// Two groups with keep.unread share a topic, and one of them has a second.
	keeper      = reader{Topic: "Kept", Group: "keeping"}
	otherKeeper = reader{Topic: keeper.Topic, Group: "keepingToo"}
	shortKeeper = reader{Topic: "KeptShort", Group: keeper.Group}
)

// startCompaction writes two queues. The first has many keys and leaves each alone for long, so
// that newest values leave the log. The second has few, so that messages in flight are replaced.
func startCompaction(g *group, c *crews) {
	write := func(queue, keys int) work {
		return g.sendEvery(4, func() (*model.Message, string) {
			m := &model.Message{ID: g.newID(keyedTopic.name), Topic: keyedTopic.name, Queue: queue, Producer: fmt.Sprint(queue)}
			m.Key = fmt.Sprint("key", rand.IntN(1+rand.IntN(keys)))
			return m, property(message.PropKeys, m.Key)
		})
	}
	c.producers.start(worker, write(0, 40), write(1, 2))
	c.consumers.start(worker, g.followKeys)
}

// followKeys is an ordered consumer that now and then takes long over its messages.
func (g *group) followKeys(ctx context.Context, c *client) {
	for g.rest(ctx, 10) {
		addr := c.master()
		flights := g.popOnce(c, addr, keyedInOrder, 20*time.Second)
		if len(flights) > 0 && rand.IntN(3) == 0 {
			g.rest(ctx, 100)
		}
		for _, f := range flights {
			if g.acknowledge(c, addr, keyedInOrder, f) != nil {
				break
			}
		}
	}
}

// startBrowsed writes a topic that has no consumer, but a reader of its history.
func startBrowsed(t topic) func(*group, *crews) {
	return func(g *group, c *crews) {
		c.producers.start(worker, g.sendEvery(4, func() (*model.Message, string) {
			return g.newUnread(t.name), ""
		}))
		c.consumers.start(worker, g.browse(t.name))
	}
}

// browse reads one queue after the other from its beginning, again and again. It may get errors, but must not be
// sent past a message that has not ended.
func (g *group) browse(topic string) work {
	return func(ctx context.Context, c *client) {
		for r, offset := (reader{Topic: topic, Group: inspector}), int64(0); g.rest(ctx, 10); {
			_, next, err := g.pullChecked(c, c.master(), r, offset)
			if err != nil || next <= offset {
				r.Queue, next = (r.Queue+1)%queues, 0
			}
			offset = next
		}
	}
}

func prepareKeepers(g *group, addr string) error {
	keep := func(group, topics string) error {
		return g.operator.updateGroup(addr, remoting.GroupConfig{GroupName: group, Attributes: map[string]string{"+keep.unread.topics": topics}})
	}
	return errors.Join(keep(keeper.Group, keeper.Topic+":"+shortKeeper.Topic), keep(otherKeeper.Group, otherKeeper.Topic))
}

// startKeepers has consumers that are away for long. Only the brokers keep their messages meanwhile.
// Each queue is left alone for another time, and the log grows quickly at first. So the first unread
// messages of the queues, the topics and the groups lie in different files, and expiry reaches them.
func startKeepers(g *group, c *crews) {
	c.producers.start(worker, g.sendTo(keeper, otherKeeper), g.sendEvery(8, func() (*model.Message, string) { return g.newMessage(shortKeeper), "" }), g.growLog)
	producing := c.producers.ctx
	for _, r := range []reader{keeper, otherKeeper, shortKeeper} {
		absences := []int{20, 120, 400}
		turn := rand.IntN(len(absences))
		c.consumers.start(worker, onAllQueues(r, func(r reader) work {
			return func(ctx context.Context, c *client) {
				for ctx.Err() == nil {
					g.stayAway(producing, absences[(turn+r.Queue)%len(absences)])
					awake, sleep := context.WithTimeout(ctx, 30*g.Pace)
					g.consume(r, g.accept)(awake, c)
					sleep()
				}
			}
		}))
	}
}

// stayAway is rest for a consumer that returns early when a check waits for it. Waiting costs CPU.
func (g *group) stayAway(ctx context.Context, paces int) {
	const step = 10
	for left := paces/2 + rand.IntN(paces); left > 0 && g.rest(ctx, step) && !g.isAwaitingDelivery.Load(); {
		left -= step
	}
}

// growLog fills a log file each second, and after the first 30 only now and then.
func (g *group) growLog(ctx context.Context, c *client) {
	for paces := 7; g.rest(ctx, paces); {
		g.delivering.RLock()
		m, err := g.sendThirdOfFile(c)
		g.delivering.RUnlock()
		if err == nil && m.At > 30*LogFileSize {
			paces = 40
		}
	}
}

// startPurges purges a topic while it is pulled and popped.
func startPurges(g *group, c *crews) {
	c.producers.start(worker, g.sendTo(purgedPulls, purgedPops))
	c.producers.start(root, func(ctx context.Context, c *client) {
		for g.rest(ctx, 60) {
			before := time.Now().Add(-rand.N(40 * g.Pace)).UnixMilli()
			_ = c.purgeTopic(c.master(), purgedPulls.Topic, before) // the ledger knows that it may have happened
		}
	})
	c.consumers.start(worker, g.consumeAll(purgedPulls, g.accept), g.pop(purgedPops, 8))
}
