package cli

import (
	"crypto/tls"
	"net/http"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/remoting"
)

func TestClusterSaysWhatItWaitsFor(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	for _, order := range tier.Sample(3, [][3]int{{1, 2, 0}, {2, 0, 1}, {0, 1, 2}}) {
		inRack(t, func(t *testing.T, s *rack) {
			first, second, last := s.three[order[0]], s.three[order[1]], s.three[order[2]]
			first.join("--http", first.ip+":5557")
			first.awaitLog("waiting for " + min(second.ip, last.ip) + " and " + max(second.ip, last.ip))
			second.join()
			first.wantWaiting("waiting for " + last.ip + ", because a new or wiped machine")
			readyz := "http://" + first.ip + ":5557/readyz"
			s.operator.b.wantPage(nil, readyz, http.StatusServiceUnavailable, "waiting for "+last.ip)
			last.join()
			at := first.awaitReady()
			if at.Broker != first.ip+":10911" || at.Cluster.Master != "10.0.0.1:10911" {
				t.Errorf("%+v, %v", at, at.Cluster)
			}
			s.operator.at = at
			s.operator.must(exitOK, "send", "Orders", "--body", "at once")
			s.operator.b.wantPage(nil, readyz, http.StatusOK, "")
			s.awaitWhole()
		})
	}
}

// A machine that is left alone can get no message stored, whether it is the master or a slave.
func TestLastMachineOfAClusterIsReadyOnlyForConsumers(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	for _, last := range []int{0, 1} {
		inRack(t, func(t *testing.T, s *rack) {
			for _, m := range s.three {
				m.join("--http", m.ip+":5557")
			}
			s.awaitWhole()
			readyz := "http://" + s.three[last].ip + ":5557/readyz"
			s.operator.b.wantPage(nil, readyz, http.StatusOK, "")
			for _, m := range []*rackMachine{s.three[2], s.three[1-last]} {
				m.die(m.process.Kill)
			}
			time.Sleep(2 * time.Second)
			s.operator.b.wantPage(nil, readyz, http.StatusServiceUnavailable, []string{"another replica", "no master"}[last])
			s.operator.b.wantPage(nil, readyz+"?for=consumers", http.StatusOK, "")
		})
	}
}

func TestClusterRestartsWithTwoMachines(t *testing.T) {
	tier.Slow(t, "restarts the machines of a cluster")
	inRack(t, func(t *testing.T, s *rack) {
		s.joinAll()
		load := s.startLoad()
		for _, m := range slices.Backward(s.three) {
			m.stop()
		}
		s.three[0].join()
		s.three[0].wantWaiting("waiting for 10.0.0.2 or 10.0.0.3, because the controllers need a majority")
		s.three[1].join()
		if at := s.three[1].awaitReady(); len(at.Cluster.InSync) != 2 {
			t.Error(at.Cluster)
		}
		s.three[0].awaitLog("waiting for the last replica")
		load.wantAll()
	})
}

func TestClusterSurvivesEachMachine(t *testing.T) {
	tier.Slow(t, "restarts the machines of a cluster")
	for name, fault := range map[string]func(*rackMachine){
		"kill":      func(m *rackMachine) { m.die(m.process.Kill) },
		"power cut": func(m *rackMachine) { m.die(m.host.PowerOff) },
		"wipe":      (*rackMachine).wipe,
	} {
		t.Run(name, func(t *testing.T) {
			inRack(t, func(t *testing.T, s *rack) {
				s.joinAll()
				load := s.startLoad()
				for _, m := range s.three {
					fault(m)
					load.flow()
					m.join()
					s.awaitWhole()
				}
				load.wantAll()
				s.operator.must(exitOK, "cluster", "status")
			})
		})
	}
}

func TestClusterRollingRestart(t *testing.T) {
	tier.Slow(t, "restarts the machines of a cluster")
	inRack(t, func(t *testing.T, s *rack) {
		s.joinAll()
		load := s.startLoad()
		for _, m := range s.three {
			s.operator.must(exitOK, "admin", "stepDown", "-b", m.ip+":10911", "--wait", "20s", "--linger", "1s")
			if got := m.stop(); got.code != exitOK {
				t.Errorf("%+v", got)
			}
			m.join()
			s.awaitWhole()
		}
		load.wantAll()
		if len(load.failures) > 0 {
			t.Error(load.failures)
		}
	})
}

