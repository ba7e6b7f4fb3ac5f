package cli

import (
	"fmt"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/testkit/tier"
)

func TestAnyRunningMachineIsEnoughToJoin(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	// In two of the three runs, the machine that runs is not the leader.
	for _, i := range tier.Sample(3, []int{0, 1, 2}) {
		for name, list := range map[string]string{"two addresses are wrong": "10.9.9.8,10.9.9.9,%s", "a name is mistyped": "mq-typo,%s,10.9.9.9", "it lists itself": "%s,10.9.9.9,10.0.0.4"} {
			t.Run(fmt.Sprint(name, "/", i), func(t *testing.T) {
				inRack(t, func(t *testing.T, s *rack) {
					s.joinAll()
					list := fmt.Sprintf(list, s.three[i].ip)
					d := s.grow("10.0.0.4", "--cluster", list)[0]
					d.restart("--cluster", list)
					s.awaitInSync(threeHosts + ",10.0.0.4")
					d.awaitControllers(threeHosts)
					s.operator.must(exitOK, "cluster", "status")
				})
			})
		}
	}
}

func TestMachineThatListsItselfInPlaceOfADeadOneReplacesIt(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inRack(t, func(t *testing.T, s *rack) {
		s.joinAll()
		load := s.startLoad()
		s.three[2].wipe()
		s.flags = append(s.flags, "--cluster", "10.0.0.1,10.0.0.2,10.0.0.4")
		d := s.grow("10.0.0.4")[0]
		s.three[0].restart()
		s.retire("10.0.0.3")
		d.awaitControllers("10.0.0.1,10.0.0.2,10.0.0.4")
		s.three[1].die(s.three[1].process.Kill)
		load.wantAll()
	})
}

func TestWipedFounderWithAMistypedListReturns(t *testing.T) {
	inRack(t, func(t *testing.T, s *rack) {
		s.joinAll()
		m := s.three[2]
		m.wipe()
		m.restart("--cluster", "10.0.0.3,10.9.9.9,10.0.0.1")
		m.awaitControllers(threeHosts)
		m.restart("--cluster", "10.0.0.3,10.9.9.9,10.0.0.1")
		s.awaitInSync(threeHosts)
	})
}

func TestSeparateBrokerRegistersWithTheMachinesThatItsListLacks(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inRack(t, func(t *testing.T, s *rack) {
		s.joinAll()
		s.add("10.0.0.4").launch("broker", "--cluster", "10.9.9.9,10.0.0.2,10.0.0.3", "--group", "broker-b", "--no-auth")
		s.await("broker-b at the first name server", func() bool {
			return strings.Contains(s.operator.ask("admin", "clusterList", "-n", "10.0.0.1:9876").stdout, "broker-b")
		})
	})
}

func TestFurtherMachineRestartsWhenANameOfItsListIsGone(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inRack(t, func(t *testing.T, s *rack) {
		s.nameMachines()
		d := s.grow("10.0.0.4")[0]
		s.three[2].die(s.three[2].process.Kill)
		s.net.SetName("mq-3")
		d.restart()

		s.three[2].join() // a founder must not take itself for a further machine
		s.three[2].wantExit(exitFailed, "not every name has an address")
	})
}
