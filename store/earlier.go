package store

import (
	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/message"
)

// emptyMixedQueues empties the queues that have units of a topic which differs from theirs
// only in case; replay fills them again. Earlier releases let such topics share a folder
// where names ignore case. Queues that fit the checkpoint's fingerprint are not mixed.
func (s *Store) emptyMixedQueues(plan *recoveryPlan) error {
	if !s.queues.Folders.IgnoresCase() || plan.ext != nil && !plan.queuesDiffer {
		return nil
	}
	for q := range s.queues.All() {
		if !s.isOfRival(q, q.Min()) && !s.isOfRival(q, q.Max()-1) {
			continue
		}
		s.repaired("consume queue %s had messages of a topic that differs only in case, and was rebuilt", q)
		if err := q.TruncateTo(0); err != nil {
			return err
		}
		plan.replayFrom = s.log.Min()
	}
	return nil
}

// isOfRival reports whether the message at an offset of q belongs to a topic that differs
// from that of q only in case.
func (s *Store) isOfRival(q *consumequeue.Queue, off message.QueueOffset) bool {
	p, err := q.PlaceAt(off)
	if err != nil || !p.Valid() {
		return false
	}
	v, _, err := s.log.ReadRecord(p.Physical, nil, message.CheckOptions{BodyCRC: true})
	return err == nil && v.Topic() != q.Topic() && consumequeue.FoldCase(v.Topic()) == consumequeue.FoldCase(q.Topic())
}
