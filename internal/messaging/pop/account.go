package pop

import (
	"maps"
	"math"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
)

// DefaultPrefetch is how many messages a push consumer of a group that is ordered by key may hold, unless
// Plan.Prefetch says otherwise. A quick consumer may hold as many as it has finished in this second and the
// last, since it would otherwise spend its time waiting for round trips.
const DefaultPrefetch = 64

// Times in ms.
const (
	// drainTime is how long a consumer makes room for a suspect after one of its pops has met that.
	drainTime = 2000
	// idleAccount is how long an account without messages outlives its last pop.
	idleAccount = 10_000
)

// An account counts the messages that one consumer of a group holds, in all its topics. Push consumers
// have one, and so do all consumers of a group with a prefetch limit.
type account struct {
	// turn is held during each pop, so that two cannot take the same room. It comes before the lock of a groupTopic.
	turn   base.Mutex
	usedAt int64 // accounts.mu guards it

	mu       sync.Mutex
	held     int
	byLosses [aloneAfter + 1]int // divides held by claim.Losses
	// isCrowded says that the consumer has held several messages at once since it last held none.
	isCrowded bool
	releases  uint64             // counts the calls of release
	waiting   map[*poll]struct{} // the pops that the next release wakes
	// drainsAt is when the consumer was last asked to make room for a suspect, or 0.
	drainsAt int64
	// finished has the acks of the second number second, and those of the second before.
	finished [2]int
	second   int64
	// See groupTopic.keeps.
	absentSince, progressAt int64
}

type accountKey struct{ group, consumer string }

// accounts are those of a tracker. mu may be taken under the lock of a groupTopic, and comes before that of an account.
type accounts struct {
	mu  sync.Mutex
	all map[accountKey]*account
}

// open returns the account of a consumer, which it creates if necessary.
func (as *accounts) open(group, consumer string, now int64) *account {
	as.mu.Lock()
	defer as.mu.Unlock()
	key := accountKey{group, consumer}
	a := as.all[key]
	if a == nil {
		if as.all == nil {
			as.all = make(map[accountKey]*account)
		}
		a = new(account)
		as.all[key] = a
	}
	a.usedAt = now
	return a
}

// dropIdle spares an account that a pop has opened just after now, and is about to use.
func (as *accounts) dropIdle(now int64) {
	as.mu.Lock()
	defer as.mu.Unlock()
	maps.DeleteFunc(as.all, func(_ accountKey, a *account) bool {
		if max(now-a.usedAt, a.usedAt-now) < idleAccount || !a.turn.TryLock() {
			return false
		}
		defer a.turn.Unlock()
		a.mu.Lock()
		defer a.mu.Unlock()
		return a.held == 0
	})
}

func (as *accounts) dropAll() {
	as.mu.Lock()
	defer as.mu.Unlock()
	as.all = nil
}

// add counts n more messages. a may be nil, here and in release and noteFinished.
func (a *account) add(n int, losses int32) {
	if a == nil {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.held += n
	a.byLosses[losses] += n
}

// release counts n fewer messages, and wakes the pops that wait for room.
func (a *account) release(n int, losses int32) {
	if a == nil {
		return
	}
	a.mu.Lock()
	a.held -= n
	a.byLosses[losses] -= n
	a.releases++
	waiting := a.waiting
	a.waiting = nil
	a.mu.Unlock()
	for p := range waiting {
		p.wake()
	}
}

// noteFinished counts n acks. wereKept says that the broker has kept their messages beyond their invisible time.
func (a *account) noteFinished(n int, now int64, wereKept bool) {
	if a == nil {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.turnSecondLocked(now)
	a.finished[0] += n
	if wereKept {
		a.progressAt = now
	}
}

func (a *account) turnSecondLocked(now int64) {
	switch second := now / 1000; second - a.second {
	case 0:
	case 1:
		a.finished, a.second = [2]int{0, a.finished[0]}, second
	default:
		a.finished, a.second = [2]int{}, second
	}
}

// forget takes a pop that has ended out of those that wait for room.
func (a *account) forget(p *poll) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.waiting, p)
}

// An allowance is what one pop may give its consumer. The zero value allows everything. Acks that
// arrive during the pop do not raise it.
type allowance struct {
	account     *account
	held, limit int
	releases    uint64 // of the account, when the pop began
	isDraining  bool   // the consumer gets only suspects
	hasDenied   bool   // roomFor has returned 0
}

