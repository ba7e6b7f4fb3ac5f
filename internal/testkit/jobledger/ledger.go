// Package jobledger knows the promises of a job queue, and nothing about how a broker keeps them.
//
// A [Ledger] is told the jobs of one consumer group, and when workers begin and end them. It judges each
// run as it begins, and says in which [State] each job must be. The test of pairs uses it with Apache's
// clients, and the simulator in virtual time. Its methods may be called concurrently.
package jobledger

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
)

// A Promise is something that users of a job queue rely on.
type Promise int

// The promises. The ledger checks the first itself, and the others need a look at the broker.
const (
	RunsInTurn     Promise = iota + 1 // a key is never worked on twice at once or backwards, and only a fault repeats a job
	OnlyFailedDie                     // only a message that has failed becomes a dead letter
	NothingDropped                    // a message that is no duplicate is delivered
	ScreensAgree                      // every screen shows the state that the ledger has
)

// A State is where a job stands with its group.
type State string

// The states.
const (
	Ready    State = "ready"
	Behind   State = "behind its key"
	InFlight State = "in flight"
	Retrying State = "waiting for a retry" // for longer than the test
	Delayed  State = "delayed"
	Dead     State = "dead"
	Done     State = "done"
	Filtered State = "filtered out"
	Skipped  State = "skipped by a seek"
)

// Far is a delay that outlasts the test.
const Far = time.Hour

// A Job is a message that the test sends.
type Job struct {
	Name       string        // KEY/WORD
	Takes      time.Duration // for a run that is not held
	Fails      int           // how many runs fail, from the send or a replay on
	Delay      time.Duration // of the send
	IsUnwanted bool          // the group's filter does not match it
}

// Key returns the job's message group.
func (j Job) Key() string {
	key, _, _ := strings.Cut(j.Name, "/")
	return key
}

// An entry is a job, and what has become of it.
type entry struct {
	Job
	due time.Time
	// lane names the jobs of its key among which it has a place: those that were sent, or those that were
	// resent. A delayed job has none.
	lane     string
	outcome  State // "" while it is owed a run
	failures int
	runs     []*run
}

func (e *entry) isRunning() bool {
	return slices.ContainsFunc(e.runs, func(r *run) bool { return !r.hasEnded })
}

func (e *entry) isUnfinished() bool { return e.outcome == "" || e.outcome == Retrying }

// mayRepeat reports whether the result of its last run may not have reached the broker.
func (e *entry) mayRepeat() bool { return len(e.runs) > 0 && e.runs[len(e.runs)-1].isInDoubt }

// A run is one execution of a job. It begins after the delivery and ends before the acknowledgement,
// so two runs overlap in the ledger only if two workers have had their messages at once.
type run struct {
	isHeld    bool // it lasts until the test releases it
	entry     *entry
	worker    string
	hasEnded  bool
	isSettled bool // the broker is known to have its result
	isInDoubt bool
}

// Rules are the settings of a group.
type Rules struct {
	IsOrdered bool
	// HasBatches says that a worker gets several jobs of a key at once, and so can lose the results of several.
	HasBatches bool
	Retries    int
	// SecondRetryIsFar says that a job which has failed twice waits for longer than the test.
	SecondRetryIsFar bool
}

// A Ledger has the jobs of one group.
type Ledger struct {
	Rules

	mu            sync.Mutex
	entries       []*entry // in the order of their sends
	toHold        map[string]bool
	isReleased    bool
	allowsRepeats bool
	doubted       map[string]bool    // workers
	broken        map[Promise]string // the first breach of each
}

// New returns an empty ledger.
func New(rules Rules) *Ledger {
	return &Ledger{Rules: rules, toHold: make(map[string]bool), doubted: make(map[string]bool), broken: make(map[Promise]string)}
}

// Add enters a job before it is sent.
func (l *Ledger) Add(j Job) {
	l.mu.Lock()
	defer l.mu.Unlock()
	e := &entry{Job: j, due: time.Now().Add(j.Delay).Truncate(time.Millisecond)}
	if j.Delay == 0 {
		e.lane = "sent"
	}
	if j.IsUnwanted {
		e.outcome = Filtered
	}
	l.entries = append(l.entries, e)
}

