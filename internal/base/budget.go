package base

import (
	"errors"
	"slices"
	"sync"
	"time"
)

// ErrNoMemory rejects a request for which the Budget had no room in time.
var ErrNoMemory = errors.New("the server is short of memory for large messages; try again")

const (
	// LargeRequest is the size above which a request borrows from the Budget. Smaller ones
	// are bounded by the limits of their edge, which follow from Budget.Size.
	LargeRequest = 64 << 10
	// Copies is how often a message is in memory at once: as it came and as it is stored,
	// or as it is stored and as it leaves.
	Copies = 2
	// Patience is how long a request waits for memory. Clients give up after three seconds.
	Patience = 2 * time.Second
	// While memory is short, a peer that keeps a loan open has StallTime to send or take
	// each StallBytes.
	StallTime, StallBytes = 5 * time.Second, 1 << 20

	// A reserveShare of the budget is kept for loans of up to modestLoan, so that batches of
	// ordinary messages do not wait in line with large ones.
	reserveShare, modestLoan = 8, 1 << 20
	// A Borrower that has a borrowerShare of the budget, or maxBorrowed, gets no more.
	borrowerShare, maxBorrowed = 4, 64 << 20
)

// A Budget is the memory that the large requests and responses of a process share. Each
// borrows what it needs before it is read or built, and waits in line if that is not free.
//
// Nothing can deadlock: Borrow is for callers that have no loan, and among the callers of
// BorrowMore one may always exceed the budget. The edges disconnect a peer that keeps a loan
// open and does not move; see Short and Watch.
//
// A nil Budget has no limit, and its loans are nil. All methods may be called concurrently.
type Budget struct {
	size  int64
	quota *Quota

	mu        sync.Mutex
	lent      int64 // without the reserve
	reserved  int64
	overdrawn bool      // a loan of BorrowMore exceeds the budget
	more      []*waiter // in BorrowMore; they go first
	ahead     []*waiter // in BorrowAhead
	line      []*waiter // in Borrow
	blocked   bool      // a waiter does not fit, so newcomers go behind it
	shortAt   time.Time // when a loan was last denied or delayed
	waits     uint64
	refusals  uint64
}

// A Borrower is a connection. It gets only a share of the budget, or one that is slow would
// in time have all of it. The zero value is ready; nil is a borrower without that limit.
type Borrower struct {
	has int64 // guarded by Budget.mu
}

// A Loan is memory that counts against a Budget until Return. All methods accept nil.
type Loan struct {
	budget   *Budget
	borrower *Borrower

	// These are guarded by budget.mu.
	lent, reserved int64
	overdraws      bool
}

type waiter struct {
	loan    *Loan
	n       int64
	granted chan struct{}
}

// NewBudget returns a budget of size bytes.
func NewBudget(size int64) *Budget { return &Budget{size: size} }

// WithQuota has b carry the quota of its process to all parts that get b. Call it before b is shared.
func (b *Budget) WithQuota(q *Quota) *Budget {
	b.quota = q
	return b
}

// Quota returns the bound of what outlasts a request, or nil if there is none.
func (b *Budget) Quota() *Quota {
	if b == nil {
		return nil
	}
	return b.quota
}

// Size returns the bytes of the budget, or 0 if it has no limit.
func (b *Budget) Size() int64 {
	if b == nil {
		return 0
	}
	return b.size
}

// pool is the budget without its reserve.
func (b *Budget) pool() int64 { return b.size - b.size/reserveShare }

// Borrow waits for n bytes until done is closed or patience is over; a negative patience
// never is. A loan that is larger than the budget is given when no other is open.
func (b *Budget) Borrow(done <-chan struct{}, to *Borrower, n int64, patience time.Duration) (*Loan, error) {
	if b == nil {
		return nil, nil
	}
	return b.await(&b.line, done, &Loan{budget: b, borrower: to}, n, patience)
}

// BorrowAhead is Borrow for a response that another server has begun to send, and goes before
// those in line. They may be requests for that server, whose memory is free only when its
// responses have been read.
func (b *Budget) BorrowAhead(done <-chan struct{}, n int64) (*Loan, error) {
	if b == nil {
		return nil, nil
	}
	return b.await(&b.ahead, done, &Loan{budget: b}, n, -1)
}

// BorrowMore is Borrow for a caller that has a loan already, or that must not be rejected.
// It goes before those in line. If n bytes are not free, one such loan at a time exceeds
// the budget, so its holder must not wait for another loan.
func (b *Budget) BorrowMore(done <-chan struct{}, n int64) (*Loan, error) {
	if b == nil {
		return nil, nil
	}
	return b.await(&b.more, done, &Loan{budget: b}, n, -1)
}

