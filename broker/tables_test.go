package broker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/offsets"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// takeOver makes a slave the master of the next epoch, without a further copy of anything.
func (m *groupMember) takeOver(id int64) {
	m.t.Helper()
	m.loseMaster(id)
	m.lead(id, m.b.replica.Role().Epoch+1)
}

// join makes m the slave 2 in the in-sync set of the master 1.
func (m *groupMember) join(master *groupMember) {
	m.t.Helper()
	m.follow(2, master)
	master.agree(1, 2)
}

// leave takes the slave 2 out of the in-sync set of the master 1.
func (m *groupMember) leave(master *groupMember) {
	m.t.Helper()
	m.loseMaster(2)
	master.agree(1)
}

func (m *groupMember) wantBodies(topic string, queue int32, want ...string) {
	m.t.Helper()
	m.must(m.b.store.WaitDispatched(m.t.Context()))
	if got := m.Bodies(topic, queue, 0); !slices.Equal(got, want) {
		m.t.Errorf("%s/%d has %q, want %q", topic, queue, got, want)
	}
}

func (m *groupMember) wantNoTopic(name string) {
	m.t.Helper()
	if _, ok := m.b.topics.Get(name); ok || len(m.b.store.TopicQueues(name)) > 0 {
		m.t.Errorf("the deleted topic %s is back", name)
	}
}

func (m *groupMember) resetTo(offset int64) {
	m.t.Helper()
	m.set("useServerSideResetOffset", "true")
	_, _, err := m.b.ops.Offsets().ResetOffsets(offsets.ResetRequest{Group: "CG", Topic: "T", Offset: offset})
	m.must(err)
}

func (m *groupMember) wantOffset(want int64) {
	m.t.Helper()
	if got, _ := m.b.offsets.Query("CG", "T", 0); got != want {
		m.t.Errorf("the group is at %d, want %d", got, want)
	}
}

// consumed sends three messages to T, which the group CG commits. The slaves have that commit.
func (m *groupMember) consumed() {
	for _, text := range []string{"a", "b", "c"} {
		m.Send("T", 0, text)
	}
	m.b.offsets.Commit("CG", "T", 0, 3)
	m.must(m.b.ops.Changes().UpdateGroups(remoting.NewGroupConfig("CG")))
}

// replicas 5
func TestDeletedTopicStaysDeleted(t *testing.T) {
	for _, slave := range []string{"joins later", "was away", "follows"} {
		runWithGroup(t, slave, func(t *testing.T, g *replicaGroup) {
			a, b := g.start(nil, asControlled), g.start(nil, asControlled)
			a.lead(1, 1)
			if slave != "joins later" {
				b.join(a)
			}
			a.CreateTopic("Again", 2)
			a.Send("Gone", 0, "old")
			a.Send("Again", 0, "old")
			a.Send("Again", 1, "old")
			if slave == "was away" {
				b.leave(a)
			}
			a.must(a.b.ops.Changes().DeleteTopic(t.Context(), "Gone"))
			a.must(a.b.ops.Changes().EraseTopic(t.Context(), "Again")) // so that it begins at 0
			a.CreateTopic("Again", 2)
			a.Send("Again", 0, "new")
			if slave != "follows" {
				b.join(a)
			}
			b.takeOver(2)
			b.wantNoTopic("Gone")
			b.wantBodies("Again", 0, "new")
			b.wantBodies("Again", 1)
		})
	}
}

func TestSlaveRepeatsADeletionThatHasLeftItsLog(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		a, b := g.controlledPair()
		a.Send("Gone", 0, "old")
		a.CreateTopic("F", 1)
		b.leave(a)
		a.must(a.b.ops.Changes().DeleteTopic(t.Context(), "Gone"))
		deletedAt := a.logEnd()
		a.fill(2)
		for b.logEnd() < a.logEnd() { // it gets the log, and no table
			at := message.PhysicalOffset(b.logEnd())
			p, err := a.b.store.Replication().Read(at, make([]byte, 1<<20))
			a.must(errors.Join(err, b.b.store.Replication().Append(at, p)))
		}
		b.b.store.Replication().Confirm(message.PhysicalOffset(b.logEnd()))
		b.set("fileReservedTime", "0")
		b.b.ops.Lifetime().KeepForMaster(nil, nil)
		b.must(b.b.store.Sync(t.Context()))
		b.expireTo(deletedAt)
		damageLog(t, b.b, int64(b.b.store.Stats().MinOffset)+4, 0) // the rest of the log need not be read
		b.join(a)
		b.takeOver(2)
		b.wantNoTopic("Gone")
	})
}