// The machine that stops has both the master and the leading controller.
func TestClusterHandsOverBeforeItsControllerResigns(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inRack(t, func(t *testing.T, s *rack) {
		s.joinAll()
		load, a := s.startLoad(), admin.New(s.client())
		g, err := a.ReplicaSetAt(t.Context(), "10.0.0.1:10911")
		if err != nil {
			t.Fatal(err)
		}
		meta, err := a.ControllerMetadata(t.Context(), g.Controllers)
		if err != nil {
			t.Fatal(err)
		}
		m := s.three[slices.Index(g.Controllers, meta.LeaderAddress)]
		i := slices.IndexFunc(g.InSync, func(r remoting.ReplicaIdentity) bool { return r.BrokerAddress == m.ip+":10911" })
		if _, err := a.Elect(t.Context(), g.Controllers, g.ReplicaGroup, g.InSync[i].BrokerID); err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Second)
		before := len(m.stderr.String())
		log := m.stop().stderr[before:]
		rest := log
		for _, step := range []string{"master elected", `"isMaster":false`, "leader changed"} {
			var found bool
			if _, rest, found = strings.Cut(rest, step); !found {
				t.Fatalf("%s is missing or too early:\n%s", step, log)
			}
		}
		load.wantAll()
	})
}

func TestClusterIsNotFoundedAgainByWipedMachines(t *testing.T) {
	tier.Slow(t, "restarts the machines of a cluster")
	for name, c := range map[string]struct {
		wiped        []int
		survivorDown bool
	}{
		"one, and a survivor is down":   {[]int{0}, true},
		"two, and the survivor is down": {[]int{0, 1}, true},
		"two, and the survivor runs":    {[]int{0, 1}, false},
	} {
		t.Run(name, func(t *testing.T) {
			inRack(t, func(t *testing.T, s *rack) {
				s.joinAll()
				load, survivor := s.startLoad(), s.three[2]
				for _, i := range c.wiped { // at one moment
					s.three[i].process.Kill()
				}
				for _, i := range c.wiped {
					s.three[i].wipe()
				}
				if c.survivorDown {
					survivor.stop()
				}
				for _, i := range c.wiped {
					s.three[i].join()
				}
				if c.survivorDown {
					s.three[0].wantWaiting("waiting for 10.0.0.3, because a new or wiped machine")
					survivor.join()
				}
				s.awaitWhole()
				load.wantAll()
			})
		})
	}
}

func TestClusterRefusesAnotherOrder(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inRack(t, func(t *testing.T, s *rack) {
		s.three[0].join()
		s.three[1].join()
		s.three[2].join("--cluster", "10.0.0.3,10.0.0.2,10.0.0.1")
		s.three[0].wantWaiting("give all the same list")
		s.three[2].stop()
		s.three[2].join()
		s.awaitWhole()
	})
}

func TestClusterTakesOverALoneServer(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	for place, bodies := range map[int][]string{0: nil, 2: {"old"}} {
		inRack(t, func(t *testing.T, s *rack) {
			m := s.three[place]
			m.launch("serve")
			m.at = m.awaitReady()
			m.must(exitOK, "topic", "create", "Orders")
			for _, body := range bodies {
				m.must(exitOK, "send", "Orders", "--body", body)
			}
			m.stop()
			s.joinAll()
			m.stop()
			time.Sleep(time.Second)
			s.wantStored(bodies...)

			m.launch("serve")
			if got := m.wait(); got.code != exitUsage || !strings.Contains(got.stderr, "give --cluster as before") {
				t.Errorf("without --cluster: %+v", got)
			}
		})
	}
}

