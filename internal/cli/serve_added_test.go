package cli

import (
	"crypto/tls"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/testkit/tier"
)

const oldNameServer = "10.0.0.9:9876"

// startOld starts the cluster from which the three machines take over. Its broker is broker-a.
func (s *rack) startOld(args ...string) *rackMachine {
	m := s.add("10.0.0.9")
	if !slices.Contains(args, "--config") {
		args = append(args, "--no-auth")
	}
	m.launch(append([]string{"serve", "--listen", m.ip + ":10911", "--namesrv-listen", oldNameServer}, args...)...)
	m.at = m.awaitReady()
	return m
}

func TestClusterJoinsAndLeavesOtherNameServers(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inRack(t, func(t *testing.T, s *rack) {
		old := s.startOld()
		s.operator.at.NameServer = oldNameServer
		load := s.startLoad()
		s.flags = []string{"--no-auth", "--group", "gantry-a", "--namesrv", oldNameServer}
		s.joinAll()
		s.operator.must(exitOK, "cluster", "spread", "gantry-a")
		if route := s.operator.must(exitOK, "admin", "topicRoute", "-t", "Orders"); strings.Count(route, ":10911") != 4 {
			t.Errorf("the route:\n%s", route)
		}
		s.three[1].stop() // the other two are listed under the group's name when it returns
		s.three[1].join()
		s.awaitWhole()
		load.wantAll()
		if len(load.failures) > 0 {
			t.Error(load.failures)
		}
		s.operator.must(exitFailed, "admin", "updateBrokerConfig", "-b", "10.0.0.1:10911", "-k", "namesrvAddr", "-v", "10.0.0.1:9876")

		s.flags = []string{"--no-auth", "--group", "gantry-a"}
		for _, m := range s.three {
			m.stop()
			m.join()
			s.awaitWhole()
		}
		if route := old.must(exitOK, "admin", "topicRoute", "-t", "Orders"); strings.Contains(route, "gantry-a") {
			t.Errorf("the old name server still has the machines:\n%s", route)
		}
		old.stop()
		s.operator.at.NameServer = threeNameServers
		s.operator.must(exitOK, "send", "Orders", "--body", "moved")
	})
}

func TestMachineFindsAMasterThatHasLeftTheOtherNameServers(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inRack(t, func(t *testing.T, s *rack) {
		s.startOld()
		s.flags = []string{"--no-auth", "--group", "gantry-a", "--http", ":5557", "--http-messages", "--relay-listen", "0.0.0.0:8080"}
		for _, m := range s.three {
			m.join("--namesrv", oldNameServer)
		}
		s.awaitWhole()
		s.operator.must(exitOK, "topic", "create", "Orders")
		left, staying := s.three[0], s.three[2]
		left.restart()
		s.elect(left)
		time.Sleep(time.Second) // the brokers register in their new roles

		posted := staying.post("by HTTP")
		s.operator.b.must(exitOK, "send", "Orders", "--body", "by the relay", "--namesrv", staying.ip+":8080")
		s.wantStored(posted, "by the relay")
	})
}

func TestClusterRejectsAGroupNameOfTheOtherCluster(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inRack(t, func(t *testing.T, s *rack) {
		old := s.startOld()
		s.flags = append(s.flags, "--set", "namesrvAddr="+oldNameServer)
		for _, m := range s.three {
			m.join()
		}
		for _, m := range s.three {
			if got := m.wait(); got.code != exitFailed || !strings.Contains(got.stderr, "--group gantry-a") {
				t.Errorf("%+v", got)
			}
		}
		s.flags = append(s.flags, "--group", "gantry-a") // the same directories take another name
		s.joinAll()
		if list := old.must(exitOK, "admin", "clusterList"); strings.Count(list, "gantry-a") != 3 || strings.Count(list, "broker-a") != 1 {
			t.Error(list)
		}
	})
}

func TestClusterStaysOutOfALateNameServerThatHasItsName(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inRack(t, func(t *testing.T, s *rack) {
		old := s.startOld()
		var heal []func()
		for _, m := range s.three {
			heal = append(heal, s.net.Partition(m.host, old.host))
		}
		s.flags = append(s.flags, "--namesrv", oldNameServer)
		s.joinAll()
		for _, end := range heal {
			end()
		}
		for _, m := range s.three {
			m.awaitLog("--group gantry-a")
		}
		if list := old.must(exitOK, "admin", "clusterList"); strings.Count(list, ":10911") != 1 || !strings.Contains(list, old.ip) {
			t.Error(list)
		}
	})
}

// A topic that only the other cluster has is reached through the machines, so they get both its route and its broker.
func TestClusterHasItsOwnChoiceOfTLSForAddedNameServers(t *testing.T) {
	tier.Slow(t, "it takes seconds of CPU time")
	t.Chdir(t.TempDir())
	cert, key := writeCertificate(t)
	otherCert, otherKey := writeCertificate(t)
	rewrite(t, "closed.conf", usersSettings)
	rewrite(t, "root.password", "rootsecret")
	rewrite(t, "servers.password", "serverssecret")
	ownTLS, otherTLS := " --tls-required --tls-skip-verify --tls-cert "+cert+" --tls-key "+key, " --tls-required --tls-skip-verify --tls-cert "+otherCert+" --tls-key "+otherKey
	for name, c := range map[string]struct{ old, operator, machines, scheme string }{
		"only the machines": {"", "", ownTLS, "https"},
		"only the others":   {otherTLS, "--tls-skip-verify", " --namesrv-tls-ca " + otherCert, "http"},
		"both, with users":  {otherTLS + " --config closed.conf", "--tls-skip-verify --access-key root --secret-key rootsecret", ownTLS + " --namesrv-tls-skip-verify", "https"},
	} {
		t.Run(name, func(t *testing.T) {
			inRack(t, func(t *testing.T, s *rack) {
				old := s.startOld(strings.Fields(c.old)...)
				old.must(exitOK, strings.Fields("topic create Orders "+c.operator)...)
				s.flags = strings.Fields("--config closed.conf --http :5557 --http-messages --group gantry-a --namesrv " + oldNameServer + c.machines)
				s.joinAll()
				time.Sleep(5 * time.Second)
				web := s.operator.b.httpClient(&tls.Config{InsecureSkipVerify: true})
				for _, m := range s.three {
					resp, err := web.Post(c.scheme+"://root:rootsecret@"+m.ip+":5557/topics/Orders/messages", "text/plain", strings.NewReader("hello"))
					if err != nil {
						t.Fatal(err)
					}
					text, _ := io.ReadAll(resp.Body)
					resp.Body.Close()
					if resp.StatusCode != http.StatusOK || !strings.Contains(string(text), "broker-a") {
						t.Errorf("%s: %s: %s\n%s", m.ip, resp.Status, text, m.stderr)
					}
				}
			})
		})
	}
}
