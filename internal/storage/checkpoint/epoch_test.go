package checkpoint

import "testing"

// The tests of packages check and inspect compare the verdicts on known files.
func FuzzEpochLines(f *testing.F) {
	for _, text := range []string{"", "2\n773307083\n7-7000\n8-8000\n", "3\r\n1\r\n7-7000\r\n6-8000\r\nx", "-1\n\n1--1"} {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		before := EpochLine{Value: -1, Start: -1}
		for l := range EpochLines(data) {
			if l.Offset < before.Offset || l.Offset > int64(len(data)) {
				t.Errorf("offset of %+v", l)
			}
			if l.Kind == "epoch" && l.Damage == "" {
				if l.Value <= before.Value || l.Start < before.Start {
					t.Errorf("%+v is accepted after %+v", l, before)
				}
				before = l
			}
		}
	})
}
