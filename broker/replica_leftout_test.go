package broker

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/archived"
	"github.com/gantrymq/gantry/internal/messaging/lifetime"
	"github.com/gantrymq/gantry/internal/messaging/ops"
	"github.com/gantrymq/gantry/internal/messaging/pop"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// lateMaster returns a master that has only "new" of the three messages of T, and the disk of the
// stopped member that has all. The group CG has read the first one. prepare runs at the first master.
func (g *replicaGroup) lateMaster(prepare func(*groupMember)) (late *groupMember, whole *memfs.FS) {
	a := g.start(nil, "")
	a.CreateTopic("T", 1)
	a.UpdateGroup("CG", func(*remoting.GroupConfig) {})
	a.Send("T", 0, "read")
	a.Send("T", 0, "unread")
	a.Commit("CG", "T", 0, 1)
	if prepare != nil {
		prepare(a)
	}
	a.fill(2)
	a.Send("T", 0, "new")
	b := g.start(nil, asSlave+" syncFromLastFile=true")
	b.until("the log", func() bool { return b.logEnd() == a.logEnd() })
	time.Sleep(5 * time.Second)
	whole = a.stop()
	return g.start(b.stop(), ""), whole
}

func (m *groupMember) pullAt(group string, offset message.QueueOffset) (ops.PullResult, error) {
	req := ops.PullRequest{Group: group, Topic: "T", Offset: offset, MaxMessages: 1, OwnSubscription: true, Expression: "*"}
	later := make(chan func() (ops.PullResult, error), 1)
	res, err := m.b.ops.Pull(m.t.Context(), req, func(res ops.PullResult, err error) {
		later <- func() (ops.PullResult, error) { return res, err }
	})
	if res.Status == ops.PullHeld { // it is the group's first
		return (<-later)()
	}
	return res, err
}

func (m *groupMember) missingTopics() (topics []string) {
	for _, n := range m.b.ops.Lifetime().MissingTopics() {
		topics = append(topics, n.Topic)
	}
	return topics
}

func (m *groupMember) wantBlocked() {
	m.t.Helper()
	if got := m.missingTopics(); !slices.Equal(got, []string{"T"}) {
		m.t.Errorf("messages are missing in %v, want T", got)
	}
	_, pullErr := m.pullAt("CG", 1)
	_, popErr := m.b.ops.Pop(m.t.Context(), pop.Request{Group: "CG", Topic: "T", MaxMessages: 1, Invisible: time.Minute})
	if off, _ := m.b.offsets.Query("CG", "T", 0); !errors.Is(pullErr, lifetime.ErrMissing) || !errors.Is(popErr, lifetime.ErrMissing) || off != 1 {
		m.t.Fatalf("the pull got %v and the pop %v, and the offset is %d", pullErr, popErr, off)
	}
}

func (m *groupMember) wantSkipped(counted int64) {
	m.t.Helper()
	lost := m.b.ops.UnreadExpiredOfIdle()
	for _, c := range m.b.ops.UnreadExpired() {
		lost += c.Messages
	}
	if res, err := m.pullAt("CG", 1); err != nil || res.Next < 2 || lost != counted || len(m.missingTopics()) > 0 {
		m.t.Fatalf("the pull goes on at %d, %v; %d are counted as lost, want %d; missing: %v", res.Next, err, lost, counted, m.missingTopics())
	}
}

func TestMasterThatLacksMessagesLetsNoReaderSkipThem(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		late, whole := g.lateMaster(nil)
		late.wantBlocked()
		if res, err := late.pullAt("New", 0); err != nil || res.Next != 2 {
			t.Errorf("a new group goes on at %d, %v", res.Next, err)
		}

		// A member that copies all of this master's log lacks the same.
		heir := g.start(nil, asSlave)
		heir.until("the log", func() bool { return heir.logEnd() == late.logEnd() })
		time.Sleep(5 * time.Second)
		late.stop()
		heir = g.start(heir.stop(), "")
		heir.wantBlocked()

		a := g.start(whole, asSlave)
		time.Sleep(5 * time.Second)
		heir.stop()
		a = g.start(a.stop(), "")
		if got := a.Bodies("T", 0, 1); !slices.Equal(got, []string{"unread", "new"}) || len(a.missingTopics()) > 0 {
			t.Errorf("the member with the whole log serves %q, and misses %v", got, a.missingTopics())
		}
		a.awaitOffset(1)
	})
}

// Some clients drop a retry when they hear that its message is gone.
func TestLeftOutMessageThatIsSentBackIsNotCalledGone(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		late, _ := g.lateMaster(nil)
		isGone := func() bool {
			remark := late.Refused(remoting.CodeSystemError, remoting.ReqConsumerSendMsgBack, &remoting.SendBackRequest{Group: "CG", MaxReconsumeTimes: -1}, nil)
			return strings.HasPrefix(remark, "look message by offset failed")
		}
		if isGone() {
			t.Error("the message is called gone while another member has it")
		}
		_, err := late.b.ops.GiveUpArchive(t.Context(), "T", false, false)
		late.must(err)
		if !isGone() {
			t.Error("the message is not called gone after it was given up")
		}
	})
}

