package sim

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/cluster/controller"
	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/store"
)

// A host is a machine with its server.
type host struct {
	Server
	cluster  *cluster
	group    *group // of a broker
	machine  Machine
	name, ip string

	isLearner bool        // by asyncLearner
	isLost    bool        // with its site
	isMaster  bool        // by the last role that it has logged
	isReady   bool        // a machine of three has said so since its start
	keepsLog  atomic.Bool // the test lets none of its log expire

	lingers      bool   // by its log since its start
	hasRecovered bool   // its store was not closed before its last start
	isRetiring   bool   // the operator has begun to retire the machine, so it may stop by itself
	ledTerm      uint64 // the last term in which its controller became the leader

	ended <-chan error // nil while it is down
	// mayEnd, unless nil, reports whether the server has a reason to end by itself with an error.
	mayEnd    func(error) bool
	isFull    bool // its disk
	impaired  [resources]bool
	skew      time.Duration // of its clock, for good
	snapshots []snapshot    // the oldest first
	cutAt     time.Time     // when it last cut or deleted its log for a master; cluster.mu guards it
}

// A resource is what an outage takes from a host. Each has one outage at a time.
type resource int

const (
	process resource = iota
	link
	bandwidth
	disk
	clock
	share
	hearing  // of the controllers' responses
	listings // of the buckets, which all hosts have in common
	resources
)

// set adds settings, separated by spaces, for the next start.
func (h *host) set(settings string) {
	h.Settings = append(h.Settings, strings.Fields(settings)...)
	if h.group != nil && strings.Contains(settings, "messageIndexEnable=false") {
		h.group.hasSkippedIndex = true
	}
}

func (h *host) virtual() VirtualMachine { return h.machine.(VirtualMachine) }

func (h *host) nameServerAddr() string { return fmt.Sprint(h.ip, ":", NameServerPort) }
func (h *host) controllerAddr() string { return fmt.Sprint(h.ip, ":", ControllerPort) }

func (h *host) isUp() bool { return h.ended != nil }

func (h *host) start() {
	h.mayEnd, h.isReady, h.lingers = nil, false, false
	if h.isFull {
		h.excuseEnd(model.FullAtStart, isDiskFull)
	}
	if h.group != nil {
		h.group.starts.Add(1)
		h.group.ledger.SetMaster(h.name, h == h.group.master && !h.cluster.plan.isControlled())
	}
	h.setEnded(h.machine.Start(h.Server))
}

func (h *host) setEnded(ended <-chan error) {
	wasUp := h.isUp()
	h.ended = ended
	if h.group == nil {
		return
	}
	base.ReachedIf(wasUp && ended == nil && h == h.group.master && h.group.hasFreshNewcomer(), "master-ends-after-a-first-pull")
	h.group.countMembers()
	if ended == nil {
		h.group.ledger.SetMaster(h.name, false)
	}
}

// hasEnded reports whether the server has ended by itself. It is then down, and inside the fault model it must have had a reason.
func (h *host) hasEnded() bool {
	if len(h.ended) == 0 {
		return false
	}
	err := <-h.ended
	isRetired := h.isRetiring && errors.Is(err, controller.ErrRetired)
	hasReason := isRetired || h.cluster.isOutside() || (h.mayEnd != nil && h.mayEnd(err))
	if !hasReason {
		h.cluster.must(running, fmt.Errorf("%s has ended by itself: %v", h.name, err))
	}
	h.cluster.note(h.name, "has ended:", err)
	h.machine.Kill()
	h.setEnded(nil)
	return true
}

// excuseEnd lets the server end by itself with an error that matches. A real process has only an exit code.
func (h *host) excuseEnd(e model.Excuse, matches func(error) bool) {
	_, isVirtual := h.machine.(VirtualMachine)
	h.mayEnd = func(err error) bool {
		if err == nil || isVirtual && !matches(err) {
			return false
		}
		h.cluster.use(e)
		return true
	}
}

func anyError(error) bool { return true }

func isDiskFull(err error) bool {
	return errors.Is(err, store.ErrDiskFull)
}

func (h *host) kill() {
	if !h.hasEnded() && h.isUp() {
		h.cluster.noteFault()
	}
	h.machine.Kill()
	h.setEnded(nil)
}

// terminate sends SIGTERM, and returns the error with which the server ends.
func (h *host) terminate() error {
	if h.hasEnded() || !h.isUp() {
		return nil
	}
	if h.group != nil {
		h.group.stopsBegun.Add(1)
		defer h.group.stopsEnded.Add(1)
	}
	h.machine.Terminate()
	limit := h.cluster.StopLimit
	if h.impaired[disk] {
		limit = patience
	}
	return h.awaitExit(limit)
}

// awaitExit returns the error with which a server ends that has got a signal.
func (h *host) awaitExit(limit time.Duration) error {
	h.cluster.must(stopping, h.cluster.poll(limit, func() error {
		if len(h.ended) == 0 {
			return fmt.Errorf("%s does not stop within %v", h.name, limit)
		}
		return nil
	}))
	err := <-h.ended
	h.machine.Kill()
	h.setEnded(nil)
	return err
}

// stop is terminate during faults. A server that is still starting reports the interruption.
func (h *host) stop() {
	if err := h.terminate(); err != nil {
		h.cluster.note(h.name, "ends with:", err)
	}
}

func (h *host) emptyDisk() {
	h.machine.EmptyDisk()
	h.snapshots = nil
}
