package removals

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/gantrymq/gantry/message"
)

func TestPruneKeepsWhatIsNeeded(t *testing.T) {
	now := 3 * FormerKept.Milliseconds()
	all := Formers{
		"recent": {At: 1, Time: now - FormerKept.Milliseconds()}, "old": {At: 200},
		"in the log": {At: 200, Continued: true}, "expired": {At: 100, Continued: true},
		"twice": {At: 200, Earlier: []message.PhysicalOffset{150}},
	}
	all.Prune(now, 100)
	if got, want := slices.Sorted(maps.Keys(all)), []string{"in the log", "recent", "twice"}; !slices.Equal(got, want) {
		t.Errorf("kept %q, want %q", got, want)
	}
}

func TestPruneDropsTheOldestOfTooMany(t *testing.T) {
	const n = 20_000
	all := make(Formers)
	for i := range int64(n) {
		all[fmt.Sprint(i)] = Former{At: 1, Time: i}
	}
	all.Prune(n, 0)
	if len(all) == n || len(all) < n/4 || all[fmt.Sprint(n-len(all))].At == 0 {
		t.Errorf("kept %d of %d, or not the newest", len(all), n)
	}
}

func TestImpossibleEndsAreDropped(t *testing.T) {
	got := Formers{"T": {Ends: map[int32]message.QueueOffset{-1: 5, 0: -5, 1: MaxOffset + 1, 2: 5}}}.Valid()["T"].Ends
	if len(got) != 1 || got[2] != 5 {
		t.Errorf("kept %v", got)
	}
}

func TestEarlierRemovalsAreThoseOfTheLogAndBounded(t *testing.T) {
	f := Former{Earlier: []message.PhysicalOffset{10, 20, 30, 40}}
	if got := f.EarlierUpTo(30, 10); !slices.Equal(got, []message.PhysicalOffset{20, 30}) {
		t.Errorf("kept %v", got)
	}
	for i := range message.PhysicalOffset(maxEarlier + 1) {
		f.Earlier = f.EarlierUpTo(100+i, 0)
	}
	if len(f.Earlier) != maxEarlier || f.Earlier[0] != 101 {
		t.Errorf("kept %d from %d on", len(f.Earlier), f.Earlier[0])
	}
}
