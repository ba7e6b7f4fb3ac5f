package metadata

import "github.com/gantrymq/gantry/remoting"

// largeOffsetsSize is the size of a table, as maxOffsetsSize counts, from which copying only its
// changes is worthwhile: some 1500 offsets of LMQs.
const largeOffsetsSize = 256 << 10

// IsLarge reports whether a replica should ask for ChangedSince instead of the whole table.
func (o *Offsets) IsLarge() bool { return o.size.Load() >= largeOffsetsSize }

// ChangedSince returns the offsets of the topics and groups that have changed after an earlier
// result of Changes. ok is false if an entry was deleted since, or if the changes would not fit
// into a response.
func (o *Offsets) ChangedSince(changes uint64) (table OffsetTable, ok bool) {
	table = make(OffsetTable)
	var size int64
	for i := range o.shards {
		s := &o.shards[i]
		s.RLock()
		deleted := s.deletedAt > changes
		if s.changedAt > changes {
			for p, g := range s.pairs {
				if g.changedAt > changes {
					table[p.String()] = g.byID()
					size += p.cost() + g.cost()
				}
			}
		}
		s.RUnlock()
		if deleted || size > remoting.MaxFrameSize/2 {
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
