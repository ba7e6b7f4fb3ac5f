package cli

import (
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/testkit/tier"
)

func (s *rack) logs() (all string) {
	for _, m := range s.three {
		all += m.stderr.String()
	}
	return all
}

func TestLogsGiveTheReasonOfAnElectionAndNameMachinesByTheirHosts(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	for reason, cause := range map[string]func(*rack){
		"the master is stopping":                                 func(s *rack) { s.three[0].signal(syscall.SIGTERM) },
		"a switchover from 10.0.0.1:10911":                       func(s *rack) { s.elect(s.three[1]) },
		"the connection of the master 10.0.0.1:10911 has closed": func(s *rack) { s.three[0].die(s.three[0].process.Kill) },
		"the master 10.0.0.1:10911 has sent no heartbeat for":    func(s *rack) { s.three[0].die(s.three[0].host.PowerOff) },
	} {
		t.Run(reason, func(t *testing.T) {
			inRack(t, func(t *testing.T, s *rack) {
				s.joinAll()
				time.Sleep(2 * time.Second) // every controller gets a heartbeat
				cause(s)
				elected := regexp.MustCompile(`"master elected".*"reason":"` + reason)
				s.await("the reason", func() bool { return elected.MatchString(s.logs()) })
				if !strings.Contains(s.logs(), `"reason":"the replica group is new"`) {
					t.Error("the first election has no reason")
				}
				if line := regexp.MustCompile(`.*(\bn[012]\b|"id":[1-9]|\[[1-9][], ]|TLS|--tls).*`).FindString(s.logs()); line != "" {
					t.Errorf("an id, or advice about TLS: %s", line)
				}
			})
		})
	}
}
