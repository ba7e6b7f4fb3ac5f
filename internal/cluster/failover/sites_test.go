package failover

import (
	"log/slog"
	"testing"

	"github.com/gantrymq/gantry/internal/rpc/sitewire"
	"github.com/gantrymq/gantry/internal/settings"
)

type laidOut struct {
	Replica
	layout sitewire.Layout
}

func (r *laidOut) SetLayout(l sitewire.Layout) { r.layout = l }
func (r *laidOut) Layout() sitewire.Layout     { return r.layout }

func TestLeaderWithoutSitesLetsNoStandbyIn(t *testing.T) {
	r, v := new(laidOut), settings.BrokerSite.With(new(settings.Values), "east")
	a := &Agent{opts: Options{Replica: r, Settings: func() *settings.Values { return v }, Log: slog.New(slog.DiscardHandler)}}
	a.applyLayout(sitewire.Layout{Home: "east", Target: "west", Sites: map[int64]string{1: "east", 2: "west"}})
	a.applyLayout(sitewire.Layout{})
	if r.layout.IsLearner(1) || !r.layout.IsLearner(2) {
		t.Errorf("the layout is %+v", r.layout)
	}
}
