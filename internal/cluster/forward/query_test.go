package forward

import (
	"testing"

	"github.com/gantrymq/gantry/internal/cluster/replica"
)

func TestQueryIsServedHereIfNoMasterRespondsInTime(t *testing.T) {
	for name, obstruct := range map[string]func(*group){
		"the pause does not end": func(g *group) { g.b.pause(1) },
		"the master hangs":       func(g *group) { g.a.hangs.Store(true) },
	} {
		t.Run(name, func(t *testing.T) {
			withGroup(t, func(t *testing.T, g *group) {
				g.want(g.begin(reqQuery, "m"), "a")
				obstruct(g)
				if took := g.want(g.begin(reqQuery, "m"), "b as a slave"); took < replica.SwitchTime || took > replica.SwitchTime+2*retryInterval {
					t.Errorf("the query has waited for %v", took)
				}
			})
		})
	}
}
