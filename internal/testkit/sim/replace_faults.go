package sim

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/cluster/controller"
	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/internal/rpc/clusterwire"
	"github.com/gantrymq/gantry/internal/rpc/ownreq"
	"github.com/gantrymq/gantry/internal/vfs"
)

// This file has the faults during the move of a controller. Each comes right after one stage of the move.

// The lines by which a leader logs its changes of the record.
const (
	machineJoined   = "a machine has joined"
	controllerMoves = "a controller moves"
	machineRetiring = "a machine is told to stop, because it is retired"
	machineRetired  = "a machine is retired"
)

var movesLog = []string{machineJoined, controllerMoves, machineRetiring, machineRetired}

// A stage is a point of a replacement that a log or a disk shows.
type stage struct {
	text      string
	isReached func(*replacement) bool
}

func hasLogged(line string) func(*replacement) bool {
	return func(r *replacement) bool { return r.logged[line] }
}

var stages = []stage{
	{"the new machine has joined", hasLogged(machineJoined)},
	{"the leader has proposed the move", func(r *replacement) bool { return slices.ContainsFunc(r.machines(), r.hasEntry) }},
	{"the move is committed", hasLogged(controllerMoves)},
	{"a machine has saved the record of the move", func(r *replacement) bool { return slices.ContainsFunc(r.machines(), r.hasRecord) }},
	{"one other controller rejects the old holder", func(r *replacement) bool { return slices.ContainsFunc(r.others, r.hasTenure) }},
	{"both other controllers reject the old holder", func(r *replacement) bool { return r.hasTenure(r.others[0]) && r.hasTenure(r.others[1]) }},
	{"the new holder has copied their state", func(r *replacement) bool { return r.hasTenure(r.newHolder) }},
	{"the old machine is told to stop", hasLogged(machineRetiring)},
	{"the old machine has left the record", hasLogged(machineRetired)},
}

func (r *replacement) machines() []*host {
	return append(slices.Clone(r.others), r.oldHolder, r.newHolder)
}

// savedRecord returns the machine's copy of the record, which is empty until it has saved one.
func (h *host) savedRecord() clusterwire.Record {
	v := h.volume()
	saved, err := controller.CopyIn(v.fs, filepath.Join(v.dir, ControllerDir))
	h.cluster.must(tools, err)
	if saved == nil {
		return clusterwire.Record{}
	}
	return saved.Record
}

func (h *host) raftState() ([]byte, error) {
	v := h.volume()
	return vfs.ReadFile(v.fs, filepath.Join(v.dir, ControllerDir, "raft.state"), 1<<20)
}

func (r *replacement) hasRecord(h *host) bool { return h.savedRecord().SeatOf(r.newHolder.ip) >= 0 }

// movedSeat matches the generation since which a machine holds a seat, in a record within a raft log.
var movedSeat = regexp.MustCompile(`"host":"[^"]+","since":(\d+)`)

// hasEntry reports whether a machine's raft log has the move, whether or not that is committed.
func (r *replacement) hasEntry(h *host) bool {
	state, _ := h.raftState() // a machine without that file has no entry
	return slices.ContainsFunc(movedSeat.FindAllSubmatch(state, -1), func(match [][]byte) bool {
		since, err := strconv.ParseUint(string(match[1]), 10, 64)
		return err == nil && since > r.generation
	})
}

// hasTenure reports whether a machine's controller has saved its state with the tenure of the new holder.
func (r *replacement) hasTenure(h *host) bool {
	state, err := h.raftState()
	if err != nil {
		return false
	}
	var image struct {
		Owner struct{ Tenures map[string]uint64 }
	}
	_, body, _ := bytes.Cut(state, []byte("\n"))
	h.cluster.must(tools, json.Unmarshal(body, &image))
	for _, tenure := range image.Owner.Tenures {
		if tenure > r.generation {
			return true
		}
	}
	return false
}

// The victims of a fault during a move.
const (
	theLeader = iota
	theOldHolder
	theNewHolder
	theFirstOther
	theSecondOther
	allMachines
	theNetwork
	victims
)

// allStagesHit has, for each victim, the counter which says that it has failed after every stage.
var allStagesHit = [victims]string{
	theLeader:      "leader-fails-after-each-stage",
	theOldHolder:   "old-holder-fails-after-each-stage",
	theNewHolder:   "new-holder-fails-after-each-stage",
	theFirstOther:  "first-other-fails-after-each-stage",
	theSecondOther: "second-other-fails-after-each-stage",
	allMachines:    "all-machines-fail-after-each-stage",
	theNetwork:     "network-fails-after-each-stage",
}

// A manner is how a machine fails.
type manner int

const (
	byKill manner = iota
	byPowerLoss
	byDeathAtWrite
	byHang
	manners
)

