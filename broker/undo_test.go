package broker

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/undo"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/remoting"
)

func restoreOf(topic string) *remoting.ArchiveRequest { return &remoting.ArchiveRequest{Topic: topic} }

// slips end the messages of T.
var slips = map[string]func(*groupMember){
	"purge":    func(m *groupMember) { m.OK(remoting.ReqPurgeTopic, purgeOf("T"), nil) },
	"deletion": func(m *groupMember) { m.OK(remoting.ReqDeleteTopicInBroker, &remoting.TopicRequest{Topic: "T"}, nil) },
}

func TestRestoreNeedsTheRightsToCreateAndToDelete(t *testing.T) {
	for name, slip := range slips {
		runWithGroup(t, name, func(t *testing.T, g *replicaGroup) {
			a, b := g.startAsInner(asControlled), g.startAsInner(asControlled)
			a.lead(1, 1)
			b.join(a)
			a.CreateTopic("T", 1)
			a.Send("T", 0, "old")
			slip(a)
			state := func() string {
				_, records := a.b.ops.Undo().Records()
				return fmt.Sprint(records, a.b.topics.Changes(), a.b.store.TopicQueues("T"))
			}
			before := state()
			for i, grant := range []string{"Topic:T Pub Sub Get Update", "Topic:T Create", "Topic:T Delete", "Topic:Other Create Delete"} {
				user := a.newUser(fmt.Sprint("user", i), grant)
				user.Refused(remoting.CodeNoPermission, remoting.ReqRestoreTopic, restoreOf("T"), nil)
				user.Refused(remoting.CodeNoPermission, remoting.ReqRestoreTopic, &remoting.ArchiveRequest{Topic: "T", DryRun: true}, nil)
			}
			if after := state(); after != before {
				t.Errorf("refused restores have changed %s to %s", before, after)
			}
			a.newUser("owner", "Topic:T Create Delete").OK(remoting.ReqRestoreTopic, restoreOf("T"), nil)
			a.wantMessagesOfT(0, "old")

			slip(a)
			a.OK(remoting.ReqRestoreTopic, restoreOf("T"), nil) // as a super user
			b.takeOver(2)
			b.wantMessagesOfT(0, "old")
		})
	}
}

// beforeSlip gives T an erased message, one that the group CG has read, and one that it has not.
func (m *groupMember) beforeSlip() {
	m.Send("T", 0, "erased")
	erasure := purgeOf("T")
	erasure.Erase = true
	m.OK(remoting.ReqPurgeTopic, erasure, nil)
	m.Send("T", 0, "read")
	m.Send("T", 0, "unread")
	m.must(m.b.ops.Changes().UpdateGroups(remoting.NewGroupConfig("CG")))
	m.b.offsets.Commit("CG", "T", 0, 2)
}

// wantRestored checks the new master 2, and then the former one after a second failover.
func (m *groupMember) wantRestored(former *groupMember) {
	m.t.Helper()
	m.wantOffset(2)
	m.Send("T", 0, "new")
	m.wantMessagesOfT(1, "read", "unread", "new")
	former.follow(1, m)
	m.agree(1, 2)
	former.takeOver(1)
	former.wantOffset(2)
	former.wantMessagesOfT(1, "read", "unread", "new")
}

func TestRestoreJustBeforeAndAfterAFailOver(t *testing.T) {
	for name, slip := range slips {
		runWithGroup(t, name+", restore, fail-over", func(t *testing.T, g *replicaGroup) {
			a, b := g.controlledPair()
			a.beforeSlip()
			slip(a)
			a.OK(remoting.ReqRestoreTopic, restoreOf("T"), nil)
			b.takeOver(2)
			b.wantRestored(a)
		})
		runWithGroup(t, name+", fail-over, restore", func(t *testing.T, g *replicaGroup) {
			a, b := g.controlledPair()
			a.beforeSlip()
			slip(a)
			b.takeOver(2)
			a.set("slaveTimeout", "1")
			a.Refused(remoting.CodeFlushSlaveTimeout, remoting.ReqRestoreTopic, restoreOf("T"), nil) // it does not know yet
			b.OK(remoting.ReqRestoreTopic, restoreOf("T"), nil)
			b.wantRestored(a)
		})
	}
}

// The master stops at each file that a restore replaces, and its slave has copied the steps until then.
func TestRestoreIsFinishedAfterAFailOverInItsMiddle(t *testing.T) {
	for name, slip := range slips {
		for nth, wasStopped := 1, true; wasStopped; nth++ {
			wasStopped = false
			runWithGroup(t, fmt.Sprint(name, " ", nth), func(t *testing.T, g *replicaGroup) {
				o := g.options(nil, asControlled)
				disk := faultfs.New(o.FS)
				o.FS = disk
				a, b := g.startWith(o), g.start(nil, asControlled)
				a.lead(1, 1)
				b.join(a)
				a.beforeSlip()
				slip(a)
				synctest.Wait()
				full := disk.Inject(faultfs.Rule{Ops: faultfs.OpRename, Name: "/store/config/*", Nth: nth, Err: faultfs.ErrNoSpace})
				_, err := a.b.ops.Changes().RestoreTopic(t.Context(), undo.Request{Topic: "T"})
				wasStopped = full.Hits() > 0
				if nth == 1 && err == nil {
					t.Fatal("the restore was not stopped")
				}
				time.Sleep(100 * time.Millisecond)
				b.takeOver(2)
				full.Remove()
				if err != nil {
					_, err = b.b.ops.Changes().RestoreTopic(t.Context(), undo.Request{Topic: "T"})
					t.Log("the second restore returns", err) // nothing may be left to do
				}
				b.wantRestored(a)
			})
		}
	}
}
