package nouncmd

import (
	"testing"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/remoting"
)

// readOnA gives broker-a alone the topic N, and the group H with an offset in it.
func (r *rig) readOnA() {
	r.prints("topic create N --queues 2 --type fifo -b broker-a", "created")
	r.prints("group create H --retries 3 -b broker-a", "created")
	r.Must(r.Commit(r.t.Context(), "H", admin.QueueRef{Topic: "N", Addr: r.A.Addr()}, 0))
}

// wantOnB checks how many offsets H has in N at broker-b, and the permission of the topic there.
func (r *rig) wantOnB(offsets int, permission string) {
	r.t.Helper()
	all, err := admin.Ask[remoting.ConsumerOffsets](r.t.Context(), r.Admin, r.B.Addr(), remoting.ReqGetAllConsumerOffset, nil)
	if err != nil || len(all.OffsetTable["N@H"]) != offsets {
		r.t.Errorf("offsets %v, %v", all.OffsetTable, err)
	}
	r.prints("topic describe N -b broker-b", "(?s)type fifo.*permission "+permission)
}

func TestAFurtherBrokerGetsFirstOffsets(t *testing.T) {
	withRig(t, func(r *rig) {
		r.readOnA()
		r.prints("group create Unrelated -b broker-a", "created")
		r.prints("topic create N --queues 3", "created on broker-b")
		r.wantOnB(3, "read-write")
		r.prints("group describe H -b broker-b", "retries 3")
		r.refuses("group update Unrelated --retries 1 -b broker-b", "does not exist")
	})
}

func TestATopicStaysClosedWithoutFirstOffsets(t *testing.T) {
	withRig(t, func(r *rig) {
		r.readOnA()
		java := r.AsJava(r.B)
		java.Before(func(req *remoting.Command) error {
			if req.Code == remoting.ReqUpdateConsumerOffset {
				return remoting.Errorf(remoting.CodeSystemBusy, "busy")
			}
			return nil
		})
		const finish = "topic update N --broker broker-b --permission read-write"
		r.refuses("topic create N", finish)
		r.wantOnB(0, "read-only")
		java.Before(func(*remoting.Command) error { return nil })
		r.prints(finish, "updated")
		r.wantOnB(2, "read-write")
	})
}

func TestUnknownGroupsNeedForce(t *testing.T) {
	withRig(t, func(r *rig) {
		r.readOnA()
		r.Cut(r.A.Addr())
		r.refuses("topic create N -b broker-b", "first offsets")
		r.prints("topic create N -b broker-b --force", "created")
	})
}
