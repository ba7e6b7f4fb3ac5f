package ops

import (
	"errors"
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// TestNewGroupOnOldQueue: the first message lies further back than the memory reaches.
func TestNewGroupOnOldQueue(t *testing.T) {
	r := newRig(t)
	r.send("m")
	r.memory = 100
	if off, err := r.ConsumerOffset("G", "T", 0, true); off != 0 || err != nil {
		t.Errorf("got %d, %v, want offset 0", off, err)
	}
	r.set("accessMessageInMemoryMaxRatio", "30")
	r.want(errOf(r.ConsumerOffset("G", "T", 0, true)), ErrNoOffset)
}

// TestConsumerOffset queries and commits offsets, with every refusal.
func TestConsumerOffset(t *testing.T) {
	r := startRig(t)
	r.createTopic("T", 3)
	r.sendTo("T", 0, "m")
	r.env.Groups.Find("G", true)
	r.wantOffset("G", "T", 0, 0)  // a young queue is begun at its first message
	r.wantOffset("G", "T", 1, 0)  // so is an empty one
	r.wantOffset("G", "T", 77, 0) // and one that the topic may get later
	r.want(errOf(r.ConsumerOffset("G", "T", 0, false)), ErrNoOffset)
	func() {
		defer r.set("accessMessageInMemoryMaxRatio", "0")()
		r.sendTo("T", 0, "m")
		r.want(errOf(r.ConsumerOffset("G", "T", 0, true)), ErrNoOffset) // with a lowered ratio an old queue is not begun at its first message
		r.wantOffset("G", "T", 1, 0)
	}()

	for _, c := range []struct {
		commit, want int64
	}{{1, 1}, {0, 0}, {-1, 0}, {math.MinInt64, 0}, {math.MaxInt64, math.MaxInt64}, {2, 2}} {
		r.commit("G", "T", 0, c.commit)
		r.wantOffset("G", "T", 0, c.want)
	}
	r.commit("G", "T", 1, -1)
	r.want(errOf(r.ConsumerOffset("G", "T", 1, false)), ErrNoOffset)

	for _, c := range []struct {
		group, topic string
		queue        int32
		kind         error
	}{
		{"nope", "T", 0, ErrNoGroup},
		{"G", "nope", 0, ErrNoTopic},
		{"G", "T", 3, ErrInvalid},
		{"G", "T", -1, ErrInvalid},
		{"G", "T", math.MaxInt32, ErrInvalid},
		{"G", "T", math.MinInt32, ErrInvalid},
	} {
		wantRefusal(t, errOf(r.CommitOffset(c.group, c.topic, c.queue, 1)), c.kind, "")
	}
}

// TestResetOffset: an administrator's reset wins over commits until the group's
// next pull has heard of it.
func TestResetOffset(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t)
		r.createTopic("T", 2)
		start := time.Now().UnixMilli()
		for range 5 {
			r.sendTo("T", 0, "m")
			time.Sleep(time.Second)
		}
		r.env.Groups.Find("G", true)
		r.commit("G", "T", 0, 3)
		changed := func(change func(*ResetRequest)) ResetRequest {
			req := resetToEnd("G")
			change(&req)
			return req
		}
		for _, c := range []struct {
			name   string
			change func(*ResetRequest)
			want   map[int32]int64
		}{
			{"to the end", func(h *ResetRequest) {}, map[int32]int64{0: 5, 1: 0}},
			{"to a time", func(h *ResetRequest) { h.Timestamp = start + 1000 }, map[int32]int64{0: 1, 1: 0}},
			{"forward without force", func(h *ResetRequest) { h.Timestamp, h.Force = start+3000, false }, map[int32]int64{0: 3, 1: 0}},
			{"one queue", func(h *ResetRequest) { h.QueueID = 1 }, map[int32]int64{1: 0}},
			{"to an offset", func(h *ResetRequest) { h.QueueID, h.Offset = 0, 2 }, map[int32]int64{0: 2}},
			{"one behind the end", func(h *ResetRequest) { h.QueueID, h.Offset = 0, 6 }, map[int32]int64{0: 5}},
		} {
			got := r.reset(changed(c.change))
			if len(got) != len(c.want) {
				t.Errorf("%s: %v", c.name, got)
			}
			for queue, off := range c.want {
				if got[queue] != off {
					t.Errorf("%s: %v, want %v", c.name, got, c.want)
				}
				if stored, _ := r.env.Offsets.Query("G", "T", queue); stored != off {
					t.Errorf("%s: queue %d goes on at %d, want %d", c.name, queue, stored, off)
				}
			}
		}
		for name, c := range map[string]struct {
			change func(*ResetRequest)
			kind   error
		}{
			"unknown topic": {func(h *ResetRequest) { h.Topic = "nope" }, ErrNoTopic},
			"unknown group": {func(h *ResetRequest) { h.Group = "nope" }, ErrNoGroup},
			"queue beyond":  {func(h *ResetRequest) { h.QueueID = 2 }, ErrOutOfRange},
			"offset beyond": {func(h *ResetRequest) { h.QueueID, h.Offset = 0, 7 }, ErrOutOfRange},
			"largest":       {func(h *ResetRequest) { h.QueueID, h.Offset = 0, math.MaxInt64 }, ErrOutOfRange},
		} {
			if _, _, err := r.ResetOffsets(changed(c.change)); !errors.Is(err, c.kind) {
				t.Errorf("%s: error %v, want %v", name, err, c.kind)
			}
		}

		r.reset(changed(func(h *ResetRequest) { h.QueueID, h.Offset = 0, 2 }))
		if resetPending, err := r.CommitOffset("G", "T", 0, 4); !resetPending || err != nil {
			t.Errorf("commit while the reset is pending: %v, %v", resetPending, err)
		}
		r.wantOffset("G", "T", 0, 2)
		if res := r.pull(pullAt("T", 0, 4)); res.Status != PullOffsetMoved || res.Next != 2 {
			t.Errorf("the pull that hears of it: %+v", res)
		}
		if res := r.pull(pullAt("T", 0, 2)); res.Status != PullFound {
			t.Errorf("the next pull: %+v", res)
		}
		r.commit("G", "T", 0, 4)
		r.wantOffset("G", "T", 0, 4) // commits count again
	})
}

