package broker

import (
	"strings"
	"testing"
	"time"

	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/messaging/offsets"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/remoting"
)

// With this ratio a new group gets no old messages, as when the first ones have expired.
const choosesItsStart = " accessMessageInMemoryMaxRatio=0"

// stopInTheLastHour stops a master, and leaves its disk as it would be 23 hours later.
func (m *groupMember) stopInTheLastHour() *memfs.FS {
	disk := m.stop()
	file := statefile.TablesVersion.In(disk, "/store")
	data, err := file.Bytes()
	m.must(err)
	m.must(file.Save([]byte(strings.ReplaceAll(string(data), `"earlyHours":24`, `"hours":23,"earlyHours":1`))))
	return disk
}

// wantStart checks where a consumer of a group without an offset begins queue 0 of T if it chooses the end.
func (m *groupMember) wantStart(group string, want int64) {
	m.t.Helper()
	m.Refused(remoting.CodeQueryNotFound, remoting.ReqQueryConsumerOffset, &remoting.QueryOffsetRequest{ConsumerGroup: group, Topic: "T", SetZeroIfNotFound: true}, nil)
	got := Decode(m.t, m.OK(remoting.ReqGetMaxOffset, &remoting.MaxOffsetRequest{Topic: "T"}, nil), new(remoting.OffsetResponse)).Offset
	if got != want {
		m.t.Errorf("%s begins at %d, want %d", group, got, want)
	}
	time.Sleep(time.Minute) // until then its host would be told the same for every group
}

// The third master has never met the first one.
func TestLostGroupSurvivesAFurtherFailOver(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		_, disk := g.loseGroup()
		second := g.start(disk, asAsyncMaster)
		second.sendAll("c")
		third := g.start(nil, asSlave)
		third.awaitOffset(1)
		time.Sleep(70 * time.Second)
		disk = third.stop()
		second.stop()

		third = g.start(disk, asAsyncMaster+choosesItsStart)
		third.sendAll("d")
		third.wantStart("lost", 2)
	})
}

// loseGroup lets the group "lost" begin at offset 2 while the slave is away, and stops both.
func (g *replicaGroup) loseGroup() (former, successor *memfs.FS) {
	master, slave := g.start(nil, asAsyncMaster), g.start(nil, asSlave)
	master.storeUpToFork()
	slave.awaitOffset(1)
	time.Sleep(70 * time.Second) // the slave saves up to where it knows all groups
	successor = slave.stop()
	master.beginLostGroup()
	return master.stop(), successor
}

func (m *groupMember) beginLostGroup() { m.beginGroup("lost", 2) }

func (m *groupMember) beginGroup(group string, offset int64) {
	h := PullHeader("T", 0, offset)
	h.ConsumerGroup = group
	m.Call(remoting.ReqPullMessage, h, nil)
}

func TestGroupsBeginEarlyForADayAfterAPromotion(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		former, disk := g.loseGroup()
		master := g.start(disk, asAsyncMaster+choosesItsStart)
		master.sendAll("c", "d")
		master.wantStart("lost", 2)
		master.awaitLogged("for a day new groups start from an earlier offset")

		master = g.start(master.stopInTheLastHour(), asAsyncMaster+choosesItsStart)
		slave := g.start(former, asSlave)
		slave.awaitLogOf(master)
		master.wantStart("lost", 2)
		disk = slave.stop()

		time.Sleep(time.Hour)
		master.wantStart("new", 4)
		slave = g.start(disk, asSlave)
		slave.until("the end of the early start", func() bool {
			_, isEarly := slave.b.replica.EarlyStart()
			return !isEarly
		})
	})
}

func TestCrashStartsNoGroupEarly(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		m := g.start(g.crashedAtFork(asAsyncMaster), asAsyncMaster+choosesItsStart)
		m.sendAll("c", "d")
		m.wantStart("new", 4)
	})
}

func TestPullConsumerOfALostGroupGoesBackToTheFork(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		_, disk := g.loseGroup()
		master := g.start(disk, asAsyncMaster)
		master.sendAll("c", "d", "e")
		if res, err := master.pullAt("lost", 4); err != nil || res.Next != 2 {
			t.Errorf("it goes on at %d, %v; want 2", res.Next, err)
		}
		_, err := master.pullAt("new", 2) // any group may be a lost one, and may seek once it has been at the fork
		master.must(err)
		if res, err := master.pullAt("new", 4); err != nil || res.Next != 5 {
			t.Errorf("a new group goes on at %d, %v; want 5", res.Next, err)
		}
	})
}

