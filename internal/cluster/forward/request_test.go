package forward

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/remoting"
)

// Two members that take each other for the master must not pass a request round.
func TestRequestIsForwardedOnlyOnce(t *testing.T) {
	withGroup(t, func(t *testing.T, g *group) {
		g.c.lead(2)
		g.a.follow(g.c.addr, 2)
		call := g.begin(reqStore, "m")
		time.Sleep(time.Second)
		if len(g.c.requests()) > 0 || g.b.refreshes.Load() == 0 {
			t.Fatalf("c has %v, and b has asked the controller %d times", g.c.bodies(), g.b.refreshes.Load())
		}
		g.b.follow(g.c.addr, 2)
		g.want(call, "c")
	})
}

func TestStoreIsNotRepeatedWhenTheMasterDies(t *testing.T) {
	withGroup(t, func(t *testing.T, g *group) {
		g.a.hangs.Store(true)
		stored, changed, read := g.begin(reqStore, "store"), g.begin(reqChange, "change"), g.begin(reqRead, "read")
		if got := g.a.bodies(); len(got) != 3 {
			t.Fatalf("a has %v", got)
		}
		g.c.lead(2)
		g.b.follow(g.c.addr, 2)
		_ = g.a.server.Close()
		g.want(stored, "the master has not responded, and may have stored")
		g.want(changed, "c")
		g.want(read, "c")
		if got := g.c.bodies(); len(got) != 2 {
			t.Errorf("c has %v", got)
		}
	})
}

// A master of the last release responds with codes that clients take for a success.
func TestUnsafeSendOfAnOlderMasterFails(t *testing.T) {
	withGroup(t, func(t *testing.T, g *group) {
		for _, code := range []int32{remoting.CodeFlushDiskTimeout, remoting.CodeSlaveNotAvailable, remoting.CodeFlushSlaveTimeout} {
			g.a.code.Store(code)
			resp := must(g.begin(reqStore, "m").Wait(t.Context()))
			if resp.Code != remoting.CodeServiceNotAvailable || !strings.HasPrefix(resp.Remark, remoting.ResponseName(code)) {
				t.Errorf("after %d a send gets %v", code, resp)
			}
			if resp := must(g.begin(reqChange, "m").Wait(t.Context())); resp.Code != code {
				t.Errorf("after %d another request gets %v", code, resp)
			}
		}
	})
}

func TestWaitForASilentMasterEnds(t *testing.T) {
	withGroup(t, func(t *testing.T, g *group) {
		g.a.hangs.Store(true)
		if took := g.want(g.begin(reqStore, "m"), "the master has not responded"); took != responseTimeout {
			t.Errorf("a send has waited for %v", took)
		}
		poll := g.begin(reqRead, "m")
		synctest.Wait()
		g.b.StopHolding()
		if took := g.want(poll, "b as a slave"); took > time.Second {
			t.Errorf("a poll has delayed the shutdown by %v", took)
		}
	})
}

// The successor of a paused master would not get its changes. Reads do no harm.
func TestPauseThatDoesNotEndRefusesChanges(t *testing.T) {
	withGroup(t, func(t *testing.T, g *group) {
		g.b.pause(1)
		change, read := g.begin(reqChange, "m"), g.begin(reqRead, "m")
		if took := g.want(change, replica.ErrNotMaster.Error()); took < replica.SwitchTime {
			t.Errorf("the change has waited for only %v", took)
		}
		g.want(read, "b as a slave")
	})
}

func TestOnewayRequestOutlivesItsConnection(t *testing.T) {
	withGroup(t, func(t *testing.T, g *group) {
		g.b.pause(1)
		if err := g.conn.InvokeOneway(requestOf(reqChange, "last commit")); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		_ = g.conn.Close()
		time.Sleep(time.Second)
		g.b.follow(g.a.addr, 1)
		time.Sleep(time.Second)
		if got := g.a.bodies(); !slices.Equal(got, []string{"last commit"}) {
			t.Errorf("the master has %v", got)
		}
	})
}

func TestPanicFailsOnlyItsRequest(t *testing.T) {
	withGroup(t, func(t *testing.T, g *group) {
		mux := remoting.NewMux()
		mux.Handle(g.b.Wrap(Store, func(context.Context, *remoting.Conn, *remoting.Command) (*remoting.Command, error) { panic("bug") }, isInline), reqStore)
		_, addr := g.serve(g.newHost(), mux)
		g.conn = must(g.client.Conn(t.Context(), addr))
		g.want(g.begin(reqStore, "m", ownfield.Direct, "true"), "internal error: bug")
		g.want(g.begin(reqStore, "m"), "a")
	})
}