func TestClusterWithUsersTLSAndAFurtherGroup(t *testing.T) {
	tier.Slow(t, "restarts the machines of a cluster")
	t.Chdir(t.TempDir())
	cert, key := writeCertificate(t)
	rewrite(t, "closed.conf", usersSettings)
	rewrite(t, "root.password", "rootsecret")
	rewrite(t, "servers.password", "serverssecret")
	inRack(t, func(t *testing.T, s *rack) {
		s.flags = []string{"--config", "closed.conf", "--tls-cert", cert, "--tls-key", key, "--tls-required"}
		s.joinAll()
		as := func(user string, code int, line string) string {
			t.Helper()
			t.Setenv("GANTRY_ACCESS_KEY", user)
			t.Setenv("GANTRY_SECRET_KEY", user+"secret")
			return s.operator.must(code, append(strings.Fields(line), "--tls-skip-verify")...)
		}
		as("root", exitOK, "topic create Orders")
		as("worker", exitFailed, "send Orders --body refused")
		as("root", exitOK, "user create worker --password workersecret")
		as("root", exitOK, "user allow worker --topic Orders --actions pub")
		s.operator.must(exitFailed, "send", "Orders", "--body", "without TLS")
		s.three[0].wipe()
		healFirst, healSecond := s.net.Partition(s.three[0].host, s.three[1].host), s.net.Partition(s.three[0].host, s.three[2].host)
		s.three[0].join("--http", ":5557", "--http-messages")
		s.three[0].awaitLog("waiting for")
		rpc := remoting.NewClient(remoting.ClientOptions{Options: remoting.Options{
			Network: s.operator.b.network, TLS: &tls.Config{InsecureSkipVerify: true}, Sign: access.Credentials{AccessKey: "worker", SecretKey: "workersecret"}.Sign,
		}})
		defer rpc.Close()
		resp, err := rpc.Invoke(t.Context(), "10.0.0.1:10911", remoting.NewRequest(remoting.ReqGetMaxOffset, &remoting.MaxOffsetRequest{Topic: "Orders"}))
		if err != nil || resp.Code != remoting.CodeServiceNotAvailable {
			t.Errorf("the wiped machine responds to a user with %v, %v", resp, err)
		}
		healFirst()
		healSecond()
		web := s.operator.b.httpClient(&tls.Config{InsecureSkipVerify: true})
		s.await("the wiped machine to take a message", func() bool {
			resp, err := web.Post("https://worker:workersecret@10.0.0.1:5557/topics/Orders/messages", "text/plain", strings.NewReader("hello"))
			if err != nil {
				t.Fatal(err)
			}
			defer resp.Body.Close()
			if resp.StatusCode/100 == 4 {
				t.Fatalf("%s, which a sender does not repeat", resp.Status)
			}
			return resp.StatusCode == http.StatusOK
		})
		s.awaitWhole()
		as("worker", exitOK, "send Orders --body hello")

		further := []*rackMachine{s.add("10.0.0.4"), s.add("10.0.0.5"), s.add("10.0.0.6")}
		for _, m := range further {
			m.launch(append([]string{"broker", "--cluster", threeHosts, "--set", "brokerName=broker-b"}, s.flags...)...)
			m.awaitLog("role changed")
		}
		state := func() string { return as("root", exitOK, "admin getSyncStateSet -a 10.0.0.1:9878 -b broker-b") }
		s.await("broker-b", func() bool { return strings.Count(state(), "\nInSyncReplica") == 3 })
		as("root", exitOK, "cluster spread broker-b")
		further[0].awaitLog(`"isMaster":true`)
		further[0].die(further[0].process.Kill)
		s.await("a new master of broker-b", func() bool {
			return strings.Contains(further[1].stderr.String()+further[2].stderr.String(), `"isMaster":true`)
		})
	})
}

// As in the compose file: a name resolves only while its machine runs, and clients are told published ports.
func TestClusterOfNamesWithPublishedPorts(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inRack(t, func(t *testing.T, s *rack) {
		for i, m := range s.three {
			n := string(rune('1' + i))
			s.net.SetName("mq-"+n, m.ip)
			m.join("--cluster", "mq-1,mq-2,mq-3", "--listen", "0.0.0.0:109"+n+"1", "--advertise", "127.0.0.1", "--http", ":5557", "--http-messages")
			m.awaitLog("waiting for")
		}
		s.awaitWhole()
		for _, m := range s.three {
			m.post("hello")
		}
	})
}

func TestClusterOnLoopbackNeedsNoUsers(t *testing.T) {
	inRack(t, func(t *testing.T, s *rack) {
		hosts := []string{"127.0.0.1", "127.0.0.2", "127.0.0.3"}
		for i, m := range s.three {
			m.host = s.three[0].host
			m.launch("serve", "--cluster", strings.Join(hosts, ","), "--advertise", hosts[i])
		}
		s.awaitWhole()
	})
}

func TestClusterTakesHTTPMessagesAtEachMachine(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inRack(t, func(t *testing.T, s *rack) {
		s.flags = append(s.flags, "--http", ":5557", "--http-messages")
		s.joinAll()
		s.operator.must(exitOK, "topic", "create", "Orders")
		var bodies []string
		for _, m := range s.three {
			bodies = append(bodies, m.post("before "+m.ip))
		}
		s.three[0].die(s.three[0].process.Kill)
		s.await("a new master", func() bool {
			return strings.Contains(s.three[1].stderr.String()+s.three[2].stderr.String(), `"isMaster":true`)
		})
		time.Sleep(2 * time.Second)
		for _, m := range s.three[1:] {
			bodies = append(bodies, m.post("after "+m.ip))
		}
		s.wantStored(bodies...)
	})
}