// beginTurn sets the allowance of a pop. The caller has to call endTurn, unless the result is false,
// which says that a request with NoWait would have to wait for another pop of its consumer.
func (t *Tracker) beginTurn(req *Request) bool {
	limit := req.Prefetch
	if limit <= 0 {
		limit = math.MaxInt
	}
	if req.Holder.ClientID == "" || (!req.Holder.Push && limit == math.MaxInt) {
		return true
	}
	now := t.env.Now()
	a := t.accounts.open(req.Group, req.Holder.ClientID, now)
	if !req.NoWait {
		a.turn.Lock()
	} else if !a.turn.TryLock() {
		return false
	}
	req.poll.stepBack()
	a.mu.Lock()
	defer a.mu.Unlock()
	if req.Prefetch == 0 && req.ByKey {
		a.turnSecondLocked(now)
		limit = max(DefaultPrefetch, a.finished[0]+a.finished[1])
	}
	for losses, n := range a.byLosses {
		if n > 0 {
			limit = min(limit, company(int32(losses)))
		}
	}
	a.absentSince, a.isCrowded = 0, a.isCrowded || req.Holder.IsShared
	req.allowance = allowance{account: a, held: a.held, limit: limit, releases: a.releases, isDraining: a.drainsAt != 0}
	return true
}

// endTurn ends the allowance of a pop. A pop that has found no room is tried again when there is some.
func (t *Tracker) endTurn(req *Request, res *popwire.Result) {
	was, a := req.allowance, req.allowance.account
	if a == nil {
		return
	}
	req.allowance = allowance{}
	defer a.turn.Unlock()
	a.mu.Lock()
	// A drain ends after a pop and not before, because that pop may find that the suspect still waits.
	hasDrained := was.isDraining && uint64(t.env.Now()-a.drainsAt) >= drainTime
	if hasDrained {
		a.drainsAt = 0
	}
	isWanting := was.hasDenied && len(res.Messages) == 0
	triesAgain := isWanting && (hasDrained || a.releases != was.releases || req.NoWait)
	waits := isWanting && !triesAgain && req.poll != nil
	if waits {
		if a.waiting == nil {
			a.waiting = make(map[*poll]struct{})
		}
		a.waiting[req.poll], req.poll.account = struct{}{}, a
	}
	a.mu.Unlock()
	if triesAgain {
		res.Skipped, res.Rest = true, res.Rest+1
	}
	if waits && (was.isDraining || was.held >= was.limit) {
		req.poll.stepAside()
	}
	if waits && was.isDraining && was.held == 0 { // the suspect is gone, and no release will come
		time.AfterFunc(drainTime*time.Millisecond, req.poll.wake)
	}
}

// roomFor returns how many messages with a number of losses the consumer may get now.
//
// A busy consumer would never have room for a suspect, because each ack is followed by a new message. So
// the first one that meets a suspect gets nothing else until it has room. The others continue.
func (r *popCall) roomFor(losses int32) int {
	al := &r.req.allowance
	if al.account == nil {
		return math.MaxInt
	}
	isSuspect := r.req.Holder.Push && losses >= suspectAfter
	room := al.limit - al.held
	if isSuspect {
		room = min(room, company(losses)-al.held)
	} else if al.isDraining {
		room = 0
	}
	if room > 0 {
		return room
	}
	al.hasDenied = true
	if isSuspect && (r.drainer == al.account || uint64(r.lastRequest-r.drainerAt) >= drainTime) {
		r.drainer, r.drainerAt, al.isDraining = al.account, r.lastRequest, true
		al.account.mu.Lock()
		al.account.drainsAt = r.lastRequest
		al.account.mu.Unlock()
	}
	return 0
}

// newCustody returns the custody of n messages that the pop is about to deliver, and takes them from its allowance.
func (r *popCall) newCustody(n int, losses int32) custody {
	holder, al := &r.req.Holder, &r.req.allowance
	c := custody{claim: claim{Consumer: holder.ClientID}, account: al.account}
	if al.account == nil {
		return c
	}
	if holder.Push {
		c.Push, c.Losses, r.res.Alone = true, losses, company(losses) == 1
	}
	al.held, al.limit = al.held+n, min(al.limit, company(c.Losses))
	al.account.mu.Lock()
	defer al.account.mu.Unlock()
	al.account.isCrowded = al.account.held+n > 1 || holder.IsShared
	return c
}