// TestClampOffsets: after a crash that lost messages which had been consumed, the
// messages that take their offsets are not missed.
func TestClampOffsets(t *testing.T) {
	r := startRig(t, crashable, neverFlushed)
	r.createTopic("T", 1)
	r.createTopic("Gone", 1)
	r.sendTo("T", 0, "safe")
	r.want(r.env.Store.Sync(t.Context()), nil)
	r.sendTo("T", 0, "lost")
	r.sendTo("Gone", 0, "lost")
	r.env.Groups.Find("G", true)
	r.commit("G", "T", 0, 2)
	r.commit("G", "Gone", 0, 1)
	r.want(r.Save(), nil)
	r.crash(memfs.LoseUnsynced)
	for topic, want := range map[string]int64{"T": 1, "Gone": 0} {
		if off, _ := r.env.Offsets.Query("G", topic, 0); off != want {
			t.Errorf("%s goes on at %d, want %d", topic, off, want)
		}
	}
	r.sendTo("T", 0, "new")
	if got := r.bodies("T", 0, 1); len(got) != 1 || got[0] != "new" {
		t.Errorf("got %q", got)
	}
}

// resetToEnd moves a group to the end of all queues of T.
func resetToEnd(group string) ResetRequest {
	return ResetRequest{Group: group, Topic: "T", Timestamp: -1, Force: true, QueueID: -1, Offset: -1}
}

func (r *rig) reset(req ResetRequest) map[int32]int64 {
	r.t.Helper()
	offsets, _, err := r.ResetOffsets(req)
	r.want(err, nil)
	return offsets
}

