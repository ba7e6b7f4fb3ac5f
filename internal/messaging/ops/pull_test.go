package ops

import (
	"math"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/messaging/membership"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// TestPullRefused: what a pull is rejected for, in upstream's order.
func TestPullRefused(t *testing.T) {
	r := startRig(t)
	r.createTopic("T", 2)
	r.createTopic("WriteOnly", 1, func(h *remoting.TopicConfig) { h.Perm = remoting.PermWrite })
	r.updateGroup("Off", func(g *remoting.GroupConfig) { g.ConsumeEnable = false })
	r.updateGroup("NoBroadcast", func(g *remoting.GroupConfig) { g.ConsumeBroadcastEnable = false })
	broadcast := consumerOf("NoBroadcast", "T")
	broadcast.Model = remoting.Broadcasting
	r.joinAs(broadcast)
	r.join("Member", "T")

	for _, c := range []struct {
		name   string
		change func(*PullRequest)
		config []string
		kind   error
		text   string
	}{
		{name: "broker", config: []string{"brokerPermission", "2"}, kind: ErrBrokerUnreadable, text: "the broker[broker-a] pulling"},
		{name: "group that may not be made", change: func(h *PullRequest) { h.Group = "new" },
			config: []string{"autoCreateSubscriptionGroup", "false"}, kind: ErrNoGroup, text: "subscription group [new] does not exist"},
		{name: "bad name of a group", change: func(h *PullRequest) { h.Group = "../x" }, kind: ErrNoGroup},
		{name: "empty name of a group", change: func(h *PullRequest) { h.Group = "" }, kind: ErrNoGroup},
		{name: "group switched off", change: func(h *PullRequest) { h.Group = "Off" }, kind: ErrGroupDisabled, text: "subscription group no permission, Off"},
		{name: "unknown topic", change: func(h *PullRequest) { h.Topic = "nope" }, kind: ErrNoTopic, text: "topic[nope] not exist, apply first please!"},
		{name: "topic with a separator", change: func(h *PullRequest) { h.Topic = "../T" }, kind: ErrNoTopic},
		{name: "write-only topic", change: func(h *PullRequest) { h.Topic = "WriteOnly" }, kind: ErrTopicUnreadable, text: "the topic[WriteOnly] pulling message is forbidden"},
		{name: "queue id beyond", change: func(h *PullRequest) { h.QueueID = 2 }, kind: ErrInvalid, text: "queueId[2] is illegal"},
		{name: "largest queue id", change: func(h *PullRequest) { h.QueueID = math.MaxInt32 }, kind: ErrInvalid},
		{name: "negative queue id", change: func(h *PullRequest) { h.QueueID = math.MinInt32 }, kind: ErrInvalid},
		{name: "broken SQL", change: func(h *PullRequest) {
			h.ExpressionType, h.Expression = remoting.ExpressionSQL92, "a >"
		}, kind: membership.ErrBadSubscription},
		{name: "unknown type", change: func(h *PullRequest) { h.ExpressionType, h.Expression = "XPATH", "/a" }, kind: membership.ErrBadSubscription, text: "neither TAG nor SQL92"},
		{name: "SQL switched off", change: func(h *PullRequest) {
			h.ExpressionType, h.Expression = remoting.ExpressionSQL92, "a > 1"
		}, config: []string{"enablePropertyFilter", "false"}, kind: ErrNoSQL, text: "does not support consumer to filter message by SQL92"},
		{name: "no heartbeat yet", change: func(h *PullRequest) { h.OwnSubscription = false }, kind: membership.ErrNotSubscribed},
		{name: "topic of no subscription", change: func(h *PullRequest) {
			h.OwnSubscription, h.Group, h.Topic = false, "Member", "TBW102"
		}, kind: membership.ErrNotSubscribed},
		{name: "newer subscription", change: func(h *PullRequest) {
			h.OwnSubscription, h.Group, h.SubVersion = false, "Member", 2
		}, kind: membership.ErrOldSubscription},
		{name: "broadcast not allowed", change: func(h *PullRequest) { h.OwnSubscription, h.Group = false, "NoBroadcast" }, kind: membership.ErrNoBroadcast},
		{name: "good"},
	} {
		t.Run(c.name, func(t *testing.T) {
			defer r.set(c.config...)()
			h := pullAt("T", 0, 0)
			if c.change != nil {
				c.change(&h)
			}
			wantRefusal(t, errOf(r.beginPull(h)()), c.kind, c.text)
		})
	}
}

// TestPullOffsets: where a pull continues for each place it may ask for.
func TestPullOffsets(t *testing.T) {
	r := startRig(t)
	r.createTopic("T", 2)
	for range 3 {
		r.sendTo("T", 0, "m")
	}
	for _, c := range []struct {
		name          string
		queue         int32
		offset        message.QueueOffset
		status        PullStatus
		detail        string
		next, lo, end message.QueueOffset
	}{
		{"first", 0, 0, PullFound, "FOUND", 3, 0, 3},
		{"last", 0, 2, PullFound, "FOUND", 3, 0, 3},
		{"end", 0, 3, PullNothingNew, "OFFSET_OVERFLOW_ONE", 3, 0, 3},
		{"behind the end", 0, 4, PullOffsetMoved, "OFFSET_OVERFLOW_BADLY", 3, 0, 3},
		{"largest", 0, math.MaxInt64, PullOffsetMoved, "OFFSET_OVERFLOW_BADLY", 3, 0, 3},
		{"-1", 0, -1, PullOffsetMoved, "OFFSET_TOO_SMALL", 0, 0, 3},
		{"smallest", 0, math.MinInt64, PullOffsetMoved, "OFFSET_TOO_SMALL", 0, 0, 3},
		{"empty queue", 1, 0, PullNothingNew, "NO_MESSAGE_IN_QUEUE", 0, 0, 0},
		{"empty queue, other offset", 1, 5, PullOffsetMoved, "NO_MESSAGE_IN_QUEUE", 0, 0, 0},
		{"empty queue, -1", 1, -1, PullOffsetMoved, "NO_MESSAGE_IN_QUEUE", 0, 0, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			resp := r.pull(pullAt("T", c.queue, c.offset))
			if resp.Status != c.status || resp.Detail != c.detail || resp.Next != c.next || resp.First != c.lo || resp.End != c.end {
				t.Errorf("got %+v, want %+v", resp, c)
			}
			if resp.SuggestedBroker != 0 || resp.TopicSysFlag != 0 || resp.GroupSysFlag != 0 {
				t.Errorf("got %+v, want no other broker and no flags", resp)
			}
		})
	}
}

