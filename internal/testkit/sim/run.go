package sim

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/testkit/sim/model"
)

// The promises that are not about messages.
const (
	running   model.Promise = "running"   // no server ends by itself
	stopping  model.Promise = "stopping"  // a planned stop ends in bounded time
	lingering model.Promise = "lingering" // an old master serves the clients with its route, and a kill meanwhile is a clean stop
	healing   model.Promise = "healing"   // after the faults a group takes messages again, in bounded time
	reading   model.Promise = "reading"   // no queue stays blocked
	settling  model.Promise = "settling"  // a message in flight can be acknowledged
	changes   model.Promise = "changes"   // a confirmed change survives
	replicas  model.Promise = "replicas"  // the members' stores are valid and equal
	space     model.Promise = "space"     // a disk shrinks to what retention allows
	findings  model.Promise = "findings"  // the doctor finds nothing critical in a healthy cluster, and nothing in a run without faults
	tools     model.Promise = "tools"     // what the manual tells an operator to do works
	draining  model.Promise = "draining"  // a drain closes a group for producers, and names what its readers lack
)

var promises = []model.Promise{
	model.Delivery, model.Keeping, model.Order, model.Holding, model.Offsets, model.Ending, model.Compaction, model.Confirmation, model.Reports, model.Restoring, model.Duplicates,
	durability, contents, timing, hiding, finding, rights, spreading, limits, relaying, redelivery, promptness, asking,
	running, stopping, healing, reading, settling, changes, replicas, space, findings, tools, draining, standing, founding, leading, lingering, deleting, epochs,
}

// Options say how a plan is run.
type Options struct {
	// Pace is the interval between two requests of the busiest clients, whatever the response was.
	Pace time.Duration
	// StopLimit bounds a planned stop.
	StopLimit time.Duration
	// Length, unless it is 0, is the time after which the remaining steps are left out.
	Length time.Duration
	// DefaultTimeouts leaves the time-outs of heartbeats and of the in-sync set as they are.
	DefaultTimeouts bool
	// Log, unless nil, gets the lines of the story as they are told.
	Log io.Writer
	// Soak, unless nil, takes the place of the plan's steps, and lasts for Length. The plan must be a SoakPlan.
	Soak *Soak
}

// An Outcome is what a run has done and found.
type Outcome struct {
	// Broken is the first promise that was broken, and Failure says how. Both are "" if the run has passed.
	Broken  model.Promise
	Failure string
	// Outside names the faults by which the run has left the fault model. It is "" if the run was inside up to its end or its failure.
	Outside string
	// Waived is the first broken promise that does not hold outside the model, with its failure.
	Waived string
	// Story has the faults, the elections, the cuts of logs, and the message that went wrong with its deliveries, in order.
	Story []Line
	// Steps is how many steps have begun.
	Steps int
	// Checked is how many messages were checked. Excused counts those among them that an excuse covers,
	// by the excuse and its line of the fault model.
	Checked int
	Excused Tally
	// ExcusedChecks has a 1 for each other excuse that the run has needed.
	ExcusedChecks Tally
	// Unproved has the plan's proofs that the run has not given.
	Unproved []Proof

	// Planned counts the steps that an operator or an application takes in a cluster without any fault.
	Planned Tally

	Faults, Messages, Changes Tally
	Recoveries                []time.Duration // from the end of faults until all brokers were in sync
	FailOvers                 []time.Duration // from each death of a master until the next acknowledgement
	Expired                   int             // log files that were deleted on request
	Switches, LocksKept       int             // planned switches, and those after which a queue was still locked
}

// A Result is what the simulator's test binary prints of a run, as JSON.
type Result struct {
	Outcome
	Trace     uint64
	Simulated time.Duration
	Memory    uint64 // the most bytes that the process has had
}

// errEnded unwinds the nemesis after a failure.
var errEnded = errors.New("the run has failed")

