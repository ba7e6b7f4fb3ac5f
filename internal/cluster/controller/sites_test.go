package controller

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/remoting"
)

// twoSites is fourBrokers with 1 and 2 at home in the east, and 3 and 4 in the west.
func twoSites(living map[int64]hb, set ...int64) election {
	e := fourBrokers(living)
	for id, site := range map[int64]string{1: "east", 2: "east", 3: "west", 4: "west"} {
		r := e.Replicas[id]
		r.Site = site
		e.Replicas[id] = r
	}
	e.Home, e.Set = "east", set
	return e
}

func TestElectionsWithSites(t *testing.T) {
	for name, c := range map[string]struct {
		living map[int64]hb
		set    []int64
		want   int64
		home   string
	}{
		"no standby wins an unclean election":      {map[int64]hb{3: {}, 4: {}}, []int64{1, 2}, 0, "east"},
		"an outsider at home does":                 {map[int64]hb{2: {}, 3: {MaxOffset: 9}}, []int64{1}, 2, "east"},
		"during a switch the home comes first":     {map[int64]hb{2: {}, 3: {MaxOffset: 9}}, []int64{1, 2, 3}, 2, "east"},
		"but not before the only intact candidate": {map[int64]hb{2: {MayLack: true}, 3: {}}, []int64{1, 2, 3}, 3, "west"},
	} {
		e := twoSites(c.living, c.set...)
		e.unclean = true
		if e.replaceDeadMaster(); e.Master != c.want || e.Home != c.home {
			t.Errorf("%s: master %d, home %s", name, e.Master, e.Home)
		}
	}
}

func TestElectMasterRefusesAStandby(t *testing.T) {
	e := twoSites(map[int64]hb{3: {}}, 1, 2)
	e.unclean = true
	if err := e.request(3, true); err == nil || !strings.Contains(err.Error(), "gantry site") {
		t.Errorf("got %v", err)
	}
}

func TestPromoteSite(t *testing.T) {
	for name, c := range map[string]struct {
		living    map[int64]hb
		isStarted bool
		want      int64 // 0: rejected
	}{
		"the longest log":             {living: map[int64]hb{3: {Epoch: 5, MaxOffset: 1}, 4: {Epoch: 5, MaxOffset: 2}}, want: 4},
		"the newest epoch first":      {living: map[int64]hb{3: {Epoch: 5, MaxOffset: 1}, 4: {Epoch: 4, MaxOffset: 2}}, want: 3},
		"a member in sync is heard":   {living: map[int64]hb{2: {MayLack: true}, 3: {Epoch: 5}}},
		"it may not have reported":    {living: map[int64]hb{3: {Epoch: 5}}, isStarted: true},
		"nobody has copied anything":  {living: map[int64]hb{3: {}}},
		"nobody could work as master": {living: map[int64]hb{3: {Epoch: 5, Learner: true}, 4: {Epoch: 5, CannotWrite: true}}},
	} {
		e := twoSites(c.living, 1, 2)
		if c.isStarted {
			e.beats.started = time.Now()
		}
		err := e.promoteSite("west")
		if c.want == 0 && (err == nil || e.Home != "east") || c.want != 0 && (e.Master != c.want || e.Home != "west" || !slices.Equal(e.Set, []int64{c.want})) {
			t.Errorf("%s: %v, %+v", name, err, e.group)
		}
		if epoch := e.Epoch; c.want != 0 && (e.promoteSite("west") != nil || e.Epoch != epoch) {
			t.Errorf("%s: a repetition fails or elects again", name)
		}
	}
}

func TestLayoutOfASwitch(t *testing.T) {
	if e := twoSites(map[int64]hb{1: {}}, 1, 2); e.beginSwitch("west") == nil {
		t.Error("a switch begins without allAckInSyncStateSet")
	}
	e := twoSites(map[int64]hb{1: {AllAck: true}, 3: {}}, 1, 2)
	wantLearners := func(want ...int64) {
		t.Helper()
		if got := slices.DeleteFunc([]int64{1, 2, 3, 4, 5}, func(id int64) bool { return !e.layout().IsLearner(id) }); !slices.Equal(got, want) {
			t.Errorf("the learners are %v, want %v", got, want)
		}
	}
	wantLearners(3, 4, 5)
	if err := e.beginSwitch("west"); err != nil {
		t.Fatal(err)
	}
	wantLearners(5)
	e.promote(3)
	wantLearners(1, 2, 5)
}

func TestWipedStandbyLeavesTheLayout(t *testing.T) {
	e := twoSites(nil, 1, 2)
	if err := e.applyID(&remoting.ApplyBrokerIDRequest{ReplicaGroup: named, BrokerID: 5, CheckCode: "addr3;1"}, e.beats); err != nil {
		t.Fatal(err)
	}
	if l := e.layout(); !l.IsLearner(5) || !slices.Equal(l.Standbys(), []int64{4}) {
		t.Errorf("before the new id has registered its site: %+v", l)
	}
	if err := e.register(&remoting.RegisterReplicaRequest{ReplicaGroup: named, BrokerID: 5, BrokerAddress: "addr3", Site: "west"}, e.beats); err != nil {
		t.Fatal(err)
	}
	if got := e.layout().Standbys(); !slices.Equal(got, []int64{4, 5}) {
		t.Errorf("the standbys are %v", got)
	}
}

func TestNearestSiteLeads(t *testing.T) {
	a, b := *twoSites(nil).group, *twoSites(nil).group
	groups := map[string]group{"a": a}
	if east, third, west := distance("east", groups), distance("third", groups), distance("west", groups); east >= third || third >= west {
		t.Errorf("with one home: %d, %d, %d", east, third, west)
	}
	b.Home = "west"
	groups["b"], groups["c"], groups["d"] = b, a, a
	if east, third := distance("east", groups), distance("third", groups); third >= east {
		t.Errorf("with a home in each site: %d, %d", east, third)
	}
}

func TestSwitchLeavesItsWinnerNotAlone(t *testing.T) {
	for _, c := range []struct{ set, want []int64 }{{[]int64{1, 2, 3, 4}, []int64{3, 4}}, {[]int64{1, 2, 3}, []int64{1, 2, 3}}} {
		e := twoSites(map[int64]hb{1: {}, 3: {InheritsSet: true}}, c.set...)
		if err := e.endSwitch(e.Epoch, 3); err != nil || !slices.Equal(e.Set, c.want) {
			t.Errorf("%v became %v: %v", c.set, e.Set, err)
		}
	}
}
