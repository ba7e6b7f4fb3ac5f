package replica

import (
	"slices"
	"testing"
)

func TestAccountCoversOnlyWhatItsMasterKnows(t *testing.T) {
	master := Lineage{{Run: "z"}, {Run: "a"}, {Run: "c"}}
	a, missed := Predecessor{Run: "a"}, Predecessor{}
	for name, c := range map[string]struct {
		account Account
		mode    protocol
		covered []Predecessor
	}{
		"no runs":                        {Account{}, classic, nil},
		"an earlier master":              {Account{Runs: []string{"z"}}, classic, nil},
		"that master":                    {Account{Runs: []string{"z", "a"}}, classic, []Predecessor{a}},
		"the missed one":                 {Account{Runs: []string{"a", "b"}}, classic, []Predecessor{a, missed}},
		"under a controller":             {Account{Runs: []string{"a", "b"}}, controlled, []Predecessor{a}},
		"it has not heard of the first":  {Account{Runs: []string{"a", "b"}, Awaits: []Predecessor{a}}, classic, []Predecessor{missed}},
		"nor of another that was missed": {Account{Runs: []string{"a", "b", "d"}, Awaits: []Predecessor{{Run: "b"}}}, classic, []Predecessor{a}},
		"it has missed a master itself":  {Account{Runs: []string{"a", "b"}, Awaits: []Predecessor{missed}}, classic, []Predecessor{a}},
	} {
		got := slices.DeleteFunc([]Predecessor{a, missed}, func(p Predecessor) bool { return len(c.account.uncovered([]Predecessor{p}, master, c.mode)) > 0 })
		if !slices.Equal(got, c.covered) {
			t.Errorf("%s: it covers %v, want %v", name, got, c.covered)
		}
	}
	if earlier := (Account{Runs: []string{"a", "b"}, Epoch: 2}); earlier.coversRun(Predecessor{Run: "a", Epoch: 3}) {
		t.Error("it covers a master that was elected again after it")
	}
}

func TestPromotionAwaitsEachMasterThatWasFollowed(t *testing.T) {
	a, b := VersionResponse{Lineage: Lineage{{Run: "a"}}}, VersionResponse{Lineage: Lineage{{Run: "b"}}}
	waiting := VersionResponse{Lineage: b.Lineage, Predecessors: []Predecessor{{Run: "z", OffsetsTo: 50}}}
	copied, own := versionContent{Version: 7, Lineage: a.Lineage, OffsetsTo: 100}, versionContent{Version: 7, Run: "a", Lineage: a.Lineage}
	for name, c := range map[string]struct {
		before  versionContent
		follows VersionResponse
		want    []Predecessor
	}{
		"a slave":                      {copied, a, []Predecessor{{Run: "a", OffsetsTo: 100}}},
		"one that has begun empty":     {versionContent{Version: 7, Lineage: a.Lineage}, a, []Predecessor{{Run: "a", OffsetsTo: 0}}},
		"before it has the new tables": {copied, b, []Predecessor{{Run: "b", OffsetsTo: 100}, {Run: "a", OffsetsTo: 100}}},
		"its master was waiting":       {own, waiting, []Predecessor{{Run: "b", OffsetsTo: 200}, {Run: "z", OffsetsTo: 50}}},
		"its disk has gone back":       {own, VersionResponse{Lineage: b.Lineage, Predecessors: []Predecessor{{Run: "a", Saves: 9, OffsetsTo: 50}}}, []Predecessor{{Run: "b", OffsetsTo: 200}, {Run: "a", Saves: 9, OffsetsTo: 50}}},
		"a master that has crashed":    {own, VersionResponse{}, nil},
		"the slave of a Java master":   {versionContent{}, VersionResponse{}, nil},
	} {
		f := versionFile{now: c.before}
		f.follow(c.follows, 200)
		if f.fork(false, 0, 300); !slices.Equal(f.now.Predecessors, c.want) {
			t.Errorf("%s: got %v, want %v", name, f.now.Predecessors, c.want)
		}
	}
}

func TestMissedEpochIsAwaitedFromEachMember(t *testing.T) {
	n, q := startLone(t, testEnv(nil))
	rs := &roleState{Role: Role{Master: true, ID: 1}, quorum: q.beginTables(1), tasks: newTasks()}
	rs.tasks.stop()
	n.state.Store(rs)
	want := func(ids ...int64) {
		t.Helper()
		var got []int64
		for _, p := range n.version.content().Predecessors {
			got = append(got, p.Member)
		}
		if !slices.Equal(got, ids) {
			t.Fatalf("it awaits %v, want %v", got, ids)
		}
	}
	n.reviewPredecessors([]int64{1, 2, 3})
	want()
	n.version.fork(true, 0, 300)
	n.reviewPredecessors([]int64{1, 3, 4}) // 2 has lost its disk, and is 4 now
	want(2, 3, 4)
	q.acknowledgeTables(VersionRequest{ID: 3, Announce: true})
	q.acknowledgeTables(VersionRequest{ID: 4, Announce: true})
	n.reviewPredecessors([]int64{1, 3, 4})
	want(2)
}