// Work runs a job, and reports whether it has succeeded. A held run lasts until released is closed.
// The end of ctx is that of the worker.
func (l *Ledger) Work(ctx context.Context, name, worker string, released <-chan struct{}) bool {
	r := l.begin(name, worker)
	if r == nil {
		return true
	}
	var worked <-chan time.Time
	if !r.isHeld {
		worked, released = time.After(r.entry.Takes), nil
	}
	select {
	case <-worked:
	case <-released:
	case <-ctx.Done():
		l.abort(r)
	}
	return l.end(r)
}

// begin judges and returns a new run. It returns nil for a job that was never sent.
func (l *Ledger) begin(name, worker string) *run {
	l.mu.Lock()
	defer l.mu.Unlock()
	place := slices.IndexFunc(l.entries, func(e *entry) bool { return e.Name == name })
	if place < 0 {
		l.breach(RunsInTurn, "%s runs %s, which was never sent", worker, name)
		return nil
	}
	if why := l.whyNotItsTurn(place); why != "" {
		l.breach(RunsInTurn, "%s runs %s %s", worker, name, why)
	}
	e := l.entries[place]
	r := &run{isHeld: l.toHold[e.Key()], entry: e, worker: worker, isInDoubt: l.doubted[worker]}
	delete(l.toHold, e.Key())
	e.runs = append(e.runs, r)
	return r
}

func (l *Ledger) whyNotItsTurn(place int) string {
	e := l.entries[place]
	isRepeat := e.isRunning() || e.outcome == Done
	switch {
	case isRepeat && l.allowsRepeats:
		return ""
	case e.isRunning():
		return "twice at once"
	case e.outcome != "" && !e.mayRepeat():
		return "although it is " + string(e.outcome)
	case time.Now().Before(e.due):
		return "before it is due"
	case !l.IsOrdered:
		return ""
	}
	for i, other := range l.entries {
		sharesLane := e.lane != "" && other.lane == e.lane
		switch {
		case other.Key() != e.Key():
		case other.isRunning() && !l.allowsRepeats:
			return "while " + other.Name + " runs"
		case sharesLane && i < place && other.isUnfinished() && !other.isRunning():
			return "before " + other.Name
		case sharesLane && i > place && other.outcome == Done && !(l.HasBatches && other.mayRepeat()):
			return "after " + other.Name
		}
	}
	return ""
}

// end reports whether the run has succeeded.
func (l *Ledger) end(r *run) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if r.hasEnded {
		return false
	}
	r.hasEnded = true
	e := r.entry
	if e.failures >= e.Fails {
		e.outcome = Done
		return true
	}
	switch e.failures++; {
	case e.failures > l.Retries:
		e.outcome = Dead
	case e.failures > 1 && l.SecondRetryIsFar:
		e.outcome = Retrying
	}
	return false
}

// abort ends a run without a result.
func (l *Ledger) abort(r *run) {
	l.mu.Lock()
	defer l.mu.Unlock()
	r.hasEnded = true
}

// Settle says that the broker has the results of all runs that have ended.
func (l *Ledger) Settle() {
	l.forEach(func(e *entry) {
		for _, r := range e.runs {
			if r.hasEnded {
				r.isSettled, r.isInDoubt = true, false
			}
		}
	})
}

// Doubt says that the results of a worker may not reach the broker any more, so that each job
// which it has run since the last [Ledger.Settle], or still runs, may come once more.
func (l *Ledger) Doubt(worker string) {
	l.mu.Lock()
	l.doubted[worker] = true
	l.mu.Unlock()
	l.forEach(func(e *entry) {
		for _, r := range e.runs {
			if r.worker == worker && !r.isSettled {
				r.isInDoubt = true
			}
		}
	})
}

// AllowRepeats says that from now on any job may run again, and beside another job of its key. The first
// runs must still be in order.
func (l *Ledger) AllowRepeats() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.allowsRepeats = true
}

