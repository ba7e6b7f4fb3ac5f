package subscriptions

import (
	"errors"
	"testing"
	"time"
)

func TestNewVersionIsSavedAtOnceIfItsRequestMayBlock(t *testing.T) {
	withRig(t, nil, func(r *rig) {
		r.Asked("G", subscription("a"), 0, true)
		r.Asked("G", subscription("b"), 0, false)
		r.start(nil)
		r.wantCounting("a")

		r.Asked("G", subscription("b"), 0, false)
		r.save()
		r.start(nil)
		r.wantCounting("a", "b")
	})
}

func TestVersionThatCountsGetsAWholeWaitAfterARestart(t *testing.T) {
	withRig(t, nil, func(r *rig) {
		r.Asked("G", subscription("a"), 0, true)
		r.pass(testWait - time.Second)
		r.save()
		r.start(nil)
		r.pass(testWait - time.Second)
		r.wantCounting("a")
		r.pass(time.Second)
		r.wantCounting()
	})
}

func TestEndedVersionKeepsItsLogEndOnlyAtThisBroker(t *testing.T) {
	withRig(t, nil, func(r *rig) {
		r.Asked("G", subscription("a"), 0, true)
		r.logEnd.Store(500)
		r.pass(testWait + time.Second)
		r.save()
		r.logEnd.Store(900)
		r.start(nil)
		r.wantCounting()
		if all := r.Versions("G", "T").All; len(all) != 1 || all[0].LogEnd != 500 {
			r.t.Errorf("after a restart the versions are %+v, want one that ended at 500", all)
		}

		other := &rig{t: r.t, fs: newFS()}
		other.logEnd.Store(7000)
		other.start(nil)
		if err := other.Learn("G", r.env.Stored.Table()["G"]); err != nil {
			r.t.Fatal(err)
		}
		if all := other.Versions("G", "T").All; len(all) != 1 || all[0].LogEnd < 7000 {
			r.t.Errorf("another broker has learned %+v, want one that may want all of its log", all)
		}
	})
}

func TestSlaveKeepsTheTableOfItsMaster(t *testing.T) {
	withRig(t, nil, func(r *rig) {
		r.SetMaster(false)
		if err := errors.Join(r.Take(tableOf("a"), true), r.Take(nil, true)); err != nil {
			r.t.Fatal(err)
		}
		r.Asked("G", subscription("b"), 0, true)
		r.wantCounting("a", "b")
		r.save()
		r.start(nil)
		r.wantCounting("a")
	})
}

// A broker that has just got the topic asks this one only once.
func TestNewMasterTellsAtOnceWhatItHasHeardAsASlave(t *testing.T) {
	withRig(t, nil, func(r *rig) {
		r.SetMaster(false)
		r.Asked("G", subscription("b"), 0, true)
		r.SetMaster(true)
		if told := r.env.Stored.Table()["G"]; len(told) != 1 || told[0].Expression != "b" {
			r.t.Errorf("other brokers are told %+v", told)
		}
	})
}
