package ops

import (
	"slices"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/message"
)

// duringRead is a filter that matches all, and calls a func for each record.
type duringRead func()

func (duringRead) MatchUnit(message.TagsCode) bool { return true }

func (f duringRead) MatchRecord(*message.View) bool {
	f()
	return true
}

// A pull also delivers what arrives while it reads. The consumer that goes on after that is not ahead.
func TestMessageThatArrivesDuringAPullCountsAsServed(t *testing.T) {
	r := newRig(t)
	forks := &replica.Forks{List: []replica.Fork{{}}, Began: time.Now()}
	r.env.Forks = func() *replica.Forks { return forks }
	r.forks = newForkGuard(r.Broker)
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

func TestEndOfAQueueAtAForkTakesOneReadIfNothingFollows(t *testing.T) {
	withManyQueues(t, func(r *rig, disk *faultfs.FS, _ faultfs.Rule) {
		var positions []message.PhysicalOffset
		for range 50 {
			positions = append(positions, r.send("old").PhysicalOffset)
		}
		r.want(r.env.Store.Sync(r.t.Context()), nil)
		for want, at := range positions {
			if got := r.endAt("T", 0, at); got != message.QueueOffset(want) {
				t.Errorf("the queue ended at %d before its message %d", got, want)
			}
		}
		_, logEnd := r.env.Store.Range()
		disk.ResetCounts()
		got := r.endAt("T", 0, logEnd)
		if reads := disk.Count(faultfs.OpRead, "").Calls; got != 50 || reads != 1 {
			t.Errorf("the queue ends at %d after %d reads, want 50 after one", got, reads)
		}
		if got := r.endAt("T", 1, logEnd); got != 0 {
			t.Errorf("an empty queue ends at %d", got)
		}
	})
}