// TestPullLimits: how much one pull gets.
func TestPullLimits(t *testing.T) {
	r := startRig(t, largeLog)
	r.createTopic("T", 1)
	for range 1100 {
		r.sendTo("T", 0, "m")
	}
	r.createTopic("Large", 1)
	for range 3 {
		r.sendTo("Large", 0, strings.Repeat("x", 200<<10))
	}
	r.createTopic("Huge", 1)
	r.sendTo("Huge", 0, strings.Repeat("x", 4<<20))
	for _, c := range []struct {
		name   string
		topic  string
		change func(*PullRequest)
		want   int
	}{
		{"as asked", "T", func(h *PullRequest) { h.MaxMessages = 7 }, 7},
		{"none asked", "T", func(h *PullRequest) { h.MaxMessages = 0 }, 1},
		{"negative", "T", func(h *PullRequest) { h.MaxMessages = math.MinInt32 }, 1},
		{"too many", "T", func(h *PullRequest) { h.MaxMessages = 50 }, 32},
		{"bytes asked", "T", func(h *PullRequest) { h.MaxBytes = 500 }, 2},
		{"bytes", "Large", func(h *PullRequest) {}, 1},
		{"more bytes asked", "Large", func(h *PullRequest) { h.MaxBytes = math.MaxInt32 }, 1},
		{"negative bytes", "Large", func(h *PullRequest) { h.MaxBytes = -1 }, 1},
		{"one larger than the bound", "Huge", func(h *PullRequest) {}, 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			h := pullAt(c.topic, 0, 0)
			c.change(&h)
			resp := r.pull(h)
			if got := len(records(resp.Records)); got != c.want {
				t.Errorf("%d messages, want %d", got, c.want)
			}
			if next := resp.Next; int(next) != c.want {
				t.Errorf("next %d, want %d", next, c.want)
			}
		})
	}
}

