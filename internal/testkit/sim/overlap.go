package sim

import (
	"fmt"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/testkit/sim/model"
)

// This file counts the faults that overlap, and so decides whether a run is inside the fault model.
//
// A step is one cause, however many servers it hits. An outage lasts until it is healed, and an event
// until its server has been started again. The recovery after that is not counted, so in doubt a run
// is inside, where all promises are checked. An episode begins in a healthy cluster, and must itself
// cause at most two faults at once.

// mostFaults is how many faults at once Gantry must survive.
const mostFaults = 2

const (
	// harmlessSteps are no faults of the model, and neither are plannedActions. What is only slow counts as load.
	harmlessSteps = "heal checked pause long-pause log-rolls-on hour-passes snapshot-taken slowed disk-slow location-slow link-slow listings-late"
	// doubleFaults are the events that cause a second fault during their first.
	doubleFaults = "crashed-in-start promoted-back promoted-while-discarding"
	// promotions begin with the death of the master, and end all outages.
	promotions = "promoted promoted-back promoted-after-disk-loss promoted-while-discarding"
)

// faultsOf returns how many faults of the model an outage or an event causes at once.
func faultsOf(step string) int {
	switch {
	case hasWord(harmlessSteps, step), slices.Contains(plannedActions, step):
		return 0
	case hasWord(doubleFaults, step):
		return 2
	}
	return 1
}

// A cause is the step that has begun an outage.
type cause struct {
	number int // in the plan, from 1 on
	fault  string
}

// earlierFaults returns the names of the earlier steps whose faults are still going on.
func (n *nemesis) earlierFaults() []string {
	var causes []cause
	for _, o := range n.outages {
		if o.cause != n.cause() && faultsOf(o.cause.fault) > 0 && !slices.Contains(causes, o.cause) {
			causes = append(causes, o.cause)
		}
	}
	return namesOf(causes, func(c cause) string { return c.fault })
}

func (n *nemesis) cause() cause { return cause{n.stepNumber, n.step.Fault} }

// countOverlap marks the run as outside the model if the fault of the present step is one too many.
// It is called when that fault happens, so a step that is skipped does not count.
func (n *nemesis) countOverlap() {
	own := faultsOf(n.step.Fault)
	if hasWord(promotions, n.step.Fault) && n.master.impaired[process] {
		own-- // the master is down already
	}
	earlier := n.earlierFaults()
	base.ReachedIf(len(earlier)+own >= 5, "five-faults-at-once")
	if own == 0 || len(earlier)+own <= mostFaults || n.isOutside() {
		return
	}
	reason := fmt.Sprintf("%s during %s", n.step.Fault, strings.Join(earlier, " and "))
	n.note("the run leaves the fault model by", model.OutOfScope.String()+":", reason)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.outcome.Outside = reason
}

// hasRoomForFault reports whether the present step may cause a second fault without leaving the model.
func (n *nemesis) hasRoomForFault() bool { return len(n.earlierFaults())+2 <= mostFaults }

// An overlap follows the steps of a plan, and counts the faults that last if no step is skipped.
type overlap struct{ lasting int }

// admits reports whether a step can come next without leaving the model.
func (o *overlap) admits(f fault) bool {
	return f.class == episode || faultsOf(f.name) == 0 || o.lasting+faultsOf(f.name) <= mostFaults
}

func (o *overlap) add(f fault) {
	switch {
	case f.endsOutages():
		o.lasting = 0
	case f.class == outage:
		o.lasting += faultsOf(f.name)
	}
}

func (f fault) endsOutages() bool {
	return f.class == episode || hasWord("heal checked "+promotions, f.name)
}

// MayLeaveModel reports whether the plan has three faults at once. Its run can still stay inside,
// because a step is skipped if it cannot happen then.
func (p *Plan) MayLeaveModel() bool {
	var o overlap
	for _, s := range p.Steps {
		f := faultNamed(s.Fault)
		if !o.admits(f) {
			return true
		}
		o.add(f)
	}
	return false
}

// keepInside heals the outages before each step that would be a third fault.
func (p *Plan) keepInside() {
	var o overlap
	steps := p.Steps
	p.Steps = nil
	for _, s := range steps {
		f := faultNamed(s.Fault)
		if !o.admits(f) {
			p.Steps = append(p.Steps, Step{Fault: "heal", Seed: s.Seed + 1})
			o = overlap{}
		}
		p.Steps = append(p.Steps, s)
		o.add(f)
	}
}

// StepsOfLoneMaster returns the names of the steps that come while an outage keeps a master from one of its slaves.
func (p *Plan) StepsOfLoneMaster() (names []string) {
	isAlone := false
	for _, s := range p.Steps {
		if isAlone {
			names = append(names, s.Fault)
		}
		takesSlave := s.Target == Slave && hasWord("killed terminated stopped switched-off isolated", s.Fault)
		leavesMaster := s.Target == Master && hasWord("isolated slaves-killed", s.Fault)
		isAlone = takesSlave || leavesMaster || (isAlone && !faultNamed(s.Fault).endsOutages())
	}
	return names
}
