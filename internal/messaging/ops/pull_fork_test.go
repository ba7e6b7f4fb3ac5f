package ops

import (
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/message"
)

// duringRead is a filter that matches all, and calls a func for each record.
type duringRead func()

func (duringRead) MatchUnit(message.TagsCode) bool { return true }

func (f duringRead) MatchRecord(*message.View) bool {
	f()
	return true
}

// A pull also delivers what arrives while it reads. The consumer that continues after that is not ahead.
func TestMessageThatArrivesDuringAPullCountsAsServed(t *testing.T) {
	forks := &replica.Forks{List: []replica.Fork{{}}, Began: time.Now()}
	r := startRig(t, func(o *options) { o.master, o.forks = false, func() *replica.Forks { return forks } })
	r.createTopic("T", 1)
	r.skipBeginning()
	r.sendTo("T", 0, "before")
	r.dispatched()

	req := pullOf("T")
	req.Commit = true
	arrived := false
	p := &pull{b: r.Broker, req: req, ctx: t.Context(), filter: duringRead(func() {
		if !arrived {
			arrived = true
			r.sendTo("T", 0, "during")
			r.dispatched()
		}
	})}
	res := must(p.read())
	if got := bodiesOf(res.Records); !slices.Equal(got, []string{"before", "during"}[:res.Next]) {
		t.Fatalf("got %q up to offset %d", got, res.Next)
	}
	req.Offset, req.CommitOffset = res.Next, int64(res.Next)
	if next := r.pull(req); next.Status == PullOffsetMoved {
		t.Errorf("the consumer is set back from %d to %d", res.Next, next.Next)
	}
}

func TestGroupThatHasBegunIsSetBackAfterAFork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var forks atomic.Pointer[replica.Forks]
		forks.Store(new(replica.Forks))
		r := startRig(t, func(o *options) { o.master, o.forks = false, forks.Load })
		r.createTopic("T", 1)
		r.send("kept")
		at := r.send("has the offset of a lost message").PhysicalOffset
		r.pull(pullAt("T", 0, 1))
		req := pullAt("T", 0, 2)
		req.Commit, req.CommitOffset, req.Wait = true, 1, MaxHold
		held := r.beginPull(req)

		forks.Store(&replica.Forks{List: []replica.Fork{{At: at}}, Began: time.Now()})
		r.send("wakes the pull")
		req.CommitOffset = 2
		for name, res := range map[string]PullResult{"held": must(held()), "new": r.pull(req)} {
			if res.Status != PullOffsetMoved || res.Next != 1 {
				t.Errorf("the %s pull has status %v and goes on at %d, want it set back to 1", name, res.Status, res.Next)
			}
		}
		r.wantOffset("G", "T", 0, 1)
	})
}
