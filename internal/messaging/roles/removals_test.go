package roles

import (
	"maps"
	"strconv"
	"testing"

	"github.com/gantrymq/gantry/message"
)

func TestPagesHaveEveryRemovalOnce(t *testing.T) {
	all, got, count := make(removals), make(removals), 0
	for i := range 2*maxRemovals + 10 {
		all[strconv.Itoa(i)] = message.PhysicalOffset(100 + i%2) // a position has more than a page
	}
	for next := new(Removal); next != nil; {
		var page removals
		page, next = pageOfRemovals(all, *next)
		if len(page) > maxRemovals {
			t.Fatalf("a page has %d removals", len(page))
		}
		maps.Copy(got, page)
		count += len(page)
	}
	if !maps.Equal(got, all) || count != len(all) {
		t.Errorf("the pages have %d removals, %d distinct ones, want %d", count, len(got), len(all))
	}
}
