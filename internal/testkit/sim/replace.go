package sim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/health"
	"github.com/gantrymq/gantry/internal/base"
)

// This file replaces one of three machines as the manual says: the spare machine starts with the
// founders' list, and "gantry cluster retire" moves the old machine's controller to it. The old
// machine then returns with its disk. At last it is emptied, and is the spare for the next step.

// replacements are the steps that need the spare machine.
const replacements = "machine-replaced dead-machine-replaced move-interrupted"

func (p *Plan) replacesMachines() bool {
	return slices.ContainsFunc(p.Steps, func(s Step) bool { return hasWord(replacements, s.Fault) })
}

// A replacement is the state of one such step.
type replacement struct {
	oldHolder, newHolder *host
	others               []*host         // the holders of the two seats that stay
	generation           uint64          // of the record before the step
	logged               map[string]bool // the lines of movesLog that a leader has logged since
	ended                chan error      // gets the result of the operator's first command
	// resume, unless nil, ends the outage of an old holder that stays away until it is retired.
	resume func()
}

func (n *nemesis) replaceMachine(old *host) {
	n.count(old)
	n.endReplacement(n.beginReplacement(old, false))
	base.Reached("live-machine-is-replaced")
}

func (n *nemesis) replaceDeadMachine(old *host) {
	n.count(old)
	n.endReplacement(n.beginReplacement(old, true))
	base.Reached("dead-machine-is-replaced")
}

// setMachines says which machines the cluster has. Clients and the operator use all their name servers.
func (g *group) setMachines(hosts []*host) {
	g.names, g.controllers, g.brokers = hosts, hosts, slices.Clone(hosts)
	if !slices.Contains(hosts, g.master) {
		g.master = hosts[0] // until the next view
	}
}

// beginReplacement starts the new machine and the command, which itself waits for what it needs.
func (n *nemesis) beginReplacement(old *host, isDead bool) *replacement {
	if n.leaders.newest == 0 {
		n.must(leading, errors.New("no election was seen, so raft's log has other words now: adapt becameLeader"))
	}
	r := &replacement{oldHolder: old, newHolder: n.spareMachine(), others: n.slavesOf(old), logged: map[string]bool{}, ended: make(chan error, 1)}
	for _, h := range n.brokers {
		r.generation = max(r.generation, h.savedRecord().Generation)
	}
	n.replacement, n.stepped = r, make(chan struct{}, 1)
	if isDead {
		r.resume = n.takeAway(old, pick(n.random, byKill, byPowerLoss, byHang))
	}
	n.note(r.newHolder.name, "joins, to replace", old.name)
	old.isRetiring = true
	n.setMachines(append(slices.Clone(n.brokers), r.newHolder))
	r.newHolder.start()
	a, done := n.admin()
	go func() {
		defer done()
		r.ended <- retireMachine(a, old)
	}()
	return r
}

// retireMachine is "gantry cluster retire HOST". It succeeds too if an earlier command has done the work.
func retireMachine(a *admin.Admin, h *host) error {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	m, err := health.NewMover(ctx, a)
	if err != nil {
		return err
	}
	if _, isMember := m.Record.Machine(h.ip); !isMember {
		return nil
	}
	m.Waiting = func(what string) { h.cluster.note("the command that retires", h.name, "waits for", what) }
	return m.Retire(ctx, h.ip)
}

// endReplacement follows the faults of a step. After a fault, the operator may have to repeat the command.
func (n *nemesis) endReplacement(r *replacement) {
	old := r.oldHolder
	if err := <-r.ended; err != nil && slices.Contains(plannedActions, n.step.Fault) {
		n.must(tools, fmt.Errorf("%s is not retired, although nothing has failed: %w", old.name, err))
	} else if err != nil {
		n.note("the command that retires", old.name, "fails:", err)
		n.eventually(tools, func() error {
			a, done := n.admin()
			defer done()
			return retireMachine(a, old)
		})
	}
	n.note(old.name, "is retired")
	n.setMachines(n.slavesOf(old))
	n.bringBack(r)
	old.isRetiring, n.replacement = false, nil
	old.emptyDisk()
	n.recover()
	n.eventually(tools, r.checkRecords)
}

// bringBack lets the old holder run again with its disk. Mostly it cannot reach the others at first, so
// it starts as the holder that it was. It must stop by itself once it hears of the record.
func (n *nemesis) bringBack(r *replacement) {
	old := r.oldHolder
	awaitEnd := func() {
		n.eventually(stopping, func() error {
			if old.hasEnded() || !old.isUp() {
				return nil
			}
			return fmt.Errorf("%s keeps running, although it is retired", old.name)
		})
	}
	if r.resume == nil {
		awaitEnd()
		r.resume = old.start
	}
	n.note(old.name, "returns with its old disk")
	heal := old.machine.Sever(ipsOf(n.brokers), BothWays)
	r.resume()
	n.pause(pick(n.random, time.Millisecond, 2*time.Second, 5*time.Second))
	heal()
	awaitEnd()
}

// checkRecords returns an error unless each machine has saved that the new holder has replaced the old one.
func (r *replacement) checkRecords() error {
	for _, h := range append(slices.Clone(r.others), r.newHolder) {
		record := h.savedRecord()
		if _, hasOld := record.Machine(r.oldHolder.ip); hasOld || record.SeatOf(r.newHolder.ip) < 0 {
			return fmt.Errorf("%s has replaced %s, but the record of %s has the machines %v, and the controllers on %v", r.newHolder.name, r.oldHolder.name, h.name, record.Hosts(), record.Holders())
		}
	}
	return nil
}
