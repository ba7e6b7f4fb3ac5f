package sim

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/testkit/sim/model"
)

// This file has what is checked after a run has left the fault model. Gantry may then stop or need an
// operator, but it must not panic, serve a corrupt message, or delete on a guess.

// deleting promises that an acknowledged message is still stored somewhere, unless a rule has ended it.
const deleting model.Promise = "deleting"

// holdsOutside reports whether a promise also holds outside the model. A panic ends the process, and needs no check.
func holdsOutside(p model.Promise) bool { return p == contents || p == deleting }

// errAbandoned unwinds a step that cannot continue, because a promise that no longer holds is broken.
var errAbandoned = errors.New("the step is abandoned")

func (c *cluster) isOutside() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.outcome.Outside != ""
}

// waiveLocked notes the first promise that is broken outside the model.
func (c *cluster) waiveLocked(p model.Promise, err error) {
	if c.outcome.Waived == "" {
		c.outcome.Waived = fmt.Sprintf("%s: %v", p, err)
		c.tellLocked(time.Now(), "not promised outside the model: "+c.outcome.Waived)
	}
}

// untilAbandoned runs a part of the nemesis, which may end early outside the model.
func untilAbandoned(part func()) {
	defer func() {
		if r := recover(); r != nil && r != errAbandoned {
			panic(r)
		}
	}()
	part()
}

// finishOutside is finish for a run that has left the model. The cluster gets its time to recover,
// because a wrong deletion is most likely then, but it need not succeed.
func (n *nemesis) finishOutside() {
	n.random = rand.New(rand.NewPCG(n.plan.Seed, 1))
	untilAbandoned(n.recover)
	n.note("the checks for corrupt and deleted messages begin")
	for _, g := range n.groups {
		g.stopClients()
		g.must(deleting, g.checkNothingDeleted())
	}
}

// checkNothingDeleted returns an error if a message that must be kept is neither in a commit log, nor
// set aside, nor served from the archive. No step destroys data outside the model, so a broker has deleted it.
func (g *group) checkNothingDeleted() error {
	stored := map[string]bool{}
	for _, h := range g.machines {
		for _, dir := range []string{"commitlog", "diverged"} { // a file moves in this direction
			for r := range h.recordsBelow(dir) {
				stored[r.id] = true
			}
		}
	}
	for _, t := range g.topics() {
		if t.name == ballast {
			continue
		}
		served, isWhole := g.servedByAnyMember(t.name)
		if !isWhole && g.plan.archives() { // the archive may have what no member serves now
			continue
		}
		if err := g.ledger.CheckStored(deleting, t.name, func(id string) bool { return stored[id] || served[id] }); err != nil {
			return err
		}
	}
	return nil
}

// servedByAnyMember returns the ids in a topic, and whether every member has served every queue without
// an error. The client compares each message with what was sent.
func (g *group) servedByAnyMember(topic string) (ids map[string]bool, isWhole bool) {
	ids, isWhole = map[string]bool{}, true
	for _, b := range g.brokers {
		for q := range queues {
			found, err := g.operator.readQueue(b.Addr, topic, q)
			isWhole = isWhole && err == nil
			for _, f := range found {
				ids[f.ID] = true
			}
		}
	}
	return ids, isWhole
}

// outsideOneIn is the share of the seeds whose plans leave the model.
const outsideOneIn = 25

// pileUp ends a plan with a round of outages and crashes that has at least three faults at once.
func (p *Plan) pileUp(r *rand.Rand) {
	var outages []fault
	for _, f := range faults {
		if f.class == outage && faultsOf(f.name) > 0 && p.allows(f) {
			outages = append(outages, slices.Repeat([]fault{f}, f.weight)...)
		}
	}
	for range mostFaults + 1 + r.IntN(4) {
		p.addStep(r, pick(r, outages...), "")
		if r.IntN(2) == 0 {
			p.addStep(r, pick(r, p.faultsAmong("pause log-rolls-on hour-passes crashed crashed-at-write crashed-in-start all-killed")...), "")
		}
	}
	p.addStep(r, faultNamed("heal"), "")
}
