package broker

import (
	"testing"

	"github.com/gantrymq/gantry/internal/rpc/ownreq"
	"github.com/gantrymq/gantry/internal/rpc/waitwire"
	"github.com/gantrymq/gantry/remoting"
)

func TestDefaultWindowHoldsAcrossAFailover(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		a, b := g.controlledPair()
		a.Send("T", 0, "first", "KEYS", "dedup:k")
		a.stop()
		b.takeOver(2)
		b.Send("T", 0, "again", "KEYS", "dedup:k")
		b.wantBodies("T", 0, "first")
	})
}

func (m *groupMember) endByHand(id string, commit bool) *remoting.Command {
	m.t.Helper()
	resp, err := m.Invoke(m.t.Context(), ownreq.New(ownreq.EndTransaction, waitwire.Outcome{ID: id, Commit: commit}))
	m.must(err)
	return resp
}

func TestOutcomesByHandHoldAcrossAFailover(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		a, b := g.controlledPair()
		yes, no, later := a.Begin("T", "yes"), a.Begin("T", "no"), a.Begin("T", "later")
		a.must(a.endByHand(yes.Key, true).Err())
		a.must(a.endByHand(no.Key, false).Err())
		a.stop()
		b.takeOver(2)
		b.CommitTx(yes)
		b.CommitTx(no)
		b.must(b.endByHand(later.Key, true).Err())
		b.wantBodies("T", 0, "yes", "later")
	})
}

func TestRollbackByHandWaitsForTheSlave(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		master, slave := g.pair()
		x := master.Begin("T", "m")
		slave.stop()
		master.awaitSlaves(0)
		if resp := master.endByHand(x.Key, false); resp.Code != remoting.CodeSlaveNotAvailable {
			t.Errorf("got %v", resp)
		}
	})
}
