package unserved

import (
	"context"
	"fmt"
	"slices"

	"github.com/gantrymq/gantry"
	"github.com/gantrymq/gantry/internal/checkpoint"
	"github.com/gantrymq/gantry/internal/metadata"
	"github.com/gantrymq/gantry/internal/timer"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/message"
)

const queueDir = "consumequeue"

// needsStore reports whether there may be messages to count.
func (f *finder) needsStore() bool {
	if len(f.static) > 0 || len(f.list(timer.LogDir)) > 0 {
		return true
	}
	topics, _ := f.fs.List(f.path(queueDir)) // opening the store reports the error
	if slices.ContainsFunc(topics, func(e vfs.Entry) bool { return e.Name == message.TimerTopic }) {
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

// readStore counts timers and those of static topics.
func (f *finder) readStore(ctx context.Context, s *gantry.Store) error {
	for _, q := range s.Queues() {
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
		if !metadata.IsReviveTopic(t.To.Topic) {
			f.add(Item{Kind: Timers, Topic: t.To.Topic, File: timer.LogDir, What: "pending timers"}, 1)
			f.keepFrom = min(f.keepFrom, t.Physical)
		}
	}
	if records.Damaged > 0 {
		f.add(Item{Kind: Unreadable, File: "commitlog", What: "damaged records of timers or pops"}, records.Damaged)
	}
	return records.Err()
}
