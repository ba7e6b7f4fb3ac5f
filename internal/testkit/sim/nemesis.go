package sim

import (
	"math/rand/v2"
	"slices"
	"time"
)

// A nemesis causes the faults of a cluster, and is its operator.
type nemesis struct {
	*group            // that the present step concerns
	step   Step       // the present one
	random *rand.Rand // of that step
	// stepNumber counts the steps that have begun.
	stepNumber int

	outages []lasting
	// remedies are what the operator does once the cluster is healthy again.
	remedies   []func()
	passed     time.Duration // by which the clocks were set forward
	checkedFor time.Duration // see checkNowAndThen
	// archiveFullUntil is when the place of the archive last got room again.
	archiveFullUntil time.Time
	// stagesHit has, for each victim, a bit for each stage of a move after which it has failed.
	stagesHit [victims]uint
}

// A lasting is an outage that has not ended.
type lasting struct {
	host  *host
	takes resource
	undo  func()
	cause cause
}

func (n *nemesis) chance(in int) bool { return n.random.IntN(in) == 0 }

func (n *nemesis) pause(most time.Duration) {
	time.Sleep(time.Duration(n.random.Int64N(int64(most))))
}

// count notes that the fault or the planned action of the present step has happened. h may be nil.
func (n *nemesis) count(h *host, details ...any) {
	n.mu.Lock()
	if slices.Contains(plannedActions, n.step.Fault) {
		n.outcome.Planned[n.step.Fault]++
	} else {
		n.outcome.Faults[n.step.Fault]++
	}
	n.mu.Unlock()
	what := []any{n.step.Fault}
	if h != nil {
		what = []any{h.name, n.step.Fault}
	}
	n.note(append(what, details...)...)
	n.countOverlap()
}

// play runs the steps of the plan.
func (n *nemesis) play() {
	n.random = rand.New(rand.NewPCG(0, 0))
	n.recover()
	_, isVirtual := n.world.(VirtualWorld)
	n.isUndisturbed.Store(isVirtual)
	defer n.isUndisturbed.Store(false)
	began := time.Now()
	for _, s := range n.plan.Steps {
		if n.Length > 0 && time.Since(began) > n.Length {
			break
		}
		n.must("", nil)
		n.stepNumber++
		n.mu.Lock()
		n.outcome.Steps = n.stepNumber
		n.mu.Unlock()
		f := faultNamed(s.Fault)
		if !n.plan.allows(f) || n.plan.lacks(s.Target) || f.virtual && !isVirtual {
			continue
		}
		if f.class == episode && n.isOutside() { // it needs a healthy cluster, and may destroy the last copy of a message
			continue
		}
		isQuickSwitch := s.Fault == "site-switched" && !n.plan.has(Far) // over a slow link it holds deliveries for seconds
		if !hasWord("pause long-pause", s.Fault) && !isQuickSwitch {
			n.isUndisturbed.Store(false)
		}
		n.step, n.random = s, rand.New(rand.NewPCG(uint64(s.Seed), 0))
		if f.class == episode {
			n.recover()
		}
		n.group = n.groups[int(s.Seed)%len(n.groups)]
		if f.class == episode {
			n.awaitOlderMessagesArchived()
		}
		n.beginStep(f, n.target(s.Target))
		if f.class == outage {
			n.pause(pick(n.random, 50*time.Millisecond, 50*time.Millisecond, time.Second))
		}
	}
}

// beginStep causes a fault or a planned action. h is nil for one without targets.
func (n *nemesis) beginStep(f fault, h *host) {
	if allowsRepeats(f.name) {
		n.noteFault()
	}
	f.cause(n, h)
}

func (n *nemesis) target(t Target) *host {
	if t == "" {
		return nil
	}
	leader := n.glance()
	switch {
	case t == Master:
		return n.master
	case t == Slave:
		return pick(n.random, n.peersOf(n.master)...)
	case t == Standby:
		return pick(n.random, n.standbys()...)
	case t == AnyNameServer:
		return pick(n.random, n.names...)
	case t == TheProxy:
		return n.proxies[0]
	case t == Leader && leader != nil:
		return leader
	}
	return pick(n.random, n.controllers...)
}

// impair begins an outage of a host's resource, unless that has one.
func (n *nemesis) impair(h *host, r resource, begin func() (undo func())) {
	if !h.impaired[r] {
		h.impaired[r] = true
		n.outages = append(n.outages, lasting{h, r, begin(), n.cause()})
	}
}

// endOutages ends them in a random order.
func (n *nemesis) endOutages() {
	for len(n.outages) > 0 {
		i := n.random.IntN(len(n.outages))
		o := n.outages[i]
		n.outages = slices.Delete(n.outages, i, i+1)
		o.host.impaired[o.takes] = false
		o.undo()
		n.note(o.host.name, "has its", resourceNames[o.takes], "back")
		n.pause(200 * time.Millisecond)
	}
}

var resourceNames = [resources]string{"process", "links", "bandwidth", "disk", "clock", "share", "hearing", "listings"}

// heal lets the outages last a little, and ends them. Most of the time the next ones then hit a
// cluster that is still recovering.
func (n *nemesis) heal(*host) {
	n.pause(pick(n.random, 500*time.Millisecond, 3500*time.Millisecond))
	n.endOutages()
	if n.chance(3) {
		n.recover()
		n.checkNowAndThen()
		n.pause(500 * time.Millisecond)
	}
}

// recover ends the outages, waits until every group is healthy, and applies the fixes.
func (n *nemesis) recover() {
	n.endOutages()
	for _, g := range n.groups {
		begin := time.Now()
		master := g.awaitHealth()
		n.mu.Lock()
		n.outcome.Recoveries = append(n.outcome.Recoveries, time.Since(begin).Round(time.Millisecond))
		n.mu.Unlock()
		n.note(g.name, "is healthy under", master.name)
		g.correctStoreTimes()
		g.takeSnapshots()
		for _, topic := range g.undone {
			g.giveUp(topic)
		}
		g.undone = nil
		g.acceptLostKeys()
	}
	for _, remedy := range n.remedies {
		remedy()
	}
	n.remedies = nil
	for _, g := range n.groups {
		n.awaitArchivedBack(g)
	}
}
