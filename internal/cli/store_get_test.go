package cli

import (
	"math"
	"strconv"
	"testing"
)

func TestGetWithTheLargestNumber(t *testing.T) {
	b := newBench(t)
	for _, body := range []string{"one", "two"} {
		b.must(exitOK, append([]string{"store", "put", "/s", "Orders", "--body", body}, smallSizes...)...)
	}
	wantBodies(t, b.must(exitOK, "store", "get", "/s", "Orders", "0", "1", "-n", strconv.Itoa(math.MaxInt), "--json"), "two")
}
