// Package crash decides how the process ends after a panic or a fatal error of the runtime.
package crash

import (
	"os"
	"runtime/debug"
)

// EndBySignal makes a crash in any goroutine end the process by SIGABRT, after the stacks are printed. Go would
// exit with 2, which is also the exit code of wrong usage, and supervisors are told not to restart after that.
//
// The kernel does not deliver that signal to the first process of a container, so the image runs servers as its children.
func EndBySignal() {
	if os.Getenv("GOTRACEBACK") != "crash" { // otherwise the operator has asked for a core dump
		forbidCoreDumps()
		markUndumpable()
	}
	debug.SetTraceback("crash")
}
