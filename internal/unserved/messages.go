package unserved

import (
	"context"
	"fmt"
	"path"
	"slices"

	"github.com/gantrymq/gantry"
	"github.com/gantrymq/gantry/internal/checkpoint"
	"github.com/gantrymq/gantry/internal/javajson"
	"github.com/gantrymq/gantry/internal/pop"
	"github.com/gantrymq/gantry/internal/timer"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/message"
)

const queueDir = "consumequeue"

// needsStore reports whether there may be messages to count.
func (f *finder) needsStore() bool {
	if len(f.static) > 0 || len(f.list(timer.LogDir)) > 0 || len(f.orders().Table) > 0 {
		return true
	}
	topics, _ := f.fs.List(f.path(queueDir)) // opening the store reports the error
	if slices.ContainsFunc(topics, func(e vfs.Entry) bool { return e.Name == message.TimerTopic || pop.IsReviveTopic(e.Name) }) {
		return true
	}
	// The first timers of a Java broker may have reached the commit log only.
	return f.exists(timer.CheckpointFile) && (len(topics) == 0 || f.exists("abort")) && !f.gantryWroteLast()
}

func (f *finder) gantryWroteLast() bool {
	c, err := checkpoint.Open(f.fs, f.path("checkpoint"), nil)
	if err != nil {
		return false
	}
	defer c.Close()
	_, ext := c.Load()
	return ext != nil
}

// orders reads the pops of ordered groups. A damaged file hides no message: the
// consumer offset of such a group stays at its first unacknowledged one.
func (f *finder) orders() (orders pop.Orders) {
	_, _, _ = javajson.Load(f.fs, f.path(pop.OrderFile), func(o pop.Orders) { orders = o })
	return orders
}

// offsets reads the consumer offsets. A damaged file hides no message: without
// offsets everything counts as unread.
func (f *finder) offsets() (table map[string]map[int32]int64) {
	type file struct {
		Table map[string]map[int32]int64 `json:"offsetTable"`
	}
	_, _, _ = javajson.Load(f.fs, f.path("config/consumerOffset.json"), func(c file) { table = c.Table })
	return table
}

// readStore counts timers, popped messages and those of static topics.
func (f *finder) readStore(ctx context.Context, s *gantry.Store) error {
	var queues []timer.Queue
	for _, q := range s.Queues() {
		queues = append(queues, timer.Queue{Topic: q.Topic, ID: q.QueueID})
		if it, ok := f.static[q.Topic]; ok {
			f.add(it, int64(q.MaxOffset-q.MinOffset))
		}
	}
	records := &timer.Records{Store: s}
	timers, err := timer.Pending(ctx, f.fs, f.dir, records)
	if err != nil {
		return fmt.Errorf("look for pending timers in %s: %w", f.dir, err)
	}
	for _, t := range timers {
		if !pop.IsReviveTopic(t.To.Topic) {
			f.add(Item{Kind: Timers, Topic: t.To.Topic, File: timer.LogDir, What: "pending timers"}, 1)
			f.keepFrom = min(f.keepFrom, t.Physical)
		}
	}
	runs, err := pop.Unacked(ctx, pop.Sources{Records: records, Queues: queues, Timers: timers, Offsets: f.offsets(), Orders: f.orders()})
	if err != nil {
		return fmt.Errorf("look for popped messages in %s: %w", f.dir, err)
	}
	for _, r := range runs {
		f.add(Item{Kind: Popped, Topic: r.Topic, Group: r.Group, File: path.Join(queueDir, r.Topic), What: "popped and not acknowledged"}, int64(r.End-r.First))
		// The notes about a message follow it in the log.
		if at, ok := records.Position(r.Queue, r.First); ok {
			f.keepFrom = min(f.keepFrom, at)
		}
	}
	if records.Damaged > 0 {
		f.add(Item{Kind: Unreadable, File: "commitlog", What: "damaged records of timers or pops"}, records.Damaged)
	}
	return records.Err()
}