// interruptReplacement causes one fault during a replacement. The last three hexadecimal digits of the
// step's seed choose the manner, the victim and the stage, so that a scenario can list them all.
// If the digit before them is 1, the old machine is dead from the start, which is a second fault.
func (n *nemesis) interruptReplacement(old *host) {
	digit := func(place int) int { return int(n.step.Seed >> (4 * place) & 0xf) }
	after, victim, how := stages[digit(0)%len(stages)], digit(1)%victims, manner(digit(2))%manners
	n.count(old, "when", after.text)
	r := n.beginReplacement(old, digit(3)%4 == 1)
	n.awaitStage(r, after)
	if len(r.ended) == 0 {
		n.noteInterruption(victim, digit(0)%len(stages))
		base.ReachedIf(r.resume != nil, "move-loses-second-machine")
	}

	leader := n.leaders.byTerm[n.leaders.newest]
	if victim == theNetwork {
		n.splitControllers(r, leader)
	} else {
		hosts := map[int][]*host{
			theLeader: {leader}, theOldHolder: {old}, theNewHolder: {r.newHolder},
			theFirstOther: r.others[:1], theSecondOther: r.others[1:], allMachines: r.machines(),
		}
		n.failDuring(r, hosts[victim], how)
	}
	n.endReplacement(r)
}

// noteInterruption records that a victim fails after a stage, while the operator's command still runs.
func (n *nemesis) noteInterruption(victim, stage int) {
	n.stagesHit[victim] |= 1 << stage
	base.ReachedIf(n.stagesHit[victim] == 1<<len(stages)-1, allStagesHit[victim])
}

// awaitStage returns before any time has passed since the stage was reached.
func (n *nemesis) awaitStage(r *replacement, s stage) {
	for !s.isReached(r) {
		select {
		case <-n.stepped:
		case <-time.After(time.Second):
			if len(r.ended) > 0 && !s.isReached(r) {
				n.must(tools, cmp.Or(<-r.ended, fmt.Errorf("%s is retired, but no log or disk has shown that %s", r.oldHolder.name, s.text)))
			}
		}
	}
}

// failDuring takes machines away for some seconds. Half of the time the old holder stays away until it is retired.
func (n *nemesis) failDuring(r *replacement, hosts []*host, how manner) {
	if len(hosts) > 1 && how == byDeathAtWrite { // they are to fail at the same moment
		how = byPowerLoss
	}
	var resumes []func()
	for _, h := range hosts {
		switch {
		case h == r.oldHolder && r.resume != nil: // it is dead already
		case h == r.oldHolder && n.chance(2):
			r.resume = n.takeAway(h, how)
		default:
			resumes = append(resumes, n.takeAway(h, how))
		}
	}
	n.pause(pick(n.random, 100*time.Millisecond, 5*time.Second))
	for _, i := range n.random.Perm(len(resumes)) {
		resumes[i]()
		n.pause(200 * time.Millisecond)
	}
}

// takeAway lets a machine fail. It is killed where a power loss could take what it has acknowledged.
func (n *nemesis) takeAway(h *host, how manner) (resume func()) {
	switch {
	case how == byHang:
		n.note(h.name, "hangs")
		return h.machine.Freeze()
	case how == byDeathAtWrite:
		n.dieAtWrite(h, Write{RaftWrite, 1 + n.random.IntN(8)}, n.powerIfHarmless(h))
	case how == byPowerLoss && n.plan.syncs():
		n.note(h.name, "loses power")
		n.pullPlug(h)
	default:
		n.note(h.name, "is killed")
		h.kill()
	}
	return h.start
}

// splitControllers cuts the leader and the new holder off from the other machines. The new holder is
// cut off a little later, so it can still ask those for their state. Each side then has two of the
// three seats, unless the other controllers let only one holder take part.
func (n *nemesis) splitControllers(r *replacement, leader *host) {
	rest := ipsOf(slices.DeleteFunc(r.machines(), func(h *host) bool { return h == leader || h == r.newHolder }))
	n.note(leader.name, "is cut off with", r.newHolder.name)
	defer leader.machine.Sever(rest, BothWays)()
	// The new holder asks for the record once a second, unless it hears of a newer one. It has to
	// begin before the other side elects a leader, which would tell that side of the move.
	for range 4 {
		_, err := ownreq.GetClusterRecord.Call(context.Background(), call.Via(n.operator.rpc).Within(requestTimeout),
			r.newHolder.controllerAddr(), clusterwire.Query{Generation: math.MaxUint64})
		n.must(tools, err)
		time.Sleep(150 * time.Millisecond)
	}
	defer r.newHolder.machine.Sever(rest, BothWays)()
	time.Sleep(6 * time.Second) // each side has the time for an election
}