func TestDeletionThatTheNextMasterNeverGotIsUndone(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		a, b := g.controlledPair()
		a.Send("T", 0, "before")
		b.loseMaster(2)
		a.set("slaveTimeout", "1")
		if resp := a.Call(remoting.ReqDeleteTopicInBroker, &remoting.TopicRequest{Topic: "T"}, nil); resp.Code != remoting.CodeFlushSlaveTimeout || !strings.Contains(resp.Remark, "master only") {
			t.Fatal(resp)
		}
		b.lead(2, 2)
		b.Send("T", 0, "after")
		a.follow(1, b)
		b.agree(1, 2)
		a.takeOver(1)
		a.wantBodies("T", 0, "before", "after")
	})
}

// withoutVersions returns an address at which m knows neither of Gantry's requests, like a Java broker.
func (m *groupMember) withoutVersions() string {
	mux := remoting.NewMux()
	mux.Handle(func(ctx context.Context, _ *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
		req := remoting.NewRequest(cmd.Code, nil)
		req.Ext, req.Body = cmd.Ext, cmd.Body
		return m.b.peers.Invoke(ctx, m.b.addr, req)
	}, slices.DeleteFunc(m.b.api.Mux().Codes(), func(code int32) bool {
		return code == remoting.ReqGetTablesVersion || code == remoting.ReqGetTableChanges
	})...)
	return serveMux(m.t, m.b.opts.Network, mux)
}

func TestSlaveThatPollsFindsDeletedTopicsAndIsNotAwaited(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		a, b := g.start(nil, asControlled), g.start(nil, asControlled)
		a.lead(1, 1)
		a.Send("Gone", 0, "old")
		a.Send("Unlisted", 0, "kept")
		a.must(a.b.ops.Changes().DeleteTopic(t.Context(), "Gone"))
		_, err := a.b.topics.Delete("Unlisted")
		a.must(err)
		b.must(b.b.replica.BecomeSlave(t.Context(), 2, 1, a.withoutVersions()))
		a.agree(1, 2)
		a.CreateTopic("T", 1)
		b.until("the removal", func() bool { return len(b.b.store.Replication().Removals()) > 0 })
		b.takeOver(2)
		b.wantNoTopic("Gone")
		b.wantBodies("Unlisted", 0, "kept")
	})
}

// replicas 6
func TestChangeThatWasReportedAsDoneSurvivesAPowerCutAtTheSlave(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		a, b := g.controlledPair()
		group := remoting.NewGroupConfig("CG")
		group.ConsumeMessageOrderly = true
		a.CreateTopic("Fifo", 8, func(h *remoting.CreateTopicRequest) { h.Attributes = "+message.type=FIFO" })
		a.must(a.b.ops.Changes().UpdateGroups(group, remoting.NewGroupConfig("Gone")))
		a.must(a.b.ops.Changes().DeleteGroup("Gone", true))
		a.must(a.b.ops.Changes().SetReadable("CG", "Fifo", false))
		a.must(a.b.ops.Changes().SetMode(metadata.Mode{Group: "CG", Topic: "Fifo", Mode: remoting.ModePop}))

		c := g.start(b.snapshot(), "namesrvAddr= brokerName=broker-b")
		topic, err := c.b.ops.Changes().Topic("Fifo")
		c.must(err)
		copied, err := c.b.ops.Changes().Group("CG")
		c.must(err)
		_, gone := c.b.groups.Get("Gone")
		got := fmt.Sprint(topic.WriteQueueNums, topic.Attributes, copied.ConsumeMessageOrderly, gone, c.b.ops.Changes().Readable("CG", "Fifo"), c.b.ops.Changes().Mode("CG", "Fifo").Mode)
		if want := "8 map[message.type:FIFO] true false falsePOP"; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	})
}

func TestNewTopicCostsNoCopyOfTheTable(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		a, b := g.controlledPair()
		a.must(a.b.ops.Changes().UpdateGroups(remoting.NewGroupConfig("First")))
		before := b.b.topics.Changes()
		a.Send("Sent", 0, "text")
		a.CreateTopic("Created", 1)
		if added, ok := b.b.topics.AddedSince(before); !ok || len(added) != 2 {
			t.Errorf("the slave has added %d topics one by one, want 2", len(added))
		}
	})
}

