package remoting

import (
	"context"

	"github.com/gantrymq/gantry/internal/base"
)

// This file has the dealings of a connection with Options.Memory. A large body is read only
// with a loan, and has one while it waits to be written.

// SetLoan hands the connection the loan for the body of a response. It is returned when the
// response is written or dropped. Only this module can call it.
func (c *Command) SetLoan(l *base.Loan) { c.loan = l }

// Borrower is the connection as a borrower of Options.Memory.
func (c *Conn) Borrower() *base.Borrower { return &c.borrower }

// needsLoan reports whether a body of n bytes counts against Options.Memory.
func (e *endpoint) needsLoan(n int) bool { return n > base.LargeRequest && e.opts.Memory != nil }

// readLargeRequest reads a body of n bytes once it has a loan for it. Until then the peer is
// slowed. If the wait is in vain, the body is skipped and the error is base.ErrNoMemory.
func (c *Conn) readLargeRequest(n int, in *inbound) (err error) {
	if err := c.in.fill(minReadBuffer); err != nil { // an announcement alone gets no loan
		return err
	}
	patience := base.Patience
	if in.cmd.IsOneway() { // its sender would not learn of a rejection
		patience = -1
	}
	if in.loan, err = c.ep.opts.Memory.Borrow(c.ctx.Done(), nil, base.Copies*int64(n), patience); err != nil {
		if err := c.in.discard(n); err != nil {
			return err
		}
		return base.ErrNoMemory
	}
	charged := in
	if c.ep.opts.Limits.MaxRequestTotal == 0 { // the default is left to small requests
		charged = nil
	}
	in.cmd.Body, err = c.readOnLoan(n, charged)
	return err
}

// readLargeResponse reads a body of n bytes once it has a loan for it, or skips it if wanted
// ends first. The loan covers only the reading; a caller that keeps the body takes its own.
func (c *Conn) readLargeResponse(wanted context.Context, n int) ([]byte, error) {
	loan, err := c.ep.opts.Memory.BorrowAhead(wanted.Done(), base.Copies*int64(n))
	if err != nil {
		if err := c.in.discard(n); err != nil {
			return nil, err
		}
		return nil, base.ErrNoMemory
	}
	defer loan.Return()
	return c.readOnLoan(n, nil)
}

// readOnLoan reads a part of a frame and lets the sweeper see how fast it comes.
func (c *Conn) readOnLoan(n int, in *inbound) ([]byte, error) {
	c.in.moved = 0
	c.loanSince.Store(c.ep.clock.Load())
	defer c.loanSince.Store(0)
	return c.in.part(n, in)
}

// noteMoved counts n bytes of a body that have arrived. Progress starts the timeouts of the frame anew, so
// that a large message can take as long as a slow link needs.
func (f *frameReader) noteMoved(n int) {
	f.moved += n
	if f.moved < base.StallBytes {
		return
	}
	f.moved = 0
	c := f.conn
	if c.loanSince.Load() != 0 {
		c.loanSince.Store(c.ep.clock.Load())
	}
	if c.frameSince.Load() != 0 {
		c.frameSince.Store(c.ep.clock.Load())
	}
}

// busyRetriedFrom is the version of RocketMQ 5.3.0. Producers before it, and Apache's Go client,
// fail a send at SYSTEM_BUSY and repeat it after SYSTEM_ERROR.
const busyRetriedFrom int32 = 473

// codeForSender returns the response code that a request gets in place of code, so that a send is repeated.
func codeForSender(request, version, code int32) int32 {
	if code != CodeSystemBusy || version >= busyRetriedFrom {
		return code
	}
	if request == ReqSendMessage || request == ReqSendMessageV2 || request == ReqSendBatchMessage {
		return CodeSystemError
	}
	return code
}

// noMemory returns the rejection of a request whose body was skipped.
func noMemory(req *Command) *Command {
	code := CodeSystemBusy
	if req.Version < busyRetriedFrom {
		code = CodeSystemError
	}
	return NewResponse(code, "[OVERLOAD]"+base.ErrNoMemory.Error())
}

// keepLoanLocked makes the loan of a command that was queued last until it is written. A large
// body that was built without a loan is counted now.
func (c *Conn) keepLoanLocked(cmd *Command) {
	loan := cmd.loan
	if loan == nil && c.ep.needsLoan(cmd.bodyLen()) {
		loan = c.ep.opts.Memory.Owe(int64(cmd.bodyLen()))
	}
	if loan != nil {
		cmd.loan, c.mu.out.loans = nil, append(c.mu.out.loans, loan)
		c.queuedLoans.Add(1)
	}
}

// returnLoans returns the loans of bodies that were written or dropped.
func (c *Conn) returnLoans(loans []*base.Loan) {
	for _, l := range loans {
		l.Return()
		c.queuedLoans.Add(-1)
	}
}