// Owe counts n bytes that are in use already, whether or not they fit.
func (b *Budget) Owe(n int64) *Loan {
	if b == nil {
		return nil
	}
	l := &Loan{budget: b}
	b.mu.Lock()
	defer b.mu.Unlock()
	l.lendLocked(n)
	return l
}

func (b *Budget) await(line *[]*waiter, done <-chan struct{}, l *Loan, n int64, patience time.Duration) (*Loan, error) {
	b.mu.Lock()
	if l.tryLocked(n) {
		b.mu.Unlock()
		return l, nil
	}
	w := &waiter{l, n, make(chan struct{})}
	*line = append(*line, w)
	b.waits++
	b.grantLocked()
	b.mu.Unlock()

	var timeout <-chan time.Time
	if patience >= 0 {
		t := time.NewTimer(patience)
		defer t.Stop()
		timeout = t.C
	}
	select {
	case <-w.granted:
		return l, nil
	case <-done:
	case <-timeout:
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	i := slices.Index(*line, w)
	if i < 0 { // it was granted meanwhile
		return l, nil
	}
	*line = slices.Delete(*line, i, i+1)
	b.refusals++
	b.grantLocked()
	return nil, ErrNoMemory
}

// tryLocked adds n bytes to l if that overtakes no waiter, or if the reserve has them.
func (l *Loan) tryLocked(n int64) bool {
	b := l.budget
	switch {
	case !b.blocked && b.fitsLocked(n) && b.mayHaveMoreLocked(l.borrower):
		l.lendLocked(n)
	case l.lent+l.reserved+n <= modestLoan && b.reserved+n <= b.size/reserveShare:
		l.reserved += n
		b.reserved += n
	default:
		return false
	}
	return true
}

func (b *Budget) fitsLocked(n int64) bool { return b.lent+n <= b.pool() || b.lent == 0 }

func (b *Budget) mayHaveMoreLocked(to *Borrower) bool {
	return to == nil || to.has < min(b.size/borrowerShare, maxBorrowed)
}

func (l *Loan) lendLocked(n int64) {
	l.lent += n
	l.budget.lent += n
	if l.borrower != nil {
		l.borrower.has += n
	}
}

// grantLocked serves the waiters in order, up to the first that does not fit. One whose
// borrower has its share keeps its place and holds up no other.
func (b *Budget) grantLocked() {
	if b.blocked {
		b.shortAt = time.Now()
	}
	b.blocked = false
	grant := func(w *waiter, mayOverdraw bool) bool {
		switch {
		case b.blocked || !b.mayHaveMoreLocked(w.loan.borrower):
			return false
		case b.fitsLocked(w.n):
		case mayOverdraw && !b.overdrawn:
			b.overdrawn, w.loan.overdraws = true, true
		default:
			b.blocked = true
			return false
		}
		w.loan.lendLocked(w.n)
		close(w.granted)
		return true
	}
	b.more = slices.DeleteFunc(b.more, func(w *waiter) bool { return grant(w, true) })
	b.ahead = slices.DeleteFunc(b.ahead, func(w *waiter) bool { return grant(w, false) })
	b.line = slices.DeleteFunc(b.line, func(w *waiter) bool { return grant(w, false) })
}

// Return gives the memory back. Further calls do nothing.
func (l *Loan) Return() { l.Keep(0) }

// Keep gives back all but n bytes, once it is known that no more are needed.
func (l *Loan) Keep(n int64) {
	if l == nil {
		return
	}
	b := l.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	spare := max(l.reserved-n, 0)
	l.reserved -= spare
	b.reserved -= spare
	l.lendLocked(-max(l.lent+l.reserved-n, 0))
	if l.overdraws && (l.lent == 0 || b.lent <= b.pool()) {
		b.overdrawn, l.overdraws = false, false
	}
	if b.waitingLocked() > 0 {
		b.grantLocked()
	}
}

func (b *Budget) waitingLocked() int { return len(b.more) + len(b.ahead) + len(b.line) }

// Short reports whether a request waits for memory that others have, or has just done so.
func (b *Budget) Short() bool {
	if b == nil {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.blocked || !b.shortAt.IsZero() && time.Since(b.shortAt) < Patience
}

// BudgetStats are the counts of a Budget at one moment.
type BudgetStats struct {
	Size, Lent int64
	Waiting    int
	Waits      uint64 // loans that were not free at once
	Refusals   uint64 // waits that ended without a loan
}

// Stats returns the current counts.
func (b *Budget) Stats() BudgetStats {
	if b == nil {
		return BudgetStats{}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return BudgetStats{b.size, b.lent + b.reserved, b.waitingLocked(), b.waits, b.refusals}
}
