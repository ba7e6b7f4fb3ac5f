package archived

import (
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/message"
)

const (
	// restAfter is how long passes go on at their usual interval after something has happened.
	restAfter = 20 * time.Second
	// While the archive rests, each queue adds restPerQueue to the interval between two rounds, up to maxRest.
	restPerQueue = 30 * time.Millisecond
	maxRest      = time.Minute
)

// A rest lets the passes skip the queues while nothing happens.
//
// A look at a queue costs little, but thousands of them in every pass would keep an idle broker busy.
// Work comes from a new log file, a changed topic or role, a filling disk and a failure, each of which
// ends the rest at once. The remaining work becomes due by the clock, and is late by maxRest at most.
type rest struct {
	stirredAt atomic.Pointer[time.Time]
	isResting atomic.Bool
	rounds    atomic.Uint64 // passes that have looked at the queues

	// These belong to the goroutine of Run.
	seen      circumstances
	nextRound time.Time
}

// circumstances are what gives the queues work when it changes.
type circumstances struct {
	lastFile           message.PhysicalOffset
	topics, term       uint64
	isMaster, mayWrite bool
}

// stir ends the rest.
func (r *rest) stir() { r.stirredAt.Store(new(time.Now())) }

// skipsQueues reports whether this pass may skip the queues.
func (p *pass) skipsQueues() bool {
	r := &p.rest
	now := circumstances{p.LastFileStart(), p.env.Topics.Changes(), uint64(p.term.Load()), p.env.IsMaster(), p.env.MayWrite()}
	if at := r.stirredAt.Load(); at == nil || now != r.seen {
		r.seen = now
		r.stir()
	}
	skips := time.Since(*r.stirredAt.Load()) >= restAfter && time.Now().Before(r.nextRound) && !p.wantsHelp.Load() && !p.isFull() && !p.diskIsFilling()
	r.isResting.Store(skips)
	return skips
}

// endRound notes that a pass has looked at so many queues.
func (r *rest) endRound(queues int) {
	r.rounds.Add(1)
	r.nextRound = time.Now().Add(min(time.Duration(queues)*restPerQueue, maxRest))
}

// dueQueues is writableQueues for a loop beside the passes. During a rest it returns them once for
// each round. seen belongs to that loop.
func (p *pass) dueQueues(seen *uint64) []*queue {
	rounds := p.rest.rounds.Load()
	if p.rest.isResting.Load() && rounds == *seen {
		return nil
	}
	*seen = rounds
	return p.writableQueues()
}