func TestResetSurvivesAFailOver(t *testing.T) {
	for _, slave := range []string{"was away", "follows"} {
		runWithGroup(t, slave, func(t *testing.T, g *replicaGroup) {
			a, b := g.controlledPair()
			a.consumed()
			b.wantOffset(3)
			if slave == "was away" {
				b.leave(a)
			}
			a.resetTo(1)
			if slave == "was away" {
				b.join(a)
			}
			b.takeOver(2)
			b.Commit("CG", "T", 0, 3) // a running consumer has not heard of the reset
			b.wantOffset(1)
		})
	}
}

func TestStartingMasterTakesNothingFromASlaveThatMissedAChange(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		master, slave := g.pair()
		master.consumed()
		slave.wantOffset(3)
		master.CreateTopic("Gone", 1)
		slaveDisk := slave.stop()
		master.awaitSlaves(0)
		if resp := master.Call(remoting.ReqDeleteTopicInBroker, &remoting.TopicRequest{Topic: "Gone"}, nil); resp.Code != remoting.CodeSlaveNotAvailable {
			t.Error(resp)
		}
		master.set("inSyncReplicas", "1")
		master.resetTo(1)
		masterDisk := master.stop()
		g.start(slaveDisk, asSlave)
		master = g.start(masterDisk, asSyncMaster)
		master.wantOffset(1)
		master.wantNoTopic("Gone")
	})
}

const withInnerUser = ` authenticationEnabled=true authorizationEnabled=true innerClientAuthenticationCredentials={"accessKey":"inner","secretKey":"inner-secret"}`

// startAsInner starts a member with users, whose own client is a super user.
func (g *replicaGroup) startAsInner(settings string) *groupMember {
	m := g.start(nil, settings+withInnerUser)
	m.Peer = m.as("inner")
	return m
}

// startWithOwnUser starts a member under a controller, with a user from before it was one.
func (g *replicaGroup) startWithOwnUser(name string) *groupMember {
	m := g.startAsInner(asSlave)
	m.newUser(name, "Topic:T Get")
	m = g.start(m.stop(), asControlled+withInnerUser)
	m.Peer = m.as("inner")
	return m
}

// wantUser checks whether a user may read the topic T.
func (m *groupMember) wantUser(name string, want int32) {
	m.t.Helper()
	m.as(name).Answered(want, remoting.ReqGetMaxOffset, "", "topic", "T", "queueId", "0")
}

// replicas 7
func TestUsersAreTheGroups(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		a, b := g.startAsInner(asControlled), g.startWithOwnUser("local")
		a.lead(1, 1)
		a.newUser("alice", "Topic:T Get")
		a.newUser("dismissed", "Topic:T Get")
		b.join(a)
		b.awaitLogged("users=[local]")
		b.wantUser("dismissed", 0)
		b.leave(a)
		b.Answered(remoting.CodeSystemError, access.ReqDeleteUser, "", "username", "alice")
		a.Answered(0, access.ReqDeleteUser, "", "username", "dismissed")
		b.join(a)
		a.newUser("last", "Topic:T Get")
		b.takeOver(2)
		for name, want := range map[string]int32{"alice": 0, "last": 0, "dismissed": denied, "local": denied} {
			b.wantUser(name, want)
		}
		if text := a.logText() + b.logText(); strings.Contains(text, "-secret") {
			t.Error("a password is in the log")
		}
	})
}

func TestSlaveWithoutUsersRefusesAChangeUntilItHasReachedItsMaster(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		b := g.startAsInner(asControlled)
		b.Answered(remoting.CodeSystemError, access.ReqDeleteUser, "", "username", "dismissed") // it has no role yet
		if err := b.b.replica.BecomeSlave(t.Context(), 2, 1, "127.0.0.1:1"); err != nil {
			t.Fatal(err)
		}
		b.Answered(remoting.CodeSystemError, access.ReqDeleteUser, "", "username", "dismissed")
	})
}

// mqadmin -c sends each change to every member, in any order.
func TestChangeOfUsersMayBeSentToEveryMember(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		a, b := g.startAsInner(asControlled), g.startAsInner(asControlled)
		a.lead(1, 1)
		b.join(a)
		for i, order := range [][]*groupMember{{a, b}, {b, a}} {
			user := name("user", i)
			for _, m := range order {
				m.newUser(user, "Topic:T Get")
				a.wantUser(user, 0)
				b.wantUser(user, 0)
			}
			for _, m := range order {
				m.Answered(0, access.ReqDeleteACL, "", "subject", "User:"+user)
				a.wantUser(user, denied)
				b.wantUser(user, denied)
			}
		}
		b.Answered(denied, access.ReqCreateUser, `{"password":"another"}`, "username", "user0")
		b.newUser("operator", "Cluster:* Update Get").Answered(remoting.CodeSystemError, access.ReqCreateUser, `{"password":"p","userType":"Super"}`, "username", "usurper")
	})
}

