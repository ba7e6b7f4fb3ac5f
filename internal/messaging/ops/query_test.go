package ops

import (
	"math"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/store"
)

// TestQueryIsBounded: a result has at most MaxQueryBytes, and the rest comes with the next.
func TestQueryIsBounded(t *testing.T) {
	r := startRig(t, largeLog)
	for range 3 {
		r.sendTo("T", 0, strings.Repeat("z", 3<<20), "KEYS", "large")
	}
	opts := store.QueryOptions{To: math.MaxInt64, Max: 64}
	for _, want := range []int{2, 1} {
		found := must(r.Query(t.Context(), "T", "large", opts))
		got := records(found)
		if len(got) != want || len(found) > MaxQueryBytes {
			t.Fatalf("%d messages in %d bytes, want %d", len(got), len(found), want)
		}
		opts.Before = got[0].PhysicalOffset
	}
}
