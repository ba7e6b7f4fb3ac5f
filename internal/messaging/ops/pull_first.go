package ops

// This file has what the first pull of a group in a queue does; see package offsets.

// commitAndBegin stores the offsets of a pull whose group may not have begun the queue, or may be ahead
// after a fork. It reports whether p waits for a first offset to become durable, and is resumed then.
// The error is an ErrCannotBegin.
func (p *pull) commitAndBegin() (waits bool, err error) {
	b, req := p.b, &p.req
	if _, isAhead := p.isAhead(); isAhead {
		return false, nil // it stores nothing, and its read sets it back
	}
	if p.commits() {
		offset := b.offsets.OffsetToCommit(req.Consumer, req.Group, req.Topic, req.QueueID, req.CommitOffset)
		if _, err := b.offsets.Commit(req.Group, req.Topic, req.QueueID, offset); err != nil {
			return false, err
		}
	}
	if !b.offsets.HasOffset(req.Group, req.Topic, req.QueueID) && p.mayBegin() {
		if err := b.offsets.BeginAtPull(p.queue(), p.firstOffset()); err != nil {
			return false, err
		}
	}
	// A tool or a broadcaster does not depend on the group's offset, so it reads even while that is pending.
	if !b.offsets.IsPending(p.queue()) || req.OnlyLook || !b.offsets.PullsBegin(req.Group) {
		return false, nil
	}
	return b.offsets.WhenBegun(req.Group, req.Topic, req.QueueID, func(refusal error) {
		p.queued, p.refusal = true, refusal
		if !b.holds.queue(&b.holds.firstPulls, p) { // the broker is shutting down
			p.resume(nil)
		}
	}), nil
}

// firstOffset returns where the group of a first pull begins. An offset before the first message is
// not raised, because the archive or another member may have those messages.
func (p *pull) firstOffset() int64 {
	_, end := p.b.lookup.QueueRange(p.req.Topic, p.req.QueueID)
	from := min(p.next, end)
	if to, isAhead := p.isAhead(); isAhead {
		from = to
	}
	return int64(max(from, 0))
}

// mayBegin reports whether p tells where its group begins. One that is rejected for now does not. Nor
// does one of a static topic, whose group may have its offset in an earlier segment of the queue; see
// statictopic.Mapping.Begin.
func (p *pull) mayBegin() bool {
	b, req := p.b, &p.req
	if req.OnlyLook || !b.offsets.PullsBegin(req.Group) || b.env.Static.Get(req.Topic) != nil {
		return false
	}
	confirmed, err := b.confirmedEnd(req.Topic, req.QueueID)
	return err == nil && p.next < confirmed
}