func TestSearchThatReachesLeftOutMessagesFails(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		began := time.Now().UnixMilli()
		late, _ := g.lateMaster(nil)
		search := func(from int64, want error) {
			t.Helper()
			_, byKey := late.b.ops.Lookup().Query(t.Context(), "T", "key", store.QueryOptions{From: from})
			_, byTime := late.b.ops.Lookup().OffsetByTime("T", 0, from, store.Lower)
			if !errors.Is(byKey, want) || !errors.Is(byTime, want) {
				t.Errorf("by key: %v; by time: %v; want %v", byKey, byTime, want)
			}
		}
		search(began, lifetime.ErrMissing)
		search(time.Now().UnixMilli(), nil)
		_, err := late.b.ops.GiveUpArchive(t.Context(), "T", false, false)
		late.must(err)
		search(began, nil)
	})
}

// Its slaves would copy the progress of a master that has passed such a message.
func TestJoiningMemberLeavesOutNoMessageThatWaits(t *testing.T) {
	for kind, prepare := range map[string]func(*groupMember){
		"delayed":     func(a *groupMember) { a.Send("T", 0, "later", "DELAY", "5") },
		"popped":      func(a *groupMember) { a.popOne(time.Minute) },
		"transaction": func(a *groupMember) { a.Send("T", 0, "half", "TRAN_MSG", "true", "PGROUP", "P") },
	} {
		runWithGroup(t, kind, func(t *testing.T, g *replicaGroup) {
			var waitsAt int64
			late, _ := g.lateMaster(func(a *groupMember) {
				a.fill(1)
				waitsAt = a.logEnd()
				prepare(a)
				if kind == "popped" { // the message is in the first file
					waitsAt = 0
				}
			})
			first, _ := late.b.store.Range()
			if size := late.b.store.Replication().FileSize(); int64(first) != waitsAt-waitsAt%size || slices.Contains(late.missingTopics(), lifetime.WaitingTopic) {
				t.Errorf("the log begins at %d, and the message waits at %d; missing: %v", first, waitsAt, late.missingTopics())
			}
		})
	}
}

func TestLeftOutMessagesAreListedAndGivenUp(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		late, _ := g.lateMaster(nil)
		l, err := late.b.ops.GiveUpArchive(t.Context(), "T", true, false)
		if err != nil || len(l.Ranges) != 1 || l.Ranges[0].From != 0 || l.Ranges[0].To != 2 || !strings.Contains(l.Ranges[0].Why, "CG") {
			t.Fatalf("the list is %+v, %v", l, err)
		}
		late.wantBlocked()
		_, err = late.b.ops.GiveUpArchive(t.Context(), "T", false, false)
		late.must(err)
		late.wantSkipped(1)
		g.start(late.stop(), "").wantSkipped(0)
	})
}

func TestLeftOutMessagesEndByAgeOrPurge(t *testing.T) {
	age := func(m *groupMember) {
		m.set("fileReservedTime", "0")
		time.Sleep(10 * time.Second)
	}
	runWithGroup(t, "age", func(t *testing.T, g *replicaGroup) {
		late, _ := g.lateMaster(nil)
		time.Sleep(10 * time.Second)
		late.wantBlocked()
		age(late)
		late.wantBlocked() // the group is in use
		late.letUnreadExpire("CG")
		age(late)
		late.wantSkipped(1)
		if part := late.b.ops.Lifetime().LeftOut(); part != nil {
			t.Errorf("the broker still remembers %+v", part)
		}
	})
	runWithGroup(t, "keep.unread outlasts the age", func(t *testing.T, g *replicaGroup) {
		late, _ := g.lateMaster(func(a *groupMember) {
			a.UpdateGroup("CG", func(c *remoting.GroupConfig) { c.Attributes = map[string]string{"+keep.unread": "true"} })
		})
		age(late)
		late.wantBlocked()
	})
	runWithGroup(t, "purge", func(t *testing.T, g *replicaGroup) {
		late, _ := g.lateMaster(nil)
		_, err := late.b.ops.Changes().Purge(t.Context(), archived.Purge{Topic: "T", Before: time.Now().UnixMilli()})
		late.must(err)
		late.wantSkipped(1) // the message in the log
	})
}

func TestMasterReportsTheTimersThatItLacks(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		late, _ := g.lateMaster(func(a *groupMember) {
			a.Commit("CG", "T", 0, 2)
			a.Send("T", 0, "tomorrow", message.PropTimerDelayMS, "86400000")
		})
		late.set("fileReservedTime", "0") // a timer outlasts that
		time.Sleep(10 * time.Second)
		if got := late.b.ops.Lifetime().MissingTopics(); len(got) != 1 || got[0].Error != "timers" {
			t.Fatalf("the master reports %+v", got)
		}
		l, err := late.b.ops.GiveUpArchive(t.Context(), lifetime.WaitingTopic, false, false)
		if err != nil || len(l.Ranges) != 1 || len(late.missingTopics()) > 0 {
			t.Errorf("giving up lists %+v, %v, and leaves %v", l, err, late.missingTopics())
		}
	})
}

