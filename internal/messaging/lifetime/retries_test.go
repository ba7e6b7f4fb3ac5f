package lifetime

import (
	"errors"
	"testing"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/message"
)

const retriesOfG = "%RETRY%G"

// withRetries has a group G that reads the archived topic T. It returns the positions of its three retries.
func withRetries(t *testing.T, test func(r *rig, at [3]message.PhysicalOffset)) {
	withRig(t, func(r *rig) {
		r.archived = "T"
		r.topic("T", "+reserve.time=100")
		r.topic(retriesOfG, "")
		r.env.Offsets.Commit("G", "T", 0, 0)
		test(r, [...]message.PhysicalOffset{r.put(retriesOfG, 10), r.put(retriesOfG, 10), r.put(retriesOfG, 10)})
	})
}

func TestRetryHolds(t *testing.T) {
	const none = -1
	for name, c := range map[string]struct {
		change func(*rig)
		want   int // the first retry that is held
	}{
		"unread":                                 {func(*rig) {}, 2},
		"consumed":                               {func(r *rig) { r.env.Offsets.Commit("G", retriesOfG, 0, 3) }, none},
		"in flight":                              {func(r *rig) { r.inFlight = map[string]message.QueueOffset{"G": 1} }, 1},
		"during a recovery":                      {func(r *rig) { r.recovering = true }, 0},
		"of another topic":                       {func(r *rig) { r.archived = "U" }, none},
		"with a short reserve.time of their own": {func(r *rig) { r.topic(retriesOfG, "+reserve.time=10") }, none},
		"of a topic that cannot get an archive":  {func(r *rig) { r.unshared = errors.ErrUnsupported }, none},
		"of one that has it from before": {func(r *rig) {
			r.unshared = errors.ErrUnsupported
			r.env.Topics.ReplaceArchiveID("T", "", "0123456789abcdef")
		}, 2},
		"at a slave that has not reached its master": {func(r *rig) { r.slave, r.recovering = true, true }, 0},
		"at a slave whose master has one in flight": {func(r *rig) {
			r.inFlight = map[string]message.QueueOffset{"G": 1}
			r.KeepRetriesForMaster(r.RetriesForSlaves())
			r.slave, r.recovering, r.inFlight = true, true, nil
		}, 1},
		"at a slave whose master does not tell": {func(r *rig) {
			r.slave, r.recovering = true, true
			r.KeepRetriesForMaster(nil)
		}, none},
	} {
		t.Run(name, func(t *testing.T) {
			withRetries(t, func(r *rig, at [3]message.PhysicalOffset) {
				r.env.Offsets.Commit("G", retriesOfG, 0, 2)
				c.change(r)
				want := Nothing
				if c.want != none {
					want = at[c.want]
				}
				if got := Oldest(r.RetryHolds()); got != want {
					t.Errorf("the log is held from %d on, want %d", got, want)
				}
			})
		})
	}
}

func TestSlavesKeepARetryThatIsNewerThanWhatTheyWereTold(t *testing.T) {
	withRetries(t, func(r *rig, _ [3]message.PhysicalOffset) {
		r.env.Offsets.Commit("G", retriesOfG, 0, 3)
		r.KeepRetriesForMaster(r.RetriesForSlaves())
		at := r.put(retriesOfG, 10)
		r.slave, r.recovering = true, true
		if got := Oldest(r.RetryHolds()); got != at {
			t.Errorf("the log is held from %d on, want %d", got, at)
		}
	})
}

func TestRetryTopicGetsTheReserveTimeOfItsOriginals(t *testing.T) {
	withRetries(t, func(r *rig, _ [3]message.PhysicalOffset) {
		want := func(when, hours string) {
			t.Helper()
			if err := r.lengthenRetries(t.Context()); err != nil {
				t.Fatal(err)
			}
			if config, _ := r.env.Topics.Get(retriesOfG); config.Attributes[metadata.AttrReserveTime] != hours {
				t.Errorf("%s: the attributes are %v, want a reserve.time of %q", when, config.Attributes, hours)
			}
		}
		want("in the newest file", "")
		r.fill("Other", 2)
		r.slave = true
		want("at a slave", "")
		r.slave = false
		want("in a closed file", "100")
		r.topic("T", "+reserve.time=200")
		want("after a rise", "200")
		r.topic("T", "+reserve.time=50")
		want("after a fall", "200")
		r.topic(retriesOfG, "+reserve.time=5")
		want("after the operator's choice", "5")
	})
}
