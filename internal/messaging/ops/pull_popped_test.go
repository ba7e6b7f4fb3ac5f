package ops

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
)

// afterPopsByKey runs a test of group G, which has acknowledged a1 and b1. It holds c1, has given d1 back for
// an hour, and has never got a2 and b2. Its offset is after all of them.
func afterPopsByKey(t *testing.T, test func(r *rig)) {
	withRetries(t, func(r *rig) {
		r.setAttributes("+consume.order", "key")
		r.sendKeyed("a1 a2 b1 b2 c1 d1")
		got := r.popByKey()
		r.want(r.Ack(r.t.Context(), "G", "T", got["a1"], got["b1"]), nil)
		must(r.ChangeInvisible(r.t.Context(), "G", "T", got["d1"], time.Hour))
		r.wantOffset("G", "T", 0, 6)
		test(r)
	})
}

// sendKeyed sends a message to T for each word, which is its body and begins with its message group.
func (r *rig) sendKeyed(words string) {
	for word := range strings.FieldsSeq(words) {
		r.sendTo("T", 0, word, message.PropShardingKey, word[:1])
	}
}

// popByKey pops T once, and returns the handles by body.
func (r *rig) popByKey() map[string]popwire.Handle {
	req := popOf("G", "T")
	req.MaxMessages, req.Invisible = 32, time.Hour
	got := make(map[string]popwire.Handle)
	for _, m := range must(r.Pop(r.t.Context(), req)).Messages {
		got[string(must(m.Decode("T")).Body)] = m.Handle
	}
	return got
}

func (r *rig) pullStart() message.QueueOffset {
	return message.QueueOffset(r.PullStart("G", "T", 0, must(r.ConsumerOffset("G", "T", 0, true))))
}

// pullCommitting pulls up to n messages of T, and commits an offset with that pull.
func (r *rig) pullCommitting(at, commit message.QueueOffset, n int) PullResult {
	req := pullAt("T", 0, at)
	req.MaxMessages, req.Commit, req.CommitOffset = n, true, int64(commit)
	return r.pull(req)
}

func (r *rig) wantInFlight(topic string, want int) {
	r.t.Helper()
	if got := r.pops.InFlight("G", topic, 0).Count; got != want {
		r.t.Errorf("%d messages of %s are in flight, want %d", got, topic, want)
	}
}

func TestPullsGetWhatPopsByKeyHaveLeft(t *testing.T) {
	for crashAt := range 6 { // the pull after which the broker crashes; 0 is none
		for name, flushes := range map[string]bool{"with its acks": true, "without its acks": false} {
			t.Run(fmt.Sprint(crashAt, " ", name), func(t *testing.T) {
				afterPopsByKey(t, func(r *rig) {
					r.want(r.env.Store.Sync(r.t.Context()), nil)
					r.want(r.Save(), nil)
					r.restart(neverFlushed)
					var got []string
					at := r.pullStart()
					for pulls := 1; at < 6 && pulls < 20; pulls++ {
						res := r.pullCommitting(at, at, 1)
						if pulls != crashAt {
							got, at = append(got, bodiesOf(res.Records)...), res.Next
							continue
						}
						if flushes {
							r.want(r.env.Store.Sync(r.t.Context()), nil)
						}
						r.crash(memfs.LoseUnsynced)
						at = r.pullStart()
					}
					var fresh []string
					for _, body := range got {
						if body != "b1" && !slices.Contains(fresh, body) { // a pop has finished b1
							fresh = append(fresh, body)
						}
					}
					if want := []string{"a2", "b2", "c1", "d1"}; !slices.Equal(fresh, want) {
						r.t.Errorf("pulled %q, want %q and perhaps duplicates", got, want)
					}
					r.wantInFlight("T", 1)
					r.pullCommitting(6, 6, 1)
					r.wantInFlight("T", 0)
					r.restart()
					if at := r.pullStart(); at != 6 {
						r.t.Errorf("the group goes on at %d, want 6", at)
					}
				})
			})
		}
	}
}

func TestPullAfterAPoppedMessageIsSetBack(t *testing.T) {
	afterPopsByKey(t, func(r *rig) {
		if res := r.pullCommitting(6, 6, 32); res.Status != PullOffsetMoved || res.Next != 1 {
			r.t.Errorf("status %v and next offset %d, want a move to 1", res.Status, res.Next)
		}
		r.wantInFlight("T", 4)
		r.pullCommitting(1, 1, 32)
		if res := r.pullCommitting(6, 1, 32); res.Status != PullNothingNew {
			r.t.Errorf("status %v after the messages were pulled", res.Status)
		}
		r.wantInFlight("T", 4) // they may never be consumed
	})
}

func TestLookLeavesPoppedMessagesAlone(t *testing.T) {
	afterPopsByKey(t, func(r *rig) {
		for _, at := range []message.QueueOffset{4, 0} {
			req := pullAt("T", 0, at)
			req.OnlyLook = true
			if res := r.pull(req); res.Status != PullFound {
				r.t.Errorf("status %v at %d", res.Status, at)
			}
		}
		r.AckPulled("G", "T", 0, 6)
		r.wantInFlight("T", 4)
		r.wantOffset("G", "T", 0, 6)
	})
}

func TestGroupThatPopsByKeyAndPullsComesToAnEnd(t *testing.T) {
	afterPopsByKey(t, func(r *rig) {
		const more = 40
		at := r.pullStart()
		for i := range more + 4 {
			if i < more {
				r.sendKeyed(fmt.Sprint("a", i+3))
			}
			for _, h := range r.popByKey() {
				r.want(r.Ack(r.t.Context(), "G", "T", h), nil)
			}
			res := r.pullCommitting(at, at, 2)
			if res.Next < at {
				r.t.Fatalf("the pull at %d is set back to %d", at, res.Next)
			}
			at = res.Next
			r.pass(time.Millisecond)
		}
		r.wantOffset("G", "T", 0, 6+more)
		r.wantInFlight("T", 0)
	})
}

func TestRetriesThatWaitForTheirKeyFollowAGroupThatBeginsToPull(t *testing.T) {
	withRetries(t, func(r *rig) {
		r.failPopped("T", "first", time.Second)
		r.failPopped("T", "second", time.Second)
		r.pass(2 * time.Second)
		r.setAttributes("+consume.order", "key")
		r.want(r.Ack(r.t.Context(), "G", "T", r.popOne("G", "first")), nil)
		r.wantInFlight("%RETRY%G_T", 1)
		r.enter(false, "T", pullRetries)
		r.pullsFor(2*time.Minute, "T second 1")
		r.wantInFlight("%RETRY%G_T", 0)
	})
}
