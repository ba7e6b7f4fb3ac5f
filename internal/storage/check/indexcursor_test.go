package check

import "testing"

func TestRecordKeys(t *testing.T) {
	for name, tc := range map[string]struct {
		entries          []int32
		foreign, missing int
	}{
		"in turn":          {[]int32{1, 2, 2, 9}, 0, 0},
		"without the tags": {[]int32{1, 2, 2}, 0, 0},
		"out of turn":      {[]int32{9, 2, 1, 2}, 0, 0},
		"indexed twice":    {[]int32{1, 2, 2, 1, 2, 2}, 0, 0},
		"a twin missing":   {[]int32{2, 1}, 0, 1},
		"a foreign hash":   {[]int32{7, 2, 2}, 1, 1},
		"no entries":       {nil, 0, 3},
	} {
		keys, foreign := recordKeys{hashes: []int32{1, 2, 2, 9}, required: 3}, 0
		for _, hash := range tc.entries {
			if !keys.match(hash) {
				foreign++
			}
		}
		if missing := keys.missing(); foreign != tc.foreign || missing != tc.missing {
			t.Errorf("%s: %d foreign, %d missing, want %d and %d", name, foreign, missing, tc.foreign, tc.missing)
		}
	}
}
