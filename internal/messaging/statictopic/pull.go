package statictopic

import (
	"strconv"

	"github.com/gantrymq/gantry/remoting"
)

// Pull is a pull of a logical queue on its way to one segment.
type Pull struct {
	Segment
	queue  Queue
	index  int   // of the segment
	offset int64 // physical
}

// Pull rewrites h for the segment that has its offset.
func (m *Mapping) Pull(h *remoting.PullMessageRequest) (*Pull, error) {
	q, err := m.Led(h.QueueID)
	if err != nil {
		return nil, err
	}
	i := q.find(h.QueueOffset)
	s := q[i]
	if i < len(q)-1 { // nothing more comes into a sealed segment
		h.SysFlag &^= remoting.PullSuspend
	}
	if h.CommitOffset < s.Base || q.find(h.CommitOffset) != i { // the client commits it separately too
		h.SysFlag &^= remoting.PullCommitOffset
	}
	h.QueueID, h.QueueOffset, h.CommitOffset = s.QueueID, s.physical(h.QueueOffset), s.physical(h.CommitOffset)
	return &Pull{s, q, i, h.QueueOffset}, nil
}

// Answer rewrites the answer of the segment for the logical queue. A nil Pull leaves
// it as it is.
func (p *Pull) Answer(resp *remoting.Command) *remoting.Command {
	if p == nil {
		return resp
	}
	var h remoting.PullMessageResponse
	if remoting.DecodeHeader(resp.Ext, &h) != nil { // a rejection
		return resp
	}
	readable, next := p.queue.readable(), p.Logical(h.NextBeginOffset)
	switch ended := resp.Code == remoting.CodePullNotFound || resp.Code == remoting.CodePullOffsetMoved; {
	case !ended || p.offset < h.MaxOffset:
	case p.index < len(readable)-1:
		resp.Code, next = remoting.CodePullRetryImmediately, readable[p.index+1].Base
	case p.index < len(p.queue)-1: // the move is under way
		resp.Code, next = remoting.CodePullNotFound, p.Logical(h.MaxOffset)
	}
	set := func(name string, n int64) { resp.Ext.Set(name, strconv.FormatInt(n, 10)) }
	set("nextBeginOffset", next)
	set("minOffset", p.Logical(h.MinOffset))
	set("maxOffset", max(p.Logical(h.MaxOffset), readable.Leader().Base))
	set("offsetDelta", p.Base-p.Start) // clients add it to the offsets in the records
	set("suggestWhichBrokerId", 0)     // a slave may lack the end of a sealed segment
	return resp
}
