package sim

import (
	"math/rand/v2"
	"slices"
)

// This file says what ends the checks for duplicates, and gives drawn plans a part in which those apply.
// [model.Ledger.MayRepeat] has the rule.

// noteFault ends the checks for duplicates. Besides the steps that are faults, each kill or power loss
// within another step calls it, and so does each failover.
func (c *cluster) noteFault() {
	if !c.hasHadFault.Swap(true) {
		c.note("duplicates are allowed from here on")
	}
	for _, g := range c.groups {
		g.ledger.NoteFault()
	}
}

// allowsRepeats reports whether a step is a fault for the checks of duplicates. What is only slow is load. But
// the step slowed holds packets up for longer than the time-outs of requests, so responses are lost.
func allowsRepeats(step string) bool { return faultsOf(step) > 0 || step == "slowed" }

const (
	// plannedChanges move the master or restart a server, and cause no fault.
	plannedChanges = "restarted switched-by-signal switched-by-election"
	// trialsOfRepeats cause no fault, and look mainly for duplicates.
	trialsOfRepeats = "listeners-slow jobs-outlast-restart"
)

// drawFaultFreeStart puts steps before the first fault, where duplicates are judged. The plan's trials that
// look for duplicates move there, and one plan in three gets a planned change under its workloads.
func (p *Plan) drawFaultFreeStart(r *rand.Rand) {
	steps := p.Steps
	p.Steps = nil
	if r.IntN(3) == 0 {
		change := pick(r, p.faultsAmong(plannedChanges)...)
		if p.hasSites() {
			change = faultNamed("site-switched")
		}
		p.addStep(r, faultNamed("pause"), "")
		p.addStep(r, change, pick(r, Master, Master, Master, ""))
		p.addStep(r, faultNamed("pause"), "")
	}
	isTrial := func(s Step) bool { return hasWord(trialsOfRepeats, s.Fault) }
	for _, s := range steps {
		if isTrial(s) {
			p.Steps = append(p.Steps, s)
		}
	}
	p.Steps = append(p.Steps, slices.DeleteFunc(steps, isTrial)...)
}
