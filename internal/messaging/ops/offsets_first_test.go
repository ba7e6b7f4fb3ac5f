package ops

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/pop"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// withSyncFlush runs a test on a rig that can crash, saves nothing by itself, and has two messages in T.
func withSyncFlush(t *testing.T, test func(*rig)) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t, crashable, func(o *options) { o.Flush, o.saveInterval = store.FlushSync, time.Hour })
		r.createTopic("T", 1)
		r.send("a")
		r.send("b")
		test(r)
	})
}

// wantBegun checks that the group G exists, and has an offset in queue 0 of a topic.
func (r *rig) wantBegun(topic string, want int64) {
	r.t.Helper()
	r.want(errOf(r.Group("G")), nil)
	if got, ok := r.env.Offsets.Query("G", topic, 0); got != want || !ok {
		r.t.Errorf("G has the offset %d, %v in %s, want %d", got, ok, topic, want)
	}
}

func TestWhereAGroupBeginsSurvivesAPowerCut(t *testing.T) {
	pops := func(change func(*pop.Request)) func(*rig) {
		return func(r *rig) {
			req := popOf("G", "T")
			req.Wait = 0
			change(&req)
			must(r.Pop(r.t.Context(), req))
		}
	}
	for name, c := range map[string]struct {
		topic string
		begin func(*rig)
		want  int64
	}{
		"a pull without a commit": {"T", func(r *rig) { r.pull(pullAt("T", 0, 1)) }, 1},
		"a pull beyond the end":   {"T", func(r *rig) { r.pull(pullAt("T", 0, 9)) }, 2},
		"a pull with a commit": {"T", func(r *rig) {
			req := pullAt("T", 0, 2)
			req.Commit, req.CommitOffset = true, 1
			r.pull(req)
		}, 1},
		"a pull that commits -1": {"T", func(r *rig) {
			req := pullAt("T", 0, 2)
			req.Commit, req.CommitOffset = true, -1
			r.pull(req)
		}, 2},
		"a pull that is held at the end": {"T", func(r *rig) {
			req := pullAt("T", 0, 2)
			req.Wait, req.NoWait = time.Minute, true
			r.beginPull(req)
			synctest.Wait()
		}, 2},
		"a pull of the retry topic": {"%RETRY%G", func(r *rig) {
			r.join("G", "T")
			r.pull(pullAt("%RETRY%G", 0, 0))
		}, 0},
		"a commit": {"T", func(r *rig) {
			r.join("G", "T")
			r.commit("G", "T", 0, 2)
			r.want(r.AwaitBegun(r.t.Context(), "G", "T", 0), nil)
		}, 2},
		"a pull after a commit that has not waited": {"T", func(r *rig) {
			r.join("G", "T")
			r.commit("G", "T", 0, 1)
			r.pull(pullAt("T", 0, 2))
		}, 1},
		"a pull that creates a deleted group again": {"T", func(r *rig) {
			r.env.Offsets.Commit("G", "T", 0, 1)
			r.want(r.SaveOffsets(), nil)
			r.pull(pullAt("T", 0, 2))
		}, 1},
		"a pop that takes nothing": {"T", pops(func(req *pop.Request) { req.MaxMessages = 0 }), 0},
		"an ordered pop":           {"T", pops(func(req *pop.Request) { req.Ordered = true }), 0},
		"a pop of an empty queue": {"U", func(r *rig) {
			r.createTopic("U", 1)
			pops(func(req *pop.Request) { req.Topic, req.FromEnd = "U", true })(r)
		}, 0},
		"a notification that is held": {"U", func(r *rig) {
			r.createTopic("U", 1)
			ctx, cancel := context.WithCancel(r.t.Context())
			go r.AwaitMessages(ctx, popOf("G", "U"))
			synctest.Wait()
			cancel()
			synctest.Wait()
		}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			withSyncFlush(t, func(r *rig) {
				c.begin(r)
				r.crash(memfs.LoseUnsynced)
				r.wantBegun(c.topic, c.want)
			})
		})
	}
}

