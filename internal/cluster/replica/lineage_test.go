package replica

import (
	"fmt"
	"testing"
)

func TestTablesAreOrderedByWhatTheyHaveMissed(t *testing.T) {
	common := Lineage{}.with(Step{Run: "a", Version: 1}).with(Step{Run: "a", Process: "p", Version: 2})
	promoted := common.with(Step{Run: "b", Version: 3})
	long := common
	for i := range 2 * maxSteps {
		long = long.with(Step{Run: "a", Process: fmt.Sprint(i), Version: int64(3 + i)})
	}
	for name, c := range map[string]struct{ newer, older Lineage }{
		"a further change":           {common.with(Step{Run: "a", Process: "p", Version: 3}), common},
		"a promotion":                {promoted, common},
		"a change against promotion": {common.with(Step{Run: "a", Process: "q", Version: 3}), promoted},
		"changes in two epochs":      {promoted.with(Step{Run: "b", Process: "q", Epoch: 2, Version: 4}), common.with(Step{Run: "a", Process: "p", Epoch: 1, Version: 9})},
		"steps that were dropped":    {long, common},
	} {
		newer, older := VersionResponse{Version: 500, Lineage: c.newer}, VersionResponse{Version: 900, Lineage: c.older}
		if compareTables(newer, older) <= 0 || compareTables(older, newer) >= 0 || len(c.newer) > maxSteps {
			t.Errorf("%s: %v is not after %v", name, c.newer, c.older)
		}
	}
}
