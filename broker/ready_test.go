package broker

import "testing"

// replicas 17
func TestMemberIsReadyOnceItHasCaughtUp(t *testing.T) {
	g := newReplicaGroup(t)
	const settings = asControlled + " minInSyncReplicas=2"
	a, b := g.start(nil, settings), g.start(nil, settings)
	if a.b.Ready() == nil {
		t.Error("ready without a role")
	}
	a.lead(1, 1)
	a.must(a.b.Ready())
	b.must(b.b.replica.BecomeSlave(t.Context(), 2, 1, ""))
	if b.b.Ready() == nil {
		t.Error("ready without a stream")
	}
	b.follow(2, a)
	b.until("a ready slave", func() bool { return b.b.Ready() == nil })
	a.stop()
	b.must(b.b.replica.BecomeSlave(t.Context(), 2, 2, ""))
	b.must(b.b.Ready())
}
