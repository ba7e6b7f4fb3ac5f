package ops

import (
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/message"
)

// recordCopies is how often a record is in memory while it is stored again: as it was read,
// decoded, and encoded.
const recordCopies = 3

// BorrowRecord waits for the memory to read the record at a position and store it again. It
// is never refused, because a commit or a send-back is not repeated. The caller must hold
// no lock.
func (b *Broker) BorrowRecord(at message.PhysicalOffset) *base.Loan {
	size := b.env.Store.SizeAt(at)
	if size <= base.LargeRequest {
		return nil
	}
	loan, _ := b.env.Memory.BorrowMore(nil, recordCopies*int64(size)) // it waits until it succeeds
	return loan
}

// MessageAt is store.Store.MessageAt within the budget, for a caller that keeps no body.
func (b *Broker) MessageAt(at message.PhysicalOffset) (message.Ext, error) {
	defer b.BorrowRecord(at).Return()
	m, err := b.orArchived(at, "", b.env.Store.MessageAt)
	m.Body = nil
	return m, err
}

// borrowPopped is BorrowRecord for the message of a handle.
func (b *Broker) borrowPopped(group, topic string, h popwire.Handle) *base.Loan {
	at, err := b.env.Store.PhysicalOffsetOf(h.StoredIn(group, topic), h.QueueID, h.Offset)
	if err != nil {
		return nil
	}
	return b.BorrowRecord(at)
}

// shortPatience is how long a pop or peek that does not poll waits for memory.
const shortPatience = 500 * time.Millisecond

// readWithin calls read, and again with a loan if the first message had no room in memory. If
// there is no loan by the uptime end, the result is empty and the error is base.ErrNoMemory.
func (b *Broker) readWithin(done <-chan struct{}, memory *base.Allowance, end time.Duration, read func() (popwire.Result, error)) (popwire.Result, error) {
	for {
		res, err := read()
		if len(res.Messages) > 0 {
			res.Loan = memory.Take()
			return res, err
		}
		if err != nil || !memory.Denied() {
			memory.Take().Return()
			return res, err
		}
		if err := memory.Await(done, max(end-b.uptime(), 0)); err != nil {
			return res, err
		}
	}
}

// awaitMemory continues a pull whose first message had no room in memory. The pull waits on a
// goroutine of its own, so that it holds up none that has small messages to read.
func (p *pull) awaitMemory(empty PullResult) (PullResult, error) {
	h := p.b.holds
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.closed {
		p.memory.Take().Return()
		return PullResult{}, base.ErrNoMemory
	}
	h.wg.Go(func() {
		switch err := p.memory.Await(p.done, base.Patience); {
		case err == nil:
			p.resume()
		case p.cancelled():
		case p.req.Wait > 0: // a consumer pulls again at once, and after an error only seconds later
			p.later(empty, nil)
		default: // a tool might take an empty result for the end of the queue
			p.later(PullResult{}, err)
		}
	})
	return PullResult{Status: PullHeld}, nil
}
