package base

import "sync/atomic"

// An Atomic holds a pointer of the type P, which is nil at first. It takes the place of an
// atomic.Pointer in a field that is only loaded and stored. Each package that can reach the field
// compiles its methods again, and these take a quarter of the time.
type Atomic[P any] struct{ value atomic.Value }

// Load returns the pointer. It does not allocate.
func (a *Atomic[P]) Load() P {
	p, _ := a.value.Load().(P)
	return p
}

// Store replaces the pointer with p, which may be nil. It does not allocate.
func (a *Atomic[P]) Store(p P) { a.value.Store(p) }
