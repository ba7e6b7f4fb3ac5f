//go:build unix

package fdlimit

import (
	"math"
	"syscall"
)

// Limit returns how many descriptors the process may have. It may change while the process runs.
func Limit() int {
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) != nil {
		return math.MaxInt32
	}
	return int(min(limit.Cur, math.MaxInt32))
}
