//go:build interop

package cluster

import "syscall"

// A test that times out runs no clean-up.
func init() { childAttributes = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} }