func TestMasterWithoutAccessControlLeavesASlavesUsersAlone(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		a, b := g.start(nil, asControlled), g.startWithOwnUser("early")
		a.lead(1, 1)
		b.join(a)
		b.newUser("late", "Topic:T Get")
		a.CreateTopic("T", 1)
		b.wantUser("early", 0)
		b.wantUser("late", 0)
	})
}

func TestMasterWithAnEmptyDiskGetsDeletionsAndUsersBack(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		master := g.startAsInner(asSyncMaster + " inSyncReplicas=1")
		master.set("inSyncReplicas", "2")
		slave := g.startAsInner(asSlave)
		master.awaitSlaves(1)
		master.Send("Gone", 0, "old")
		master.must(master.b.ops.Changes().DeleteTopic(t.Context(), "Gone"))
		master.newUser("alice", "Topic:T Get")
		master.stop()
		master = g.startAsInner(asSyncMaster)
		master.awaitSlaves(1)
		master.CreateTopic("T", 1)
		for _, m := range []*groupMember{master, slave} {
			m.wantNoTopic("Gone")
			m.wantUser("alice", 0)
		}
	})
}

// A restored directory has no version of its tables.
func TestMasterWithAnEmptyDiskGetsUsersAndPurgesFromARestoredSlave(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		master := g.startAsInner(asSyncMaster + " inSyncReplicas=1")
		master.set("inSyncReplicas", "2")
		slave := g.startAsInner(asSlave)
		master.awaitSlaves(1)
		master.Send("T", 0, "purged")
		master.Answered(0, remoting.ReqPurgeTopic, "", "topic", "T", "timestamp", fmt.Sprint(time.Now().Add(time.Millisecond).UnixMilli()))
		master.newUser("alice", "Topic:T Get")
		master.stop()
		disk := slave.stop()
		slave.must(disk.Remove(versionFile))
		_ = disk.Remove(versionFile + ".bak") // there may be none
		g.start(disk, asSlave+withInnerUser)

		master = g.startAsInner(asSyncMaster)
		master.awaitSlaves(1)
		master.wantUser("alice", 0)
		if first, end := master.b.ops.Lookup().QueueRange("T", 0); first != 1 || end != 1 {
			t.Errorf("the purged queue has the offsets from %d to %d", first, end)
		}
	})
}

func TestSlaveJoinsAlthoughTheOffsetsExceedAFrame(t *testing.T) {
	tier.Slow(t, "it copies 16 MiB of offsets")
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		a, b := g.start(nil, asControlled), g.start(nil, asControlled)
		a.lead(1, 1)
		topic, group := strings.Repeat("t", 127), strings.Repeat("g", 240)
		pairs := remoting.MaxFrameSize/(len(topic)+len(group)) + 1
		for i := range pairs {
			a.b.offsets.Commit(name(group, i), topic, 0, 1)
		}
		b.join(a)
		if got := len(b.b.offsets.Table().OffsetTable); got != pairs {
			t.Errorf("the slave has %d offsets, want %d", got, pairs)
		}
	})
}

// The old master's log is the longer one, and its tables are the older ones.
func TestChangeOfUsersAtAPromotedSlaveSurvivesTheWayBack(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		const alone = asSyncMaster + " inSyncReplicas=1"
		restart := func(m *groupMember, settings string) *groupMember {
			m = g.start(m.stop(), settings+withInnerUser)
			m.Peer = m.as("inner")
			return m
		}
		a, b := g.startAsInner(alone), g.startAsInner(asSlave)
		a.awaitSlaves(1)
		a.set("inSyncReplicas", "2")
		a.newUser("dismissed", "Topic:T Get")
		a.Send("T", 0, "copied")
		b.stop()
		a.set("inSyncReplicas", "1")
		a.Send("T", 0, "not copied")
		a.stop()

		b = restart(b, alone)
		b.Answered(0, access.ReqDeleteUser, "", "username", "dismissed")
		b.newUser("alice", "Topic:T Get")
		b = restart(b, asSlave)
		a = restart(a, alone)
		a.awaitSlaves(1)
		for _, m := range []*groupMember{a, b} {
			m.wantUser("dismissed", denied)
			m.wantUser("alice", 0)
		}
	})
}
