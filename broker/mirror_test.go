package broker

import (
	"testing"

	"github.com/gantrymq/gantry/remoting"
)

func TestTopicsGroupsAndOffsetsComeAlong(t *testing.T) {
	master, slave := newReplicaGroup(t).pair()
	master.createTopic("Wide", 7)
	group := remoting.NewGroupConfig("CG")
	group.RetryMaxTimes = 3
	master.must(master.b.ops.UpdateGroups(group))
	master.must(master.b.ops.SetReadable("CG", "Wide", false))
	master.send("T", 0, "a")
	master.commit("CG", "T", 0, 1)
	slave.awaitOffset(1)
	slave.until("the tables", func() bool {
		topic, hasTopic := slave.b.topics.Get("Wide")
		g, hasGroup := slave.b.groups.Get("CG")
		return hasTopic && topic.ReadQueueNums == 7 && hasGroup && g.RetryMaxTimes == 3 && !slave.b.ops.Readable("CG", "Wide")
	})
	master.commit("CG", "T", 0, 0)
	slave.awaitOffset(0)
}

func TestSlaveRemovesTheQueuesOfADeletedTopic(t *testing.T) {
	master, slave := newReplicaGroup(t).pair()
	master.send("T", 0, "old")
	master.createTopic("Mark", 1)
	slave.until("a copy after the message", func() bool { _, ok := slave.b.topics.Get("Mark"); return ok })
	master.must(master.b.ops.DeleteTopic(t.Context(), "T"))
	slave.until("the removal", func() bool { return len(slave.b.store.TopicQueues("T")) == 0 })
	master.send("T", 0, "new")
	slave.awaitBodies("new")
}

func TestPromotedSlaveDeliversOnlyOutstandingDelayedMessages(t *testing.T) {
	a, b := newReplicaGroup(t).controlledPair()
	a.send("T", 0, "first", "DELAY", "1")
	b.until("the delay offset", func() bool {
		levels, _ := b.b.store.Delays()
		return len(levels) > 0 && levels[0].Next == 1
	})
	a.send("T", 0, "second", "DELAY", "1")
	b.lead(2, 2)
	b.until("the second", func() bool { return len(b.bodies("T", 0, 0)) > 1 })
	if got := b.bodies("T", 0, 0); got[1] != "second" {
		t.Error(got)
	}
}
