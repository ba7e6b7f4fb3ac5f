package metadata

import (
	"slices"

	"github.com/gantrymq/gantry/remoting"
)

// largeOffsetsSize is the size of a table, as maxOffsetsSize counts, from which copying only its
// changes is worthwhile: some 1500 offsets of LMQs.
const largeOffsetsSize = 256 << 10

// IsLarge reports whether a replica should ask for ChangedSince instead of the whole table.
func (o *Offsets) IsLarge() bool { return o.size.Load() >= largeOffsetsSize }

// ChangedSince returns the offsets of the topics and groups that have changed after an earlier
// result of Changes. A deleted pair has an entry without queues. ok is false if too many were
// deleted since, or if the changes would not fit into a response.
func (o *Offsets) ChangedSince(changes uint64) (table OffsetTable, ok bool) {
	table = make(OffsetTable)
	var size int64
	for i := range o.shards {
		s := &o.shards[i]
		s.RLock()
		forgotten := s.forgottenAt > changes
		if s.changedAt > changes {
			for _, d := range s.deleted {
				if d.at > changes && s.pairs[d.pair] == nil {
					table[d.String()] = map[int32]int64{}
					size += d.cost()
				}
			}
			for p, g := range s.pairs {
				if g.changedAt > changes {
					table[p.String()] = g.byID()
					size += p.cost() + g.cost()
				}
			}
		}
		s.RUnlock()
		if forgotten || size > remoting.MaxFrameSize/2 {
			return nil, false
		}
	}
	return table, true
}

// changedLocked counts a change of g, which is in s.
func (o *Offsets) changedLocked(s *offsetShard, g *groupOffsets) {
	g.changedAt = o.file.changes.Add(1)
	s.changedAt = g.changedAt
}

// maxDeletions bounds the deletions that a shard remembers. Lite topics expire all the time, and
// without them each expiry would make the replicas copy the whole table.
const maxDeletions = 512

// A deletion says that a pair was deleted when Offsets.Changes became at.
type deletion struct {
	pair
	at uint64
}

// deletedLocked counts the deletion of p, which was in s.
func (o *Offsets) deletedLocked(s *offsetShard, p pair) {
	if len(s.deleted) == maxDeletions {
		s.forgottenAt = s.deleted[maxDeletions/2-1].at
		s.deleted = slices.Delete(s.deleted, 0, maxDeletions/2)
	}
	s.changedAt = o.file.changes.Add(1)
	s.deleted = append(s.deleted, deletion{p, s.changedAt})
}
