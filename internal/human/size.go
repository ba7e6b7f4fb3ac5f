package human

import (
	"fmt"
	"strings"

	"github.com/dustin/go-humanize"
)

// ParseSize reads a number of bytes: 4096, 64KiB or 64Ki in powers of 1024, and 1.5MB or 1.5M in
// powers of 1000. Case does not count, and a fraction of a byte is dropped.
func ParseSize(text string) (int64, error) {
	text = strings.TrimSpace(text)
	n, err := humanize.ParseBigBytes(text) // ParseBytes multiplies in floating point, and makes 8.2MB one byte less
	// The library would read 1,5M as 15M, and 1.000 as one byte.
	hasNoUnit := strings.Trim(text, "0123456789. bB") == ""
	isAmbiguous := strings.Contains(text, ",") || (hasNoUnit && strings.Contains(text, "."))
	if err != nil || isAmbiguous || !n.IsInt64() {
		return 0, fmt.Errorf("%.100q is not a size: give bytes, or 64MiB, 1.5GB", text)
	}
	return n.Int64(), nil
}

// Size writes a rounded number of bytes, such as "1.5 GiB". A negative size is unknown.
func Size(bytes int64) string {
	if bytes < 0 {
		return "?"
	}
	return humanize.IBytes(uint64(bytes))
}