// A group is stopped, its topic gets another queue, and the first messages of that queue expire.
func TestGroupSkipsNothingInQueueThatCameLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t, smallLog, func(o *options) { o.Reserved = time.Second })
		r.createTopic("T", 1)
		r.sendTo("T", 0, "m")
		r.join("G", "T")
		r.commit("G", "T", 0, 1)
		popped := func(group string) int {
			req := popOf(group, "T")
			req.FromEnd, req.MaxMessages = true, 32
			return len(must(r.Pop(t.Context(), req)).Messages)
		}
		r.join("Pops", "T")
		r.commit("Pops", "T", 0, 1)

		r.createTopic("T", 3)
		r.sendTo("T", 2, "expires")
		r.sendTo("T", 1, "expires")
		for range 4 {
			r.sendTo("Other", 0, strings.Repeat("m", 30<<10))
		}
		time.Sleep(2 * time.Second)
		must(r.env.Store.Clean(t.Context(), store.CleanOptions{AnyHour: true}))
		for range 20 {
			r.sendTo("T", 1, "fresh")
		}

		r.wantOffset("G", "T", 1, 1)
		r.wantOffset("G", "T", 2, 1) // the queue is empty
		if n := popped("Pops"); n != 20 {
			t.Errorf("a group that pops got %d of 20 messages", n)
		}
		// The first offset of a new group does not make the other queues' history its own.
		r.join("New", "T")
		r.commit("New", "T", 0, 1)
		r.want(errOf(r.ConsumerOffset("New", "T", 1, true)), ErrNoOffset)
		if n := popped("New"); n != 1 {
			t.Errorf("a new group that pops got %d messages, want the last one", n)
		}
	})
}

func TestChangeOfOffsetsFailsUnlessItIsSaved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := faultfs.New(memfs.New())
		r := startRig(t, func(o *options) { o.FS = disk })
		r.cfg.Store(settings.UseServerSideResetOffset.With(r.cfg.Load(), true))
		r.createTopic("T", 1)
		r.sendTo("T", 0, "m")
		r.env.Groups.Find("G", true)
		errFull := errors.New("the disk is full")
		defer disk.Inject(faultfs.Rule{
			Ops:   faultfs.OpMutating,
			Match: func(c faultfs.Call) bool { return strings.Contains(c.Name, "consumerOffset") },
			Err:   errFull,
		}).Remove()
		_, _, err := r.ResetOffsets(resetToEnd("G"))
		r.want(err, errFull)
		r.want(r.CloneOffsets("G", "H", "T"), errFull)
	})
}

// Each member that broadcasts has to be told of a reset.
func TestResetOfAGroupThatBroadcasts(t *testing.T) {
	r := startRig(t)
	r.set("useServerSideResetOffset", "true")
	r.createTopic("T", 1)
	r.sendTo("T", 0, "m")
	r.dispatched()
	for group, kind := range map[string]remoting.ConsumeType{"Push": remoting.ConsumePassively, "Pull": remoting.ConsumeActively} {
		c := consumerOf(group, "T")
		c.Type, c.Model = kind, remoting.Broadcasting
		r.joinAs(c)
		if _, applied, err := r.ResetOffsets(resetToEnd(group)); !applied || err != nil {
			t.Errorf("%s with one member: applied %v, %v", group, applied, err)
		}
		hb := &remoting.Heartbeat{ClientID: "second", Consumers: []remoting.ConsumerData{c}}
		r.want(errOf(r.env.Clients.Heartbeat(&conn{lastConnID.Add(1)}, remoting.LanguageGo, 0, hb)), nil)
	}
	if offsets, applied, err := r.ResetOffsets(resetToEnd("Push")); offsets[0] != 1 || applied || err != nil {
		t.Errorf("offsets %v, applied %v, %v; want them passed on to the consumers", offsets, applied, err)
	}
	_, _, err := r.ResetOffsets(resetToEnd("Pull"))
	wantRefusal(t, err, ErrInvalid, "keep their own offsets")
}

func TestCrashLeavesNoOffsetsWithoutTheirGroup(t *testing.T) {
	r := startRig(t, crashable)
	r.createTopic("Kept", 1)
	r.createTopic("Deleted", 1)
	r.env.Groups.Find("newcomer", true)
	r.sendTo("Kept", 0, "read")
	r.commit("newcomer", "Kept", 0, 1)
	r.want(r.DeleteTopic(t.Context(), "Deleted"), nil) // this saves the offsets
	r.crash(memfs.LoseUnsynced)
	if _, saved := r.env.Offsets.Query("newcomer", "Kept", 0); !saved {
		t.Fatal("the offset was not saved")
	}
	if _, ok := r.env.Groups.Get("newcomer"); !ok {
		t.Error("the group is gone")
	}
}

func TestCrashLeavesNoPopsWithoutTheirGroup(t *testing.T) {
	r := startRig(t, crashable)
	r.createTopic("T", 1)
	r.send("popped")
	r.popOne("newcomer", "popped")
	r.crash(memfs.KeepAll)
	if _, ok := r.env.Groups.Get("newcomer"); !ok {
		t.Error("the group is gone")
	}
}
