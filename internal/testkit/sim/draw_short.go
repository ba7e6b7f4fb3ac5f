package sim

import (
	"math/rand/v2"
	"slices"
	"strings"
)

// shortPercent of the plans have one workload and a few faults. Such a run costs a fraction of a
// long one, and no other fault repairs or excuses what its faults have done.
const shortPercent = 93

// commonFaults make a master reject writes, or make it or its successor rebuild its state, so they disturb every workload.
const commonFaults = `killed killed terminated stopped isolated killed-at-write switched-off-at-write crashed crashed-at-write crashed-at-write
	crashed-in-start crashed-in-stop restarted elected promoted promoted power-cut power-cut-at-write switched-by-election switched-by-signal drained
	killed-at-write crashed-at-write drained slaves-killed slaves-killed disk-nearly-full power-cut-alone replaced-while-cut-off replaced-while-cut-off
	killed-at-write crashed-at-write power-cut-alone power-cut-behind-slaves all-lose-power lagging-slave-left lagging-slave-left spread-interrupted
	spread-interrupted spread-interrupted spread-interrupted spread-interrupted restrictions-changed restrictions-changed due-on-full-disk due-on-full-disk
	keys-without-master keys-without-master keys-without-master keys-without-master keys-without-master `

// These faults disturb one kind of state. A workload names those that it aims at.
const (
	ofLog     = "log-rolls-on log-rolls-on hour-passes disk-full cleaned-by-force replaced-after-retention repaired "
	ofTime    = "long-pause hour-passes clock-wrong clock-set clock-far-wrong "
	ofLinks   = "connections-reset partitioned slowed "
	ofMembers = "controller-unheard set-change-unheard members-change disk-lost record-damaged all-lose-power all-killed "
	ofTables  = "topic-made-again users-lost disk-lost snapshot-put-back all-killed disk-full "
	ofArchive = "log-rolls-on log-rolls-on log-rolls-on hour-passes long-pause location-away location-full object-lost slip-undone archive-late disk-lost "
)

// drawShort draws a plan around one workload. A third of them are also around one episode, which is
// drawn by its weight. The set-up is drawn until it fits both.
func (p *Plan) drawShort(r *rand.Rand) {
	var subject *fault
	if r.IntN(3) == 0 {
		var lots []fault
		for _, f := range faults {
			if f.class == episode && p.tries(f.known) {
				lots = append(lots, slices.Repeat([]fault{f}, f.weight)...)
			}
		}
		subject = new(pick(r, lots...))
	}
	w := pick(r, drawnWorkloads()...)
	for {
		p.drawSetUp(r, noFocus, 2)
		p.Workloads = []string{w.name}
		if w.needs.isMet(p) && (subject == nil || p.allows(*subject)) {
			break
		}
		if subject != nil { // it may need a certain workload
			w = pick(r, drawnWorkloads()...)
		}
	}
	if p.isRedundant() && !p.works(forwardedSends) {
		p.Workloads = append(p.Workloads, forwardedSends)
	}
	own, common := p.faultsAmong(w.aims), p.faultsAmong(commonFaults)
	rounds := 4 + r.IntN(4)
	if subject != nil {
		rounds = 3
	}
	if r.IntN(3) == 0 { // times and repeats are checked more strictly before the first fault
		p.addStep(r, faultNamed("long-pause"), "")
	}
	if f := faultNamed("slaves-missed"); p.allows(f) && r.IntN(2) == 0 {
		p.addStep(r, faultNamed("pause"), "")
		p.addStep(r, f, "")
	}
	for round := range rounds {
		p.addStep(r, faultNamed("pause"), "") // the workload gets some state
		switch {
		case subject != nil && round == 1:
			p.addStep(r, *subject, "")
		case len(own) > 0 && r.IntN(5) < 2:
			p.addRound(r, pick(r, own...))
		default:
			p.addRound(r, pick(r, common...))
		}
	}
	p.addStep(r, faultNamed("pause"), "")
}

// faultsAmong returns those of some names that the plan allows.
func (p *Plan) faultsAmong(names string) (allowed []fault) {
	for name := range strings.FieldsSeq(names) {
		if f := faultNamed(name); p.allows(f) {
			allowed = append(allowed, f)
		}
	}
	return allowed
}

// addRound adds a fault that mostly hits the master, and now and then while a slave is behind.
func (p *Plan) addRound(r *rand.Rand, f fault) {
	isSlaveAway := f.class != episode && !p.isLone() && r.IntN(4) == 0
	if isSlaveAway {
		p.addStep(r, faultNamed(pick(r, "killed", "stopped", "isolated", "slowed")), Slave)
	}
	p.addStep(r, f, pick(r, Master, Master, Master, ""))
	if f.class == outage && p.isControlled() {
		p.addStep(r, faultNamed("pause"), "") // mostly long enough for an election
	}
	if f.class == outage || isSlaveAway {
		p.addStep(r, faultNamed("heal"), "")
	}
}
