package ops

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/rpc/drainwire"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
)

func (r *rig) wantSendsListed(want bool) {
	r.t.Helper()
	items := must(r.Drain().Inventory(r.t.Context(), nil)).Items
	if slices.ContainsFunc(items, func(i drainwire.Item) bool { return i.Kind == drainwire.Sends }) != want {
		r.t.Errorf("the inventory has %+v, want sends among them: %v", items, want)
	}
}

func TestGraceStaysOverOnceTheOperatorKnows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t, crashable)
		r.createTopic("T", 1)
		r.send("m")
		popped := r.popOne("P", "m")
		r.want(r.SetDrain(t.Context(), drainwire.On), nil)
		r.wantSendsListed(true)
		r.pass(50 * time.Second)
		r.want(r.Ack(t.Context(), "P", "T", popped), nil)
		r.want(r.env.Store.Sync(t.Context()), nil)
		r.wantSendsListed(false)

		r.crash(memfs.LoseUnsynced)
		r.want(errOf(r.Send(t.Context(), sendOf("T", 0, "late"))), ErrDraining)
		r.wantSendsListed(false)

		r.want(r.SetDrain(t.Context(), drainwire.Off), nil)
		r.want(r.SetDrain(t.Context(), drainwire.On), nil)
		r.send("within the next grace")
	})
}