func TestRunningConsumerOfALostGroupIsSetBack(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	commit := func(m *groupMember, offset int64) {
		m.newPeer("consumer").Heartbeat("lost", "T")
		m.Post(remoting.ReqUpdateConsumerOffset, &remoting.UpdateOffsetRequest{ConsumerGroup: "lost", Topic: "T", CommitOffset: offset}, nil)
		time.Sleep(10 * time.Millisecond)
		if stored, ok := m.b.offsets.Query("lost", "T", 0); !ok || stored != 2 {
			m.t.Fatalf("the commit has stored %d, %v; want 2", stored, ok)
		}
	}
	wantMoved := func(m *groupMember, flags int32, want int64) {
		m.t.Helper()
		h := PullHeader("T", 0, 4)
		h.ConsumerGroup, h.SysFlag, h.CommitOffset = "lost", flags, 4
		resp := m.Call(remoting.ReqPullMessage, h, nil)
		if next := Decode(m.t, resp, new(remoting.PullMessageResponse)).NextBeginOffset; resp.Code != remoting.CodePullOffsetMoved || next != want {
			m.t.Errorf("it gets code %d, and goes on at %d; want to be moved to %d", resp.Code, next, want)
		}
	}
	const commits = remoting.PullSubscription | remoting.PullCommitOffset
	for name, goOn := range map[string]func(*replicaGroup, *groupMember){
		"it pulls": func(_ *replicaGroup, m *groupMember) {
			wantMoved(m, commits, 2)
		},
		"it commits first": func(_ *replicaGroup, m *groupMember) {
			commit(m, 4)
			wantMoved(m, commits, 2)
		},
		"its commit lags": func(_ *replicaGroup, m *groupMember) {
			commit(m, 2)
			wantMoved(m, commits, 2)
		},
		"the master crashes after its commit": func(g *replicaGroup, m *groupMember) {
			commit(m, 4)
			disk := m.snapshot()
			m.stop()
			wantMoved(g.start(disk, "brokerName=alone"), commits, 2)
		},
		"its pulls never commit": func(_ *replicaGroup, m *groupMember) {
			m.newPeer("consumer").Heartbeat("lost", "T")
			wantMoved(m, 0, 2)
		},
		"its slave takes over after its commit": func(g *replicaGroup, m *groupMember) {
			slave := g.start(nil, asSlave)
			slave.awaitLogOf(m)
			time.Sleep(time.Minute)
			commit(m, 4)
			time.Sleep(200 * time.Millisecond)
			disk := slave.snapshot()
			slave.stop()
			m.stop()
			m = g.start(disk, "brokerName=alone")
			if _, ok := m.b.offsets.Query("lost", "T", 0); !ok {
				m.t.Fatal("the slave has not saved the offset")
			}
			wantMoved(m, commits, 2)
		},
		"a heartbeat stores its offset": func(_ *replicaGroup, m *groupMember) {
			m.UpdateGroup("lost", func(c *remoting.GroupConfig) { c.Attributes = map[string]string{"+subscription.conflict": "wait"} })
			m.CreateTopic("U", 1)
			m.newPeer("other").Heartbeat("lost", "U")
			consumer := m.newPeer("consumer")
			consumer.Heartbeat("lost", "T", "U")
			if _, ok := m.b.offsets.Query("lost", "T", 0); !ok {
				m.t.Fatal("the heartbeat has stored no offset")
			}
			m.Peer = consumer
			wantMoved(m, commits, 0) // a new group gets a queue that begins at 0 whole
		},
		"there is a later fork": func(g *replicaGroup, m *groupMember) {
			time.Sleep(time.Minute)
			disk := m.snapshot()
			m.stop()
			wantMoved(g.start(disk, "brokerName=alone"), commits, 2)
		},
	} {
		for when, returns := range map[string]bool{"before the former master returns": false, "after that": true} {
			runWithGroup(t, name+" "+when, func(t *testing.T, g *replicaGroup) {
				former, disk := g.loseGroup()
				master := g.start(disk, asAsyncMaster)
				master.sendAll("c", "d", "e")
				master = g.start(master.stop(), asAsyncMaster)
				if returns {
					g.start(former, asSlave).awaitLogOf(master)
				}
				goOn(g, master)
			})
		}
	}
}

