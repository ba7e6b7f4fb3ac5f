// Package seeded makes Go's runtime deterministic for the simulator, and gives it processes:
// sets of goroutines that have a wall clock of their own, and that stop and die together.
//
// It works only in a binary that was built with [Overlay]. There one seed decides which goroutine
// of a synctest bubble runs next, which case a select takes, the order of timers and of maps, and
// the numbers of math/rand. A goroutine runs until it blocks. A wait for a mutex lets the virtual
// clock advance. The binary needs GOMAXPROCS=1.
package seeded

import "time"

// A Process is inherited by the goroutines and timers that its goroutines start. The zero
// Process has all goroutines that have joined no other.
type Process int32

// A state is what [Process.Set] makes of a process.
type state int32

// The states of a process. A killed one never runs again, and its memory is collected.
const (
	Running state = iota
	Stopped
	Killed
)

// hooks are the functions that the overlay adds to the runtime. A file of the overlay sets them.
var hooks struct {
	start    func(seed uint64)
	join     func(process int32) (former int32)
	set      func(process, state int32)
	setClock func(process int32, ahead int64)
	collect  func(above uint64) (live uint64)
}

// Available reports whether the binary was built with the overlay.
func Available() bool { return hooks.start != nil }

// Start lets a seed decide from now on. It switches the garbage collector off; see Collect.
func Start(seed uint64) { hooks.start(seed) }

// Join moves the calling goroutine into p, and returns the process that it has left.
func (p Process) Join() Process { return Process(hooks.join(int32(p))) }

// Set stops, continues or kills p. A goroutine of p that calls it runs until it blocks.
func (p Process) Set(s state) { hooks.set(int32(p), int32(s)) }

// SetClock puts the wall clock of p ahead of the bubble's clock. Its monotonic clock stays.
func (p Process) SetClock(ahead time.Duration) { hooks.setClock(int32(p), int64(ahead)) }

// Collect collects garbage if the heap is above a size, and then returns the bytes that are
// left; otherwise it returns 0. All other goroutines of the bubble must be blocked. The program
// cannot tell whether a collection has happened, because pools are never emptied.
func Collect(above uint64) (live uint64) { return hooks.collect(above) }
