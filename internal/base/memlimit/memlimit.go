// Package memlimit finds out how much memory this process may use, and divides it.
//
// A cgroup counts more than Go's heap: the program's code, socket buffers, and the pages of
// files that are mapped, cached or not yet written. The kernel takes file pages back when it
// must, but only while some are left. So the runtime gets three quarters at most, and the
// budget of large messages a quarter. Of the rest of the runtime's share, three quarters are the
// quota of what outlasts a request, which leaves room for garbage.
package memlimit

import (
	"math"
	"os"
	"runtime"
	"runtime/debug"
	"sync"

	"github.com/gantrymq/gantry/internal/base"
)

const (
	// Least is the smallest limit under which a server works.
	Least = 64 << 20
	// assumed is the memory of a system that does not report it.
	assumed = 8 << 30
	// leftToKernel is what the runtime leaves of a limit, unless that is more than half of it.
	leftToKernel = 96 << 20
	// maxBudget is more than any network keeps busy.
	maxBudget = 1 << 30
)

// A Limit is the memory of a process.
type Limit struct {
	Bytes  int64
	Source Source
}

// A Source says where a Limit comes from.
type Source string

// The sources of a limit.
const (
	Machine Source = "machine"
	Cgroup  Source = "cgroup"
	Setting Source = "memoryLimit"
	Runtime Source = "GOMEMLIMIT"
)

// System returns the limit of the process's cgroup, or the machine's memory if that is less.
var System = sync.OnceValue(func() Limit {
	machine := physical()
	if n := ofCgroup(os.DirFS("/")); n < machine {
		return Limit{n, Cgroup}
	}
	return Limit{machine, Machine}
})

// Find returns the limit in effect. setting is that of memoryLimit, or 0.
func Find(setting int64) Limit { return choose(System(), setting, debug.SetMemoryLimit(-1)) }

// choose returns the lowest of the limits. The setting also overrules the memory of the
// machine, which not every system reports. A runtime's limit that is set already is taken
// as the share of a limit that the runtime would have been given.
func choose(system Limit, setting, runtime int64) Limit {
	l := system
	if setting > 0 && (setting <= l.Bytes || l.Source == Machine) {
		l = Limit{setting, Setting}
	}
	if runtime < l.ForRuntime() {
		l = Limit{max(min(2*runtime, runtime+leftToKernel), runtime/3*4), Runtime}
	}
	return l
}

// ForRuntime returns the share of Go's runtime.
func (l Limit) ForRuntime() int64 {
	return max(l.Bytes-max(l.Bytes/4, leftToKernel), l.Bytes/2)
}

// ForBudget returns the size of the budget for large requests and responses.
func (l Limit) ForBudget() int64 { return min(max(l.Bytes, Least)/4, maxBudget) }

// ForQuota returns the size of the quota for what grows with clients, groups, queues and messages.
func (l Limit) ForQuota() int64 {
	l.Bytes = max(l.Bytes, Least)
	return (l.ForRuntime() - l.ForBudget()) / 4 * 3
}

// NewBudget returns the budget of a process, with its quota.
func (l Limit) NewBudget() *base.Budget {
	return base.NewBudget(l.ForBudget()).WithQuota(base.NewQuota(l.ForQuota()))
}

// BudgetOr returns shared, or if that is nil a new budget for the limit in effect.
func BudgetOr(shared *base.Budget, setting int64) *base.Budget {
	if shared != nil {
		return shared
	}
	return Find(setting).NewBudget()
}

// Apply gives the runtime its share, unless it has a limit already or the process may use the
// whole machine. It is for programs, not libraries. undo restores the former limit.
func (l Limit) Apply() (undo func()) {
	if l.Source == Machine || debug.SetMemoryLimit(-1) != math.MaxInt64 {
		return func() {}
	}
	before := debug.SetMemoryLimit(l.ForRuntime())
	return func() { debug.SetMemoryLimit(before) }
}

const (
	maxHeapFloor   = 48 << 20
	heapFloorShare = 64 // of the limit
)

// RaiseHeapFloor lets the heap grow further between two collections, until undo is called. A broker has
// only a few MiB of live data, and so would collect several times a second, which delays messages each time.
// The collector counts the floor as live data, but its pages are never touched. GOGC turns it off.
func (l Limit) RaiseHeapFloor() (undo func()) {
	if os.Getenv("GOGC") != "" {
		return func() {}
	}
	floor := make([]byte, min(l.Bytes/heapFloorShare, maxHeapFloor))
	return func() { runtime.KeepAlive(floor) }
}