// The first offset is durable when a pop returns, and the record of the pop may be. If it is, recovery
// moves the offset past the popped message, which is then in flight. Either way the group gets both messages.
func TestAPowerCutAfterTheFirstPopSkipsNothing(t *testing.T) {
	for _, pause := range []time.Duration{0, time.Second} {
		withSyncFlush(t, func(r *rig) {
			req := popOf("G", "T")
			req.Invisible = 10 * time.Second
			must(r.Pop(r.t.Context(), req))
			time.Sleep(pause)
			if r.crash(memfs.LoseUnsynced); !r.HasOffset("G", "T", 0) {
				r.t.Error("G has no offset")
			}
			var got []string
			for range 2 {
				for _, m := range must(r.Pop(r.t.Context(), popOf("G", "T"))).Messages {
					got = append(got, string(must(m.Decode("T")).Body))
				}
			}
			if slices.Sort(got); !slices.Equal(got, []string{"a", "b"}) {
				r.t.Errorf("after a pause of %v, G gets %q", pause, got)
			}
		})
	}
}

func TestTheFirstLitePopSurvivesAPowerCut(t *testing.T) {
	withLite(t, "", func(r *rig) {
		r.sendLite("a1")
		r.liteConsumer("c", "a").expect("a1")
		r.crash(memfs.LoseUnsynced)
		r.wantBegun(message.LightPrefix+"$T$a", 0)
	}, crashable, neverFlushed, func(o *options) { o.Flush = store.FlushSync })
}

func TestToolsAndBroadcastersBeginNothing(t *testing.T) {
	withSyncFlush(t, func(r *rig) {
		broadcaster := consumerOf("G", "T")
		broadcaster.Model = remoting.Broadcasting
		r.joinAs(broadcaster)
		for _, group := range []string{"G", "TOOLS_CONSUMER", metadata.ReceiveGroup} {
			req := pullOf("T")
			req.Group = group
			if res := must(r.Pull(r.t.Context(), req, nil)); res.Status != PullFound {
				t.Errorf("%s: status %v", group, res.Status)
			}
		}
		must(r.Peek(r.t.Context(), popOf("Peeks", "T")))
		must(r.AwaitMessages(r.t.Context(), pop.Request{Group: "Asks", Topic: "T", QueueID: -1}))
		if groups := r.env.Offsets.Groups("T"); len(groups) > 0 {
			t.Errorf("%v have offsets", groups)
		}
	})
}

func TestAHeartbeatTellsWhetherAFirstPullWasABroadcasters(t *testing.T) {
	for model, stays := range map[remoting.MessageModel]bool{remoting.Broadcasting: false, remoting.Clustering: true} {
		withSyncFlush(t, func(r *rig) {
			r.pull(pullAt("T", 0, 1))
			c := consumerOf("G", "T")
			c.Model = model
			r.joinAs(c)
			if r.AfterHeartbeat("G"); r.HasOffset("G", "T", 0) != stays {
				t.Errorf("%v: the offset stays: %v", model, !stays)
			}
		})
	}
}

func TestAMemberThatIsCatchingUpTakesNoGroupForANewOne(t *testing.T) {
	role := new(catchingUp)
	r := startRig(t, func(o *options) { o.replicas = role })
	r.createTopic("T", 1)
	role.isOn.Store(true)
	for _, zeroIfNew := range []bool{false, true} {
		r.want(errOf(r.ConsumerOffset("G", "T", 0, zeroIfNew)), ErrCatchingUp)
	}
	if r.want(errOf(r.Pull(t.Context(), pullOf("T"), nil)), ErrCatchingUp); r.HasOffset("G", "T", 0) {
		t.Error("a pull that is refused has begun the queue")
	}
}

// catchingUp is the role of a master that shows nothing of its log while isOn.
type catchingUp struct{ isOn atomic.Bool }

func (*catchingUp) Role() replica.Role                     { return replica.Role{Master: true} }
func (*catchingUp) Admit() (*replica.Quorum, error)        { return nil, nil }
func (*catchingUp) IsStandby(int64) bool                   { return false }
func (c *catchingUp) Readable() bool                       { return !c.isOn.Load() }
func (*catchingUp) ReadableBefore() message.PhysicalOffset { return 0 }
func (*catchingUp) Status() replica.Status                 { return replica.Status{} }