func TestMaxTransferSettings(t *testing.T) {
	r := startRig(t, largeLog)
	r.createTopic("T", 1)
	for range 1100 {
		r.sendTo("T", 0, strings.Repeat("m", 300))
	}
	size := int(r.last("T", 0).StoreSize)
	const old = "accessMessageInMemoryMaxRatio=0 "
	for lines, want := range map[string]int{
		"maxTransferCountOnMessageInMemory=0":                                            1,
		"maxTransferCountOnMessageInMemory=50 maxTransferCountOnMessageInDisk=8":         50,
		"maxTransferCountOnMessageInMemory=5000":                                         256 << 10 / size,
		"maxTransferCountOnMessageInMemory=5000 maxTransferBytesOnMessageInMemory=16MiB": MaxPullMessages,
		"maxTransferBytesOnMessageInMemory=2000 maxTransferBytesOnMessageInDisk=1":       2000 / size,
		old + "maxTransferCountOnMessageInMemory=50":                                     32,
		old + "maxTransferCountOnMessageInDisk=8":                                        8,
		old + "maxTransferBytesOnMessageInDisk=2000":                                     2000 / size,
	} {
		undo := r.set(strings.Fields(strings.ReplaceAll(lines, "=", " "))...)
		req := pullAt("T", 0, 0)
		req.MaxMessages = math.MaxInt32
		if got := len(records(r.pull(req).Records)); got != want {
			t.Errorf("%s: %d messages, want %d", lines, got, want)
		}
		undo()
	}

	r.set("maxTransferCountOnMessageInMemory", "5")
	req := popOf("G", "T")
	req.MaxMessages = 32
	if got := len(must(r.Pop(t.Context(), req)).Messages); got != 5 {
		t.Errorf("a pop got %d messages, want 5", got)
	}
}

// TestPullCommits: a pull with the flag commits, but nothing negative, not what
// is the broker's own, and not while a reset is pending.
func TestPullCommits(t *testing.T) {
	r := startRig(t)
	r.createTopic("T", 1)
	r.sendTo("T", 0, "m")
	pull := func(group string, commit int64) PullResult {
		h := pullAt("T", 0, 0)
		h.Group, h.CommitOffset = group, commit
		h.Commit = true
		return r.pull(h)
	}
	for _, c := range []struct {
		commit, want int64
	}{{-1, 0}, {1, 1}, {-1, 1}, {0, 0}, {math.MinInt64, 0}, {math.MaxInt64, math.MaxInt64}} {
		pull("G", c.commit)
		if got, ok := r.env.Offsets.Query("G", "T", 0); got != c.want || !ok {
			t.Errorf("after a commit of %d: %d, want %d", c.commit, got, c.want)
		}
	}
	if !r.env.Offsets.AssignReset("G", "T", 0, 1) {
		t.Fatal("no reset")
	}
	if resp := pull("G", 0); resp.Status != PullOffsetMoved || resp.Detail != "OFFSET_RESET" || resp.Next != 1 {
		t.Errorf("the pull after a reset: %+v", resp)
	}
	if off, _ := r.env.Offsets.Query("G", "T", 0); off != 1 {
		t.Errorf("the offset that was reset is %d, want 1", off)
	}
	if resp := pull("G", 0); resp.Status != PullFound {
		t.Errorf("the pull after that: %v", resp)
	}
	pull("CID_RMQ_SYS_TRANS", 1)
	if _, ok := r.env.Offsets.Query("CID_RMQ_SYS_TRANS", "T", 0); ok {
		t.Error("a client commits offsets of the broker's own group")
	}
}

// TestPullSubscriptionForbidden: a group that may not read one topic.
func TestPullSubscriptionForbidden(t *testing.T) {
	r := startRig(t)
	r.createTopic("T", 1)
	r.restartWithFiles("subscriptionGroup.json", `{"forbiddenTable":{"G":{"T":4}},"subscriptionGroupTable":{"G":{"groupName":"G"}}}`)
	r.want(errOf(r.Pull(t.Context(), pullOf("T"), nil)), ErrTopicDenied)
}
