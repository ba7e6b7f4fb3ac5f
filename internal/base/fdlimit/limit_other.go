//go:build !unix

package fdlimit

import "math"

// Limit returns how many descriptors the process may have. This system sets no limit.
func Limit() int { return math.MaxInt32 }