func TestOperatorEndsTheEarlyStart(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		_, disk := g.loseGroup()
		master := g.start(disk, asAsyncMaster+choosesItsStart)
		master.sendAll("c", "d")
		slave := g.start(nil, asSlave)
		slave.awaitOffset(1)
		_, err := master.pullAt("early", 2)
		master.must(err)
		for _, want := range []bool{true, false} {
			if got, err := master.b.ops.Offsets().EndEarlyStart(t.Context()); got != want || err != nil {
				t.Fatalf("groups were starting early: %t, %v; want %t", got, err, want)
			}
		}
		time.Sleep(time.Second)
		if _, isEarly := slave.b.replica.EarlyStart(); isEarly {
			t.Error("the slave has not learned that")
		}
		master.wantStart("lost", 4)
		master.beginGroup("lost", 4)
		master.awaitLogged(`WARN msg="` + offsets.BeginsAfterFork + `" group=lost topic=T messages=4`)
		if n := strings.Count(master.logText(), offsets.BeginsAfterFork); n != 1 {
			t.Errorf("%d warnings, want none for the group that has begun at the fork", n)
		}

		master = g.start(master.stop(), asAsyncMaster+choosesItsStart)
		master.wantStart("new", 4)
		wantTexts(t, consumeFrom(master.Peer, 3), "b", "c", "d") // a consumer that is ahead is still set back
	})
}

// The first master takes the newer tables of the second one, which lack its own group.
func TestMasterThatIsPromotedBackStartsItsOwnGroupsEarly(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		firstDisk, secondDisk := g.loseGroup()
		secondDisk = g.start(secondDisk, asAsyncMaster).stop()
		firstDisk = g.start(firstDisk, asSlave).stop()
		second := g.start(secondDisk, asSlave)
		first := g.start(firstDisk, asAsyncMaster+choosesItsStart)
		first.sendAll("c", "d")
		second.awaitLogOf(first)
		first.wantStart("lost", 2)
	})
}

func TestNewGroupGetsTheEndADayAfterALostDisk(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		master, slave := g.pair()
		master.sendAll("a", "b")
		time.Sleep(70 * time.Second)
		master.stop()
		master = g.start(nil, asSyncMaster+choosesItsStart)
		master.awaitSlaves(1)
		master.sendAll("c", "d")
		master.wantStart("new", 2)

		slave.stop()
		master = g.start(master.stopInTheLastHour(), asSyncMaster+choosesItsStart)
		time.Sleep(time.Hour + time.Minute)
		master.wantStart("new", 4)
	})
}

// The first master is promoted back before it has met the second one.
func TestGroupsBeginEarlyAfterAMissedMaster(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		firstDisk, secondDisk := g.loseGroup()
		g.start(secondDisk, asAsyncMaster).stop()
		first := g.start(g.start(firstDisk, asSlave).stop(), asAsyncMaster+choosesItsStart)
		first.sendAll("c", "d")
		first.wantStart("new", 2)
	})
}

func TestMasterWithAnEmptyDiskKnowsWhereItsSlaveHadAllGroups(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		_, disk := g.loseGroup()
		g.start(disk, asSlave)
		master := g.start(nil, asAsyncMaster+choosesItsStart)
		master.sendAll("c", "d")
		master.wantStart("lost", 2)
	})
}

func TestLostGroupBeginsInTheArchive(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	withSharingSites(t, choosesItsStart, func(t *testing.T, s *sharingSites) {
		s.east.leaveToArchive(s.west)
		s.cut("east", "west")
		s.promoteWest()
		s.west.Send("T", 0, "new")
		s.west.leaveToArchive()
		s.west.wantStart("lost", 0)
	})
}

// The manual recommends this when the new master is lost before the old one has followed it.
func TestOldMasterThatHasStartedOnceAsASlaveSetsConsumersBack(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		firstDisk, secondDisk := g.loseGroup()
		second := g.start(secondDisk, asAsyncMaster)
		second.sendAll("c", "d")
		wantTexts(t, consumeFrom(second.Peer, 2), "c", "d")
		second.stop()

		first := g.start(g.start(firstDisk, asSlave).stop(), asAsyncMaster)
		first.sendAll("x", "y", "z")
		wantTexts(t, consumeFrom(first.Peer, 4), "b", "x", "y", "z")
	})
}
