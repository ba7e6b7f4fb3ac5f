package broker

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/lifetime"
	"github.com/gantrymq/gantry/internal/messaging/roles"
	"github.com/gantrymq/gantry/internal/rpc/ownreq"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"

	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
)

const lettersOfCG = "%DLQ%CG"

// bury makes dead letters of the group CG, which has consumed all of T then.
func (m *groupMember) bury(texts ...string) {
	for _, text := range texts {
		sent := m.Send("T", 0, text)
		m.Bodies("T", 0, sent.QueueOffset)
		m.OK(remoting.ReqConsumerSendMsgBack, SendBack(m.t, sent.MsgID, "CG", func(h *remoting.SendBackRequest) { h.DelayLevel = -1 }), nil)
		m.Commit("CG", "T", 0, sent.QueueOffset+1)
	}
}

func (m *groupMember) wantLetters(want ...string) {
	m.t.Helper()
	m.until("the dead letters are "+strings.Join(want, ", "), func() bool {
		var got []string
		records, err := m.b.ops.Lookup().Browse(m.t.Context(), lettersOfCG, 0, 0, 100)
		m.must(err)
		for _, rec := range records {
			got = append(got, string(Records(m.t, rec.Bytes)[0].Body))
		}
		return slices.Equal(got, want)
	})
}

func TestDeadLettersOutlastTheLogAndFailovers(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		g.common = "fileReservedTime=0"
		a, b := g.controlledPair()
		a.bury("one", "two")
		a.fill(3)
		a.expireLog()
		b.expireLog()
		for name, n := range scrape(t, a.b) {
			isOfLetters := strings.HasPrefix(name, "rocketmq_send_to_dlq_messages_total")
			isOfLoss := strings.HasPrefix(name, "gantry_expired")
			if (isOfLetters && n != 2) || (isOfLoss && n != 0) {
				t.Errorf("%s is %v", name, n)
			}
		}
		b.takeOver(2)
		b.wantLetters("one", "two")
		b.bury("three")
		b.fill(3)
		b.expireLog()
		b.wantLetters("one", "two", "three")
	})
}

func TestDeadLettersAreCopiedForTheDiskOfASlave(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		g.common = "fileReservedTime=0"
		a, b := g.controlledPair()
		a.bury("one")
		a.fill(4)
		b.until("the slave has deleted a file", func() bool { b.useDisk(77); return b.logStart() > 0 })
		b.takeOver(2)
		b.wantLetters("one")
	})
}

func TestSlaveThatLagsKeepsTheOriginalsOfDeadLetters(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		g.common = "fileReservedTime=0"
		a, _ := g.controlledPair()
		a.bury("one")
		a.fill(3)
		beforeCopy := a.logEnd()
		a.expireLog()
		keptBy := func(logEnd int64) message.PhysicalOffset {
			req, _ := json.Marshal(roles.ChangesRequest{OfMaster: true, SlaveID: 3, LogEnd: message.PhysicalOffset(logEnd), Disk: new(lifetime.SlaveDisk)})
			var c roles.Changes
			a.must(json.Unmarshal(a.OK(ownreq.GetTableChanges.Code, nil, req).Body, &c))
			return c.Kept.Needed
		}
		a.until("a slave with the copy may delete the original", func() bool { return keptBy(a.logEnd()) >= replicaFileSize })
		if from := keptBy(beforeCopy); from >= replicaFileSize {
			t.Errorf("a slave without the copy keeps its log only from %d", from)
		}
	})
}

func TestDeadLettersOfAnIdleGroupGiveWayToAShortDisk(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		g.common = "fileReservedTime=0"
		a, _ := g.controlledPair()
		a.bury("one", "two")
		time.Sleep(3 * time.Minute)
		a.fill(3)
		a.useDisk(70)
		time.Sleep(10 * time.Second)
		if first, end, _ := a.b.store.QueueRange(lettersOfCG, 0); first != 0 || end != 2 {
			t.Fatalf("on a roomy disk the dead letters are at %d to %d", first, end)
		}
		a.useDisk(77)
		a.awaitLogged(`a group has not read" group=CG topic=%DLQ%CG messages=2`)
	})
}
