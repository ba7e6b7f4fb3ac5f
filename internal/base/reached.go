package base

// OnReached receives the names that Reached and ReachedIf are given. The simulator sets it before it starts a server.
var OnReached func(name string)

// Reached marks a case that a scenario of the simulator must come to; the scenario has the line
// "reaches counter NAME". Without -tags invariants, the call compiles to nothing.
func Reached(name string) { ReachedIf(true, name) }

// ReachedIf marks such a case if cond is true. Every build evaluates cond, so it may only compare
// values that are at hand. Put any other condition behind Asserting.
func ReachedIf(cond bool, name string) {
	if invariantsTag && cond && OnReached != nil {
		OnReached(name)
	}
}
