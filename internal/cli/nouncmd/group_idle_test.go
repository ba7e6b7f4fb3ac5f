package nouncmd

import (
	"testing"
	"time"

	"github.com/gantrymq/gantry/broker"
	"github.com/gantrymq/gantry/internal/admin/deletion"
	"github.com/gantrymq/gantry/remoting"
)

func TestIdleGroupsAreListedAndDeleted(t *testing.T) {
	withRig(t, func(r *rig) {
		for _, name := range []string{"pod-1", "pod-2", "AtB", "Keeps", "Paused"} {
			r.AddGroup(remoting.NewGroupConfig(name))
		}
		r.prints("group update Keeps --keep-unread", "updated")
		r.prints("group pause Paused", "")
		r.PutDeadLetter(r.A, "dead")
		for _, name := range []string{"G", "pod-1", "pod-2", "AtB", "Keeps", "Paused"} {
			for _, b := range []*broker.Broker{r.A, r.B} {
				r.SetOffset(name, b, 0, 0)
			}
		}
		r.AddGroup(remoting.NewGroupConfig("Keda"))
		r.SetOffset("Keda", r.A, 0, 1)
		r.prints("group list --idle", `^(GROUP.*\n)?$`)

		time.Sleep(3 * time.Minute) // a retention of 0 counts as two minutes
		r.SetOffset("AtB", r.B, 0, 0)
		r.Put(r.A, 0, "wakes Keda")
		const idle = `^GROUP.*\nG 2 1 T\npod-1 2 0 T\npod-2 2 0 T\n$`
		r.both("group list --idle", idle, `"brokers":\["broker-a","broker-b"\],"deadLetters":1,"group":"G","lag":2`)
		r.noted("left out: 1 group")
		r.prints("group list --idle --caught-up", `\nKeda 1 0 T\n`)
		r.refuses("group delete --idle", "this would delete 3 idle groups with a backlog of 6 messages, and 1 dead letter")
		r.prints("group delete --idle --dry-run --force", idle)
		r.refuses("group delete --idle --force G", "either")
		r.refuses("group delete --idle --force --broker broker-a", "another broker")
		r.refuses("group delete", "GROUP is missing")

		mend := r.Cut(r.B.Addr())
		r.refuses("group list --idle", "broker-b")
		r.refuses("group delete --idle --force", "broker-b")
		mend()

		// A group that returns after the preview stops the deletion.
		masters, err := r.Brokers(r.t.Context())
		r.Must(err)
		if removed, err := deletion.RemoveUnusedGroups(r.t.Context(), r.Admin, masters[1:], []string{"pod-1", "AtB"}); err == nil || len(removed) > 0 {
			r.t.Errorf("a group in use: deleted %v, %v", removed, err)
		}
		r.prints("group list --idle", idle)

		r.prints("group delete --idle --force", `^group G deleted from broker-a, broker-b\ngroup pod-1 .*\ngroup pod-2 .*\n$`)
		r.prints("group list", `^GROUP.*\nAtB .*\nKeda .*\nKeeps .*\nPaused .*\n$`)
		r.refuses("topic describe %DLQ%G", "does not exist")
		r.prints("topic restore %DLQ%G", "")
		r.prints("topic describe %DLQ%G --json", `"messages":1`)
	}, "fileReservedTime=0")
}

func TestIdleGroupsAreNotDeletedAtANewMaster(t *testing.T) {
	withRig(t, func(r *rig) {
		time.Sleep(3 * time.Minute)
		r.StartBroker("broker-c")
		r.prints("group list --idle", `\nG 0 0 -\n`)
		r.refuses("group delete --idle --force", "broker-c has just become the master")
	}, "fileReservedTime=0")
}

// An HTTP worker sends no heartbeats, and may ask for a queue in which nothing arrives.
func TestGroupThatOnlyPopsIsNotIdle(t *testing.T) {
	withRig(t, func(r *rig) {
		r.Put(r.A, 0, "left unread")
		r.SetOffset("G", r.A, 0, 0)
		time.Sleep(3 * time.Minute)
		r.prints("group list --idle", `\nG 1 0 T\n`)
		pop := &remoting.PopMessageRequest{ConsumerGroup: "G", Topic: "T", QueueID: 1, MaxMsgNums: 1, InvisibleTime: 30_000, BornTime: time.Now().UnixMilli()}
		_ = r.Do(r.t.Context(), r.A.Addr(), remoting.ReqPopMessage, pop, nil) // it finds nothing
		r.prints("group list --idle", `^(GROUP.*\n)?$`)
	}, "fileReservedTime=0")
}