func TestClusterSettingsSurviveReloadsAndChanges(t *testing.T) {
	t.Chdir(t.TempDir())
	rewrite(t, "broker.conf", "minInSyncReplicas=2\n")
	inRack(t, func(t *testing.T, s *rack) {
		m := s.three[0]
		m.join("--config", "broker.conf")
		m.awaitLog("waiting for")
		rewrite(t, "broker.conf", "")
		m.hangups <- syscall.SIGHUP
		m.awaitLog("SIGHUP: reloaded")
		config, err := admin.New(s.client()).Config(t.Context(), "10.0.0.1:10911", remoting.ReqGetBrokerConfig)
		if got := config["minInSyncReplicas"]; got != "2" {
			t.Errorf("minInSyncReplicas=%s, %v", got, err)
		}
		s.operator.must(exitOK, "admin", "updateBrokerConfig", "-b", "10.0.0.1:10911", "-k", "namesrvAddr", "-v", threeNameServers+";10.0.0.100:9876")
		m.stop()
		m.join("--config", "broker.conf")
		m.awaitLog("waiting for")
	})
}

func TestClusterKeepsTwoCopiesAtRunTime(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inRack(t, func(t *testing.T, s *rack) {
		s.joinAll()
		s.wantFailure("must stay at 2 or more", "settings", "set", "minInSyncReplicas=1")
		s.wantFailure("broker-a has only 3 replicas", "settings", "set", "minInSyncReplicas=4")
		s.operator.must(exitOK, "settings", "set", "minInSyncReplicas=3")
		s.operator.must(exitOK, "settings", "set", "minInSyncReplicas=2")
	})
}

func TestClusterRefusals(t *testing.T) {
	const serve, local = "serve --cluster " + threeHosts, "serve --cluster 127.0.0.1,127.0.0.2,127.0.0.3"
	inRack(t, func(t *testing.T, s *rack) {
		for line, want := range map[string]string{
			serve: "--no-auth waives",
			serve + " --set controllerBootstrap=true":                           "would found a new cluster",
			serve + " --set controllerAddr=10.0.0.1:9878":                       "takes the place of controllerAddr",
			serve + " --namesrv java":                                           "--namesrv: ",
			serve + " --no-auth --namesrv-tls":                                  "no effect without",
			"serve --namesrv 10.0.0.9:9876":                                     "--namesrv-listen sets",
			serve + " --controller":                                             "takes the place of --controller",
			serve + " --listen 127.0.0.1:10911":                                 "cannot reach 127.0.0.1",
			local:                                                               "several are addresses",
			local + " --advertise 127.0.0.1 --listen :10911":                    "--no-auth waives",
			local + " --advertise 127.0.0.1 --grpc-listen :8081":                "--no-auth waives",
			serve + " --no-auth --set minInSyncReplicas=1":                      "can lose acknowledged",
			serve + " --no-auth --set allAckInSyncStateSet=false":               "can lose acknowledged",
			serve + " --no-auth --set enableElectUncleanMaster=true":            "can lose acknowledged",
			local + " --advertise 127.0.0.1 --http :5557 --http-messages":       "--no-auth waives",
			"serve --cluster=":                                                  "there are 0",
			"serve --cluster a,b":                                               "there are 2",
			"serve --cluster a,b,A":                                             "listed twice",
			"serve --cluster a:9876,b,c":                                        "without a port",
			"serve --cluster localhost,b,c":                                     "loopback",
			"serve --cluster 10.0.0.2,10.0.0.3,10.0.0.4":                        "--no-auth waives",
			"serve --site east":                                                 "need --cluster",
			serve + " --site=":                                                  "wants a name",
			serve + " --witness":                                                "as in --site third",
			serve + " --witness --site third":                                   "cannot be a witness",
			"serve --cluster 10.0.0.2,10.0.0.3,10.0.0.4 --witness --site third": "--no-auth waives",
			"broker --cluster " + threeHosts:                                    "brokerName=broker-b",
			"broker --set brokerName=b --cluster " + threeHosts:                 "--no-auth waives",
		} {
			m := s.three[0]
			m.launch(strings.Fields(line)...)
			if got := m.wait(); got.code != exitUsage || !strings.Contains(got.stderr, want) {
				t.Errorf("%s: %+v", line, got)
			}
		}
	})
}

func FuzzParseMachines(f *testing.F) {
	f.Add(threeHosts)
	f.Add("[FD00::1]; mq-2, MQ-3.example\r\n")
	f.Fuzz(func(t *testing.T, list string) {
		m, err := parseMachines(list)
		if err != nil {
			return
		}
		if again, err := parseMachines(strings.Join(m, ",")); err != nil || !slices.Equal(m, again) {
			t.Errorf("%q becomes %q, %v", m, again, err)
		}
	})
}
