package base

import "time"

// Time converts ms since 1970. 0 means "none" in every stored format, and gives
// the zero Time.
func Time(ms int64) time.Time {
	if ms == 0 {
		return time.Time{}
	}
	return time.UnixMilli(ms)
}