// Lose is Doubt for a worker that is about to be killed. Its runs end without a result.
func (l *Ledger) Lose(worker string) {
	l.Doubt(worker)
	l.forEach(func(e *entry) {
		for _, r := range e.runs {
			r.hasEnded = r.hasEnded || r.worker == worker
		}
	})
}

// Replay says that a seek gives these jobs to the group again.
func (l *Ledger) Replay(names ...string) {
	l.forEach(func(e *entry) {
		if slices.Contains(names, e.Name) {
			e.outcome, e.failures = "", 0
		}
	})
}

// Resend says that the dead letters are sent again, to a worker that has been fixed.
func (l *Ledger) Resend() { l.forEach((*entry).resend) }

// ResendKey says that the dead letters of one key are sent again. The others remain.
func (l *Ledger) ResendKey(key string) {
	l.forEach(func(e *entry) {
		if e.Key() == key {
			e.resend()
		}
	})
}

func (e *entry) resend() {
	if e.outcome == Dead {
		e.outcome, e.lane, e.Fails, e.failures = "", "resent", 0, 0
	}
}

// Skip says that a seek ends the jobs that are not finished.
func (l *Ledger) Skip() {
	l.forEach(func(e *entry) {
		if e.isUnfinished() {
			e.outcome = Skipped
		}
	})
}

func (l *Ledger) forEach(f func(*entry)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range l.entries {
		f(e)
	}
}

// Hold marks the next run of each key as held.
func (l *Ledger) Hold(keys ...string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, key := range keys {
		l.toHold[key] = true
	}
}

// Release says that the held runs end soon.
func (l *Ledger) Release() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.isReleased = true
}

// States returns the state of each job, by its name.
func (l *Ledger) States() map[string]State {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.states()
}

func (l *Ledger) states() map[string]State {
	isBlocked := make(map[string]bool)
	for _, e := range l.entries {
		if e.isRunning() || e.outcome == Retrying {
			isBlocked[e.Key()] = l.IsOrdered
		}
	}
	states := make(map[string]State)
	for _, e := range l.entries {
		switch {
		case e.isRunning():
			states[e.Name] = InFlight
		case e.outcome != "":
			states[e.Name] = e.outcome
		case time.Now().Before(e.due):
			states[e.Name] = Delayed
		case isBlocked[e.Key()]:
			states[e.Name] = Behind
		default:
			states[e.Name] = Ready
		}
	}
	return states
}

// Pending returns the jobs that are ready, or will be done or due soon. Without any, the group is quiet:
// nothing more happens until the test acts.
func (l *Ledger) Pending() (names []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	states := l.states()
	for _, e := range l.entries {
		state := states[e.Name]
		isHeld := !l.isReleased && slices.ContainsFunc(e.runs, func(r *run) bool { return r.isHeld && !r.hasEnded })
		isBusy := state == InFlight && !isHeld
		isDueSoon := state == Delayed && e.Delay < Far
		if state == Ready || isBusy || isDueSoon {
			names = append(names, e.Name)
		}
	}
	return names
}

// HasDoubts reports whether some job may still come once more.
func (l *Ledger) HasDoubts() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.ContainsFunc(l.entries, (*entry).mayRepeat)
}

// CheckDeadLetters reports whether each of these jobs has used up its retries by failing.
func (l *Ledger) CheckDeadLetters(names []string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	states := l.states()
	for _, name := range names {
		if states[name] != Dead {
			l.breach(OnlyFailedDie, "%s is a dead letter, but should be %s", name, states[name])
			return false
		}
	}
	return true
}

// Breach notes a broken promise.
func (l *Ledger) Breach(p Promise, format string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.breach(p, format, args...)
}

func (l *Ledger) breach(p Promise, format string, args ...any) {
	if l.broken[p] == "" {
		l.broken[p] = time.Now().Format("15:04:05.000 ") + fmt.Sprintf(format, args...)
	}
}

// Breaches returns the first breach of each promise that is broken.
func (l *Ledger) Breaches() map[Promise]string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.broken)
}
