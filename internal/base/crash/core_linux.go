package crash

import "golang.org/x/sys/unix"

// markUndumpable stops a core dump that is piped to a program such as systemd-coredump, for which Linux
// ignores the limit on its size. From then on only root can attach a debugger, or read the process's memory.
func markUndumpable() {
	_ = unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0) // only an invalid value fails
}
