package cli

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/rpc/clusterwire"
	"github.com/gantrymq/gantry/internal/testkit/tier"
)

func TestEachReplicaGroupCanBeDrained(t *testing.T) {
	tier.Slow(t, "it takes seconds of CPU time")
	for _, leaving := range []string{"broker-b", "broker-a"} {
		t.Run(leaving, func(t *testing.T) {
			inRack(t, func(t *testing.T, s *rack) {
				s.nameMachines()
				s.operator.at.NameServer = "mq-1:9876;mq-4:9876"
				for i := 4; i <= 6; i++ {
					s.add(fmt.Sprint("10.0.0.", i)).join("--group", "broker-b", "--advertise", fmt.Sprint("mq-", i))
				}
				gone, staying := s.all[:3], s.all[3:]
				for _, m := range staying {
					m.awaitLog("all replicas are in sync")
				}
				if leaving == "broker-b" {
					gone, staying = staying, gone
				}
				got := s.operator.b.runIn(t.Context(), "", "cluster", "drain", leaving, "--namesrv", s.operator.at.NameServer)
				if got.code != exitOK || strings.Contains(got.stdout+got.stderr, "controller") {
					t.Fatalf("%+v", got)
				}
				for _, m := range gone {
					m.stop()
				}
				time.Sleep(10 * time.Second)
				s.operator.must(exitOK, "cluster", "retire", leaving)
				s.await("the record to lose the group", func() bool {
					return !slices.ContainsFunc(staying[0].record().Machines, func(m clusterwire.Machine) bool { return m.Group == leaving })
				})
				s.operator.at.NameServer = staying[1].ip + ":9876"
				load := s.startLoad()
				staying[0].die(staying[0].process.Kill)
				load.wantAll()
			})
		})
	}
}
