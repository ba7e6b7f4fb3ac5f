package metadata

// Begin gives a group an offset in a queue unless it has one. It reports false if Commit would have
// rejected the offset.
func (o *Offsets) Begin(group, topic string, queueID int32, offset int64) bool {
	if offset < 0 || !validQueueID(queueID) {
		return false
	}
	p := pair{topic, group}
	s := o.shard(p)
	s.Lock()
	defer s.Unlock()
	g := s.pairs[p]
	if g != nil {
		if _, found := g.find(queueID); found {
			return true
		}
	}
	return o.storeLocked(s, p, g, queueID, offset)
}

// Covers reports whether a group has an offset in each of the first n queues of a topic.
func (o *Offsets) Covers(group, topic string, n int32) bool {
	if n <= 0 {
		return true
	}
	p := pair{topic, group}
	s := o.shard(p)
	s.RLock()
	defer s.RUnlock()
	g := s.pairs[p]
	if g == nil {
		return false
	}
	first, hasFirst := g.find(0)
	last, hasLast := g.find(n - 1)
	return hasFirst && hasLast && last-first == int(n-1)
}

// OweFrom lowers what ConsumesSince returns for a group that has offsets in a topic.
func (o *Offsets) OweFrom(group, topic string, at int64) {
	p := pair{topic, group}
	s := o.shard(p)
	s.Lock()
	defer s.Unlock()
	if g := s.pairs[p]; g != nil {
		g.since = min(g.since, at)
	}
}