const leftOutFile = "/store/config/leftOut.json"

// Earlier releases and RocketMQ keep no record.
func TestMemberWithoutARecordLetsNoReaderSkip(t *testing.T) {
	forgetful := func(g *replicaGroup) (late, whole *memfs.FS) {
		m, whole := g.lateMaster(nil)
		late = m.stop()
		m.must(late.Remove(leftOutFile))
		return late, whole
	}
	runWithGroup(t, "by its setting", func(t *testing.T, g *replicaGroup) {
		disk, _ := forgetful(g)
		late := g.start(disk, "syncFromLastFile=true")
		late.wantBlocked()
		_, err := late.b.ops.GiveUpArchive(t.Context(), "T", false, false)
		late.must(err)
		g.start(late.stop(), "syncFromLastFile=true").wantSkipped(0)
	})
	runWithGroup(t, "damaged", func(t *testing.T, g *replicaGroup) {
		disk, _ := forgetful(g)
		if err := vfs.WriteFileAtomic(disk, leftOutFile, []byte(`{"from":`)); err != nil {
			t.Fatal(err)
		}
		g.start(disk, "").wantBlocked()
	})
	runWithGroup(t, "from its master", func(t *testing.T, g *replicaGroup) {
		disk, whole := forgetful(g)
		a := g.start(whole, "")
		late := g.start(disk, asSlave)
		time.Sleep(10 * time.Second)
		a.stop()
		g.start(late.stop(), "").wantBlocked()
	})
	runWithGroup(t, "not after the messages have expired", func(t *testing.T, g *replicaGroup) {
		disk, _ := forgetful(g)
		g.start(disk, "syncFromLastFile=true fileReservedTime=0").wantSkipped(0)
	})
}

// A Java master does not tell what waits before the last file.
func TestMemberThatWasNotToldReportsWhatMayWait(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	for want, prepare := range map[string]func(*groupMember){
		"possibly delayed":      func(a *groupMember) { a.Send("T", 0, "later", "DELAY", "2") },
		"possibly timers":       func(a *groupMember) { a.popOne(time.Hour) }, // its checkpoint is a timer
		"possibly transactions": func(a *groupMember) { a.Send("T", 0, "half", "TRAN_MSG", "true", "PGROUP", "P") },
		"":                      func(a *groupMember) { a.Send("T", 0, "soon", "DELAY", "1") },
	} {
		runWithGroup(t, want, func(t *testing.T, g *replicaGroup) {
			start := func(disk *memfs.FS, settings string) *groupMember {
				o := g.options(disk, asControlled+settings)
				o.Store.DelayLevels = "1s 2h"
				return g.startWith(o)
			}
			a, late := start(nil, ""), start(nil, " syncFromLastFile=true")
			a.lead(1, 1)
			a.CreateTopic("T", 1)
			a.UpdateGroup("CG", func(*remoting.GroupConfig) {})
			a.Send("T", 0, "first")
			prepare(a)
			a.fill(2)
			var refusal atomic.Int32
			refusal.Store(remoting.CodeRequestCodeNotSupported)
			late.must(late.b.replica.BecomeSlave(t.Context(), 2, 1, a.front(&refusal)))
			a.agree(1, 2)
			time.Sleep(20 * time.Second)
			a.stop()
			forgetful, disk := late.snapshot(), late.stop()
			reported := func(disk *memfs.FS) (kinds string) {
				m := start(disk, " syncFromLastFile=true")
				time.Sleep(20 * time.Second)
				m.lead(2, 2)
				time.Sleep(20 * time.Second) // it passes what it lacks, and must not forget it
				for _, n := range m.b.ops.Lifetime().MissingTopics() {
					if n.Topic == lifetime.WaitingTopic {
						kinds = n.Error
					}
				}
				m.stop()
				return kinds
			}
			if got := reported(disk); got != want {
				t.Errorf("the master reports %q", got)
			}
			late.must(forgetful.Remove(leftOutFile))
			if got := reported(forgetful); got != cmp.Or(want, "possibly delayed") {
				t.Errorf("without a record, the master reports %q", got)
			}
		})
	}
}

func TestSlaveForgetsWhatItLeftOutWhenThatExpiresAtItsMaster(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		a := g.start(nil, "")
		a.fill(2)
		b := g.start(nil, asSlave+" syncFromLastFile=true")
		b.until("the record", func() bool { return b.b.ops.Lifetime().LeftOut() != nil })
		a.set("fileReservedTime", "0")
		a.expireTo(int64(b.b.ops.Lifetime().LeftOut().To))
		time.Sleep(5 * time.Second)
		a.stop()
		if part := g.start(b.stop(), "").b.ops.Lifetime().LeftOut(); part != nil {
			t.Errorf("the member still lacks %+v", part)
		}
	})
}
