package archived

import (
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/message"
)

const (
	// idleAfter is how long passes continue at their usual interval after something has happened.
	idleAfter = 20 * time.Second
	// While the archive is idle, each queue adds idlePerQueue to the interval between two rounds, up to maxIdleInterval.
	idlePerQueue    = 30 * time.Millisecond
	maxIdleInterval = time.Minute
)

// An idleState lets the passes skip the queues while nothing happens.
//
// Visiting a queue costs little, but thousands of them in every pass would keep an idle broker busy. Work comes from a
// new log file, a changed topic or role, a filling disk and a failure, each of which ends the idleness at once. Other
// work becomes due by the clock, and is late by maxIdleInterval at most.
type idleState struct {
	activeAt atomic.Pointer[time.Time]
	isIdle   atomic.Bool
	rounds   atomic.Uint64 // passes that have looked at the queues

	// These belong to the goroutine of Run.
	seen      triggers
	nextRound time.Time
}

// triggers are the values whose change gives the queues work.
type triggers struct {
	lastFile           message.PhysicalOffset
	topics, viewEpoch  uint64
	isMaster, mayWrite bool
}

// noteActivity makes the next passes visit every queue.
func (r *idleState) noteActivity() { r.activeAt.Store(new(time.Now())) }

// skipsQueues reports whether this pass may skip the queues.
func (p *pass) skipsQueues() bool {
	r := &p.idle
	now := triggers{p.LastFileStart(), p.env.Topics.Changes(), uint64(p.viewEpoch.Load()), p.env.IsMaster(), p.env.MayWrite()}
	if at := r.activeAt.Load(); at == nil || now != r.seen {
		r.seen = now
		r.noteActivity()
	}
	skips := time.Since(*r.activeAt.Load()) >= idleAfter && time.Now().Before(r.nextRound) && !p.mustNotifySlaves.Load() && !p.isFull() && !p.diskIsFilling()
	r.isIdle.Store(skips)
	return skips
}

// endRound notes that a pass has looked at so many queues.
func (r *idleState) endRound(queues int) {
	r.rounds.Add(1)
	r.nextRound = time.Now().Add(min(time.Duration(queues)*idlePerQueue, maxIdleInterval))
}

// dueQueues is writableQueues for a loop beside the passes. While the archive is idle, it returns the queues once for
// each round. seen is the last round that the loop has had.
func (p *pass) dueQueues(seen *uint64) []*queue {
	rounds := p.idle.rounds.Load()
	if p.idle.isIdle.Load() && rounds == *seen {
		return nil
	}
	*seen = rounds
	return p.writableQueues()
}
