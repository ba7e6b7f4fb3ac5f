package broker

import (
	"strings"
	"testing"
	"time"
)

func TestSecondDefaultMasterStaysOutOfTheRoutes(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		first := g.start(nil, "")
		first.must(first.b.registrar.RegisterAll(t.Context()))
		second := g.start(nil, "")
		second.awaitLogged(first.b.addr + ": the group has a master already")
		if second.CreateTopic("T", 1); second.routedMaster() != first.b.addr {
			t.Error("the second master has taken the route")
		}
		first.must(first.b.registrar.Stop(t.Context()))
		if err := second.b.registrar.RegisterAll(t.Context()); err == nil {
			t.Error("the second master takes the route while the name server has lost the first, which runs")
		}
		first.stop()
		if second.must(second.b.registrar.RegisterAll(t.Context())); second.routedMaster() != second.b.addr {
			t.Error("the second master stays out although the first has gone")
		}
	})
}

func TestSecondMasterTakesARouteThatTheFirstHasLeftForGood(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		first := g.start(nil, "")
		first.must(first.b.registrar.RegisterAll(t.Context()))
		second := g.start(nil, "")
		second.awaitLogged("the group has a master already")
		first.must(first.b.registrar.Stop(t.Context()))
		if time.Sleep(3 * time.Minute); second.routedMaster() != second.b.addr {
			t.Error("the group has no master in the routes")
		}
	})
}

func TestFormerAddressOfAMasterIsNoDuplicateMaster(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		old := g.start(nil, "")
		old.must(old.b.server.Close()) // the name server still lists it
		moved := g.start(old.snapshot(), "")
		if moved.must(moved.b.registrar.RegisterAll(t.Context())); moved.routedMaster() != moved.b.addr {
			t.Error("the route keeps the dead address")
		}
		moved.must(moved.b.replica.CheckDuplicateMaster(t.Context(), strings.Replace(moved.b.addr, "127.0.0.1", "localhost", 1)))
	})
}
