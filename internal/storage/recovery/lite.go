package recovery

import (
	"fmt"
	"maps"
	"strings"
	"sync"

	"github.com/gantrymq/gantry/internal/storage/checkpoint"
	"github.com/gantrymq/gantry/internal/storage/commitlog"
	"github.com/gantrymq/gantry/internal/storage/derive"
	"github.com/gantrymq/gantry/internal/storage/removals"
	"github.com/gantrymq/gantry/message"
)

// When a lite topic expires, a Java broker deletes its queue and notes that nowhere. Its records
// stay in the log, so replay would bring it back, and its groups would get all of them again.
//
// A Java broker writes the units of a record into the parent's queue and into the lite topic in one
// step. So a lite topic has expired if it has no queue although the parent's has its last record.

// lastLiteRecords has the last record of each lite topic in the log.
type lastLiteRecords struct {
	mu      sync.Mutex
	byQueue map[string]liteRecord
}

type liteRecord struct {
	end       message.PhysicalOffset
	storeTime int64
	parentID  int32 // of the queue
}

// newLastLiteRecords returns a table that FindTail fills when it is called with opts.
func newLastLiteRecords(opts *commitlog.ScanOptions) *lastLiteRecords {
	l := &lastLiteRecords{byQueue: make(map[string]liteRecord)}
	opts.Hash = func(v *message.View) uint64 {
		l.note(v)
		return 0
	}
	return l
}

func (l *lastLiteRecords) note(v *message.View) {
	for _, u := range derive.LightUnitsOf(v) {
		if _, _, ok := message.ParseLiteQueue(u.Name); !ok {
			continue
		}
		l.mu.Lock()
		if u.End() > l.byQueue[u.Name].end {
			l.byQueue[strings.Clone(u.Name)] = liteRecord{u.End(), v.StoreTimestamp, v.QueueID}
		}
		l.mu.Unlock()
	}
}

// javaCheckpoint returns the times of the checkpoint, and whether a Java broker has written them last.
func (p *Plan) javaCheckpoint() (times checkpoint.Values, javaWroteLast bool) {
	times, _ = p.env.Checkpoint.Load()
	return times, p.checkpoint == checkpointAbsent && times.LogicsTime != 0
}

// keepLiteTopicsExpired records a removal for each lite topic that a Java broker has let expire.
func (p *Plan) keepLiteTopicsExpired() error {
	records := p.lite
	v, javaWroteLast := p.javaCheckpoint()
	if records == nil || !javaWroteLast {
		return nil
	}
	maps.DeleteFunc(records.byQueue, func(queue string, last liteRecord) bool {
		return p.Queues.Get(queue, 0) != nil || last.end <= p.Topics.Removals.Table()[queue]
	})
	expired := make(removals.Table)
	for queue, last := range records.byQueue {
		topic, _, _ := message.ParseLiteQueue(queue)
		parent := p.Queues.Get(topic, last.parentID)
		dispatched := parent != nil && last.end <= min(parent.MaxPhysical(), p.tail.End)
		parentWasDeleted := last.end <= p.Topics.Removals.Table()[topic]
		// A queue that a power loss may have taken has not expired, and removing it would lose its messages.
		wasOnDisk := !p.powerLossMayHaveTakenQueue(last.storeTime, v)
		if parentWasDeleted || (dispatched && wasOnDisk) {
			expired[queue] = last.end
		}
	}
	if len(expired) > 0 {
		p.Topics.Removals.Move(expired)
		if err := p.Topics.Removals.Save(); err != nil {
			return fmt.Errorf("note the expired lite topics: %w", err)
		}
		p.env.Logger.Info("lite topics that the previous broker has removed stay removed", "count", len(expired))
	}
	if len(expired) == len(records.byQueue) {
		return nil
	}
	// Replay rebuilds the others. A crash may leave their parents' units without theirs, and the
	// next opening must not take that for an expiry.
	v.LogicsTime = 0
	if err := p.env.Checkpoint.Save(v, nil); err != nil {
		return fmt.Errorf("write the checkpoint: %w", err)
	}
	return nil
}
