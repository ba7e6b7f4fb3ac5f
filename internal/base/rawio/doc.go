// Package rawio reads and writes sockets without telling Go's scheduler. Such calls
// never block. The first ordinary system call after each wait wakes the runtime's
// monitor thread, which costs as much as several requests. It works on Linux only.
package rawio