// Run starts the cluster of a plan, causes its faults while clients work, and checks the promises.
// After a failure, servers may still run.
func Run(w World, p *Plan, o Options) (outcome Outcome) {
	c := newCluster(w, p, o)
	if len(p.Proofs) > 0 { // only the simulator has such plans, and it has a process for each run
		base.OnReached = func(name string) { c.noteProof(ByCounter, name) }
	}
	defer func() {
		if r := recover(); r != nil && r != errEnded {
			panic(r)
		}
		c.mu.Lock()
		for _, g := range c.groups {
			c.outcome.Messages.Add(g.ledger.Counts())
			checked, excused := g.ledger.Excused()
			c.outcome.Checked += checked
			for e, count := range excused {
				c.outcome.Excused[model.Excuse(e).Cite()] += count
				c.noteProof(ByExcuse, e)
			}
			for _, e := range g.ledger.Used() {
				c.outcome.ExcusedChecks[e.Cite()] = 1
				c.noteProof(ByExcuse, string(e))
			}
		}
		c.outcome.Unproved = c.unproved()
		outcome = c.outcome
		c.mu.Unlock()
		for _, g := range c.groups {
			g.stopClients()
			g.operator.close()
		}
	}()
	if virtual, ok := w.(VirtualWorld); ok && p.hasBucket() {
		virtual.SetListingLag(usualListingLag)
	}
	n := &nemesis{group: c.groups[0]}
	if _, isVirtual := w.(VirtualWorld); isVirtual && p.isOfMachines() {
		defer n.watchLeaders()()
	}
	switch {
	case o.Soak != nil:
		n.startForSoak()
	case p.has(WasStandalone):
		n.growFromStandalone()
	case p.isOfMachines():
		n.found()
	default:
		c.startHosts()
	}
	for _, g := range c.groups {
		g.prepare()
		g.startClients()
	}
	await := c.watchForAlarms()
	if o.Soak != nil {
		n.soak()
	} else {
		untilAbandoned(n.play)
	}
	await()
	if c.isOutside() {
		n.finishOutside()
	} else {
		n.finish()
	}
	return outcome
}

// fail notes that a promise is broken, unless err is nil. An error of the model names its own promise.
func (c *cluster) fail(p model.Promise, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err == nil || c.outcome.Broken != "" {
		return
	}
	v, isViolation := errors.AsType[*model.Violation](err)
	if isViolation {
		p = v.Promise
	}
	if c.outcome.Outside != "" && !holdsOutside(p) {
		c.waiveLocked(p, err)
		return
	}
	if isViolation {
		c.tellOfLocked("THE MESSAGE", v.Message)
		if v.Other != v.Message {
			c.tellOfLocked("THE OTHER MESSAGE", v.Other)
		}
	}
	c.tellLocked(time.Now(), fmt.Sprintf("BROKEN: %s: %v", p, err))
	c.outcome.Broken, c.outcome.Failure = p, err.Error()
}

// use notes that the run has needed an excuse which covers no message.
func (c *cluster) use(e model.Excuse) { c.groups[0].ledger.Use(e) }

// must is fail for the nemesis. It ends the run if that has failed, also by a client.
// After an error that is waived outside the fault model, it ends only the steps.
func (c *cluster) must(p model.Promise, err error) {
	c.fail(p, err)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.outcome.Broken != "" {
		panic(errEnded)
	}
	if err != nil {
		panic(errAbandoned)
	}
}

// patience bounds every wait. It is long enough for an overloaded machine, and for all that
// a server retries or does once a minute.
const patience = 150 * time.Second

// poll calls check until it returns nil or the time is over. On a starved machine one attempt may
// use up all patience, so then it makes several in any case.
func (c *cluster) poll(limit time.Duration, check func() error) error {
	const shortest, longest, leastAttempts = 20 * time.Millisecond, 3 * time.Second, 10
	for begin, attempts := time.Now(), 1; ; attempts++ {
		c.must("", nil)
		err := check()
		if err == nil || time.Since(begin) > limit && (limit < patience || attempts >= leastAttempts) {
			return err
		}
		time.Sleep(min(shortest+time.Since(begin)/4, longest))
	}
}

// eventually ends the run unless check returns nil within patience.
func (c *cluster) eventually(p model.Promise, check func() error) { c.must(p, c.poll(patience, check)) }
