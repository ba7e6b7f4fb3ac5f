package cli

import (
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/admin/health"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs"
)

const (
	up, degraded, down = health.Up, health.Degraded, health.Down
	// promptly is how long the doctor and the status may take, in virtual time, while a machine is silent.
	promptly = 3 * time.Second
)

func TestDoctorSaysWhyAClusterDoesNotForm(t *testing.T) {
	tier.Slow(t, "it takes seconds of CPU time")
	t.Chdir(t.TempDir())
	for name, c := range map[string]struct {
		startThird          func(*rack, *rackMachine)
		cause, summary, row string
		state               string
	}{
		"another order": {
			func(_ *rack, m *rackMachine) { m.join("--cluster", "10.0.0.3,10.0.0.2,10.0.0.1") },
			"list-differs", "another list", "different lists", degraded,
		},
		"a mistyped host": {
			func(_ *rack, m *rackMachine) { m.join("--cluster", "10.0.0.1,10.0.0.22,10.0.0.3") },
			"list-differs", "another list", "different lists", degraded,
		},
		"a list without itself": {
			func(_ *rack, m *rackMachine) { m.join("--cluster", "10.0.0.1,10.0.0.2,10.0.0.33", "--advertise", m.ip) },
			"list-differs", "another list", "different lists", degraded,
		},
		"another password": {
			func(s *rack, m *rackMachine) { m.join("--config", s.writeSigner("servers", "mistyped")) },
			"password-differs", "reject the user or password", "password", degraded,
		},
		"another user": {
			func(s *rack, m *rackMachine) { m.join("--config", s.writeSigner("server", "othersecret")) },
			"password-differs", "reject the user or password", "password", degraded,
		},
		"a closed port": {
			func(_ *rack, m *rackMachine) { m.host.Block(9878); m.join() },
			"closed-port", "9878 (controller)", "9878", degraded,
		},
		"not started":  {func(*rack, *rackMachine) {}, "server-down", "is missing", "not running", down},
		"switched off": {func(_ *rack, m *rackMachine) { m.host.PowerOff() }, "server-down", "is missing", "does not respond", down},
	} {
		t.Run(name, func(t *testing.T) {
			inRack(t, func(t *testing.T, s *rack) {
				s.withUsers()
				s.three[0].join()
				s.three[1].join()
				c.startThird(s, s.three[2])
				s.three[0].awaitLog("waiting for")
				time.Sleep(5 * time.Second)
				s.operator.at.NameServer = "10.0.0.1:9876" // it names the others
				if took := s.wantFinding(c.cause, "10.0.0.3", c.summary); took > promptly {
					t.Errorf("the doctor took %v", took)
				}
				s.wantStates(c.row, degraded, degraded, c.state)
				s.run(exitFound, "cluster can-stop 10.0.0.1")
				s.operatorFlags = nil
				s.run(exitFailed, "doctor") // it asks for credentials, and does not tell to start a broker
			})
		})
	}
}

func TestHealthyMachines(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inRack(t, func(t *testing.T, s *rack) {
		s.joinAll()
		s.wantStates("", up, up, up)
		if out := s.run(exitOK, "doctor --skip open-ports"); strings.Contains(out, "NOTE") {
			t.Error(out)
		}
		if out := s.run(exitOK, "cluster can-stop 10.0.0.2 --json"); !strings.Contains(out, `"machine":"10.0.0.2","canStop":true`) {
			t.Error(out)
		}
		s.run(exitFound, "cluster can-stop 10.0.0.9")
		s.run(exitUsage, "cluster can-stop")

		load := s.startLoad()
		if out := s.run(exitOK, "cluster step-down --linger 1s --json"); !strings.Contains(out, `"machine":"10.0.0.1"`) || !strings.Contains(out, `"masterAddresses":["10.0.0.`) {
			t.Error(out)
		}
		if out := s.run(exitOK, "cluster step-down 10.0.0.1 --json"); !strings.Contains(out, `"masterAddresses":[]`) {
			t.Error(out)
		}
		load.wantAll()
		if len(load.failures) > 0 {
			t.Error(load.failures)
		}
	})
}

func TestLostMachineIsOneFinding(t *testing.T) {
	tier.Slow(t, "it takes seconds of CPU time")
	type loss struct {
		isSilent bool
		machine  int
		after    time.Duration
	}
	for _, c := range tier.Sample(2, []loss{{true, 0, 0}, {false, 2, time.Minute}, {true, 2, 0}, {true, 0, 20 * time.Second}, {false, 0, 0}, {true, 1, 3 * time.Minute}}) {
		inRack(t, func(t *testing.T, s *rack) {
			s.joinAll()
			s.run(exitOK, "send Orders --body hello")
			m, summary, states := s.three[c.machine], "is not running", []string{up, up, up}
			if states[c.machine] = down; c.isSilent {
				summary = "does not respond"
				m.die(m.host.PowerOff)
			} else {
				m.die(m.process.Kill)
			}
			time.Sleep(c.after)
			if took := s.wantFinding("server-down", m.ip, summary); took > promptly {
				t.Errorf("%+v: the doctor took %v", c, took)
			}
			s.wantNoStop(s.three[(c.machine+1)%3].ip)
			time.Sleep(40 * time.Second)
			if took := s.wantStates(summary, states...); took > promptly {
				t.Errorf("%+v: the status took %v", c, took)
			}
			if out := s.run(exitFound, "doctor"); strings.Contains(out, "NOT CHECKED") {
				t.Errorf("%+v:\n%s", c, out)
			}
			s.run(exitOK, "cluster can-stop "+m.ip)
		})
	}
}

func TestTwoLostMachinesAreTwoFindings(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inRack(t, func(t *testing.T, s *rack) {
		s.joinAll()
		for _, m := range s.three[:2] {
			m.die(m.host.PowerOff)
		}
		time.Sleep(3 * time.Minute)
		out, took := s.timed(exitFound, "doctor --json --skip open-ports")
		lines := jsonLines[diagnosisJSON](t, out)
		for i, m := range s.three[:2] {
			if f := lines[i]; f.Cause != "server-down" || f.Machine != m.ip || f.Severity != "critical" || lines[2].Summary != "" || took > promptly {
				t.Fatalf("after %v:\n%s", took, out)
			}
		}
	})
}

func TestDoctorNamesAClosedPort(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inRack(t, func(t *testing.T, s *rack) {
		s.flags = append(s.flags, "--http", ":5557")
		s.joinAll()
		for port, name := range map[int]string{
			9876: "9876 (name server)", 9878: "9878 (controller)", 10911: "10911 (broker)", 10912: "10912 (replication)",
			10909: "10909 (VIP channel)", 8081: "8081 (gRPC)", 5557: "5557 (HTTP)",
		} {
			open := s.three[2].host.Block(port)
			s.wantFinding("closed-port", "10.0.0.3", name)
			s.wantStates(name, up, up, degraded)
			if port == 10912 { // the machine is in sync, but could not be the master
				s.wantNoStop("10.0.0.1")
			}
			open()
		}
		for _, m := range s.three {
			m.host.Block(10909)
		}
		if out := s.run(exitOK, "doctor --skip open-ports"); !strings.Contains(out, "NOTE closed-port") {
			t.Errorf("a port that no machine opens may be unused:\n%s", out)
		}
		s.wantStates("", up, up, up)
	})
}

func TestDoctorSeesThatAnotherProgramHasTheGRPCPort(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inRack(t, func(t *testing.T, s *rack) {
		l, err := s.three[1].host.Start().Listen(":8081")
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		s.joinAll()
		s.wantFinding("closed-port", "10.0.0.2", "8081 (gRPC)")
	})
}

func TestMachineThatIsCutOffIsOneFinding(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inRack(t, func(t *testing.T, s *rack) {
		s.joinAll()
		s.net.Partition(s.three[2].host, s.three[0].host)
		s.net.Partition(s.three[2].host, s.three[1].host)
		time.Sleep(time.Minute)
		s.wantFinding("closed-port", "10.0.0.3", "cannot reach the other machines")
	})
}

func TestDoctorFindsTheOddCertificate(t *testing.T) {
	tier.Slow(t, "restarts the machines of a cluster")
	t.Chdir(t.TempDir())
	inRack(t, func(t *testing.T, s *rack) {
		ca, other, third := newTestCA(t, "ours"), newTestCA(t, "another"), s.three[2]
		s.withUsers()
		s.joinWithTLS(ca)
		const reload = 4 * time.Second

		other.issue(third, third.ip)
		time.Sleep(reload)
		s.wantFinding("certificate-rejected", third.ip, "certificate of 10.0.0.3")
		s.wantStates("its certificate is rejected", up, up, degraded)
		s.wantNoStop("10.0.0.1")

		ca.issue(third, "10.0.0.33")
		third.stop()
		third.joinWithCertificate()
		time.Sleep(3 * reload)
		s.wantFinding("certificate-rejected", third.ip, "certificate of 10.0.0.3")

		// All but the second machine have been given the new CA.
		other.issue(third, third.ip)
		for _, file := range []string{"ca.pem", "10.0.0.1-ca.pem", "10.0.0.3-ca.pem"} {
			rewrite(t, file, ca.pem+other.pem)
		}
		time.Sleep(3 * reload)
		s.wantFinding("certificate-rejected", "10.0.0.2", "does not trust")

		rewrite(t, "10.0.0.2-ca.pem", ca.pem+other.pem)
		third.stop()
		third.join()
		time.Sleep(3 * reload)
		s.wantFinding("certificate-rejected", third.ip, "TLS is not set up")
	})
}

func TestFullDiskOfAReplicaIsOneFinding(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inRack(t, func(t *testing.T, s *rack) {
		s.joinAll()
		s.run(exitOK, "send Orders --body before")
		usage, err := s.three[2].disk.DiskUsage("/data")
		if err != nil {
			t.Fatal(err)
		}
		s.three[2].disk.SetCapacity(int64(usage.Used))
		time.Sleep(30 * time.Second)
		s.wantNoStop("10.0.0.2")
		for range 2 {
			s.wantFinding("disk-fills", "10.0.0.3", "above its limit")
			s.wantStates("disk", up, up, degraded)
			s.run(exitOK, "send Orders --body after")
			time.Sleep(20 * time.Second)
		}
	})
}

// The replicas are all in sync, but the controllers would lose their majority.
func TestNoStopWithoutAMajorityOfControllers(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inRack(t, func(t *testing.T, s *rack) {
		s.joinAll()
		third := s.three[2]
		third.stop()
		third.host.Block(9878)
		third.join()
		time.Sleep(20 * time.Second)
		s.wantNoStop("10.0.0.2")
	})
}

func TestRotationOfTheServersPassword(t *testing.T) {
	tier.Slow(t, "restarts the machines of a cluster")
	t.Chdir(t.TempDir())
	inRack(t, func(t *testing.T, s *rack) {
		s.withUsers()
		s.joinAll()
		restart := func(m *rackMachine, config string) {
			m.stop()
			m.join("--config", config)
		}
		third := s.three[2]
		for _, config := range []string{s.writeSigner("servers", "changed"), s.writeSigner("uncreated", "unknown")} {
			restart(third, config)
			third.awaitLog("Rotate the servers' password")
			time.Sleep(15 * time.Second)
			s.wantFinding("password-differs", third.ip, "reject the user or password")
			s.run(exitOK, "cluster can-stop "+third.ip)
		}
		if log := s.three[0].stderr.String(); strings.Contains(log, "Rotate the servers' password") {
			t.Errorf("a machine with the right password logs:\n%s", log)
		}

		s.run(exitFailed, "user update servers --password changed")
		s.run(exitOK, "user update servers --password serverssecret") // it changes nothing
		s.run(exitOK, "user create servers2 --super --password first")
		s.run(exitOK, "user update servers2 --password second")
		for _, m := range []*rackMachine{third, s.three[0], s.three[1]} {
			s.run(exitFailed, "user delete servers")
			s.run(exitFailed, "admin deleteUser -c DefaultCluster -u servers")
			s.run(exitFailed, "user update servers --enabled=false")
			restart(m, s.writeSigner("servers2", "second"))
			m.awaitLog("all replicas are in sync")
			s.run(exitFailed, "admin deleteUser -c DefaultCluster -u servers2")
		}
		s.run(exitOK, "user delete servers")
		s.wantStates("", up, up, up)
	})
}

func TestConsoleShowsWhyAClusterDoesNotForm(t *testing.T) {
	inRack(t, func(t *testing.T, s *rack) {
		s.three[0].join("--http", ":5557", "--set", "consoleUser=admin", "--set", "consolePassword=secret")
		s.three[1].join()
		time.Sleep(20 * time.Second)
		for _, page := range []string{"", "findings"} {
			s.operator.b.wantPage(nil, "http://admin:secret@10.0.0.1:5557/"+page, 200, "Machine 10.0.0.3 is missing")
		}
	})
}

func TestMachinesOfAGrownCluster(t *testing.T) {
	tier.Slow(t, "restarts the machines of a cluster")
	t.Chdir(t.TempDir())
	inRack(t, func(t *testing.T, s *rack) {
		s.withUsers()
		for _, m := range s.three {
			m.join("--site", "east")
		}
		s.awaitWhole()
		stranger := s.add("10.0.0.4")
		stranger.join("--site", "west", "--config", s.writeSigner("servers", "mistyped"))
		stranger.awaitLog("Rotate the servers' password")
		stranger.stop()

		standby, witness := s.grow("10.0.0.5", "--site", "west")[0], s.grow("10.0.0.6", "--site", "third", "--witness")[0]
		s.run(exitOK, "site balance")
		time.Sleep(40 * time.Second)
		s.wantStates("", up, up, up, up, up)
		for _, host := range []string{"10.0.0.1", "10.0.0.2", "10.0.0.3", standby.ip, witness.ip} {
			s.run(exitOK, "cluster can-stop "+host)
		}
		s.run(exitOK, "admin canStop -a "+witness.ip+":9878")

		witness.die(witness.host.PowerOff)
		time.Sleep(10 * time.Second)
		if took := s.wantFinding("server-down", witness.ip, "does not respond"); took > promptly {
			t.Errorf("the doctor took %v", took)
		}
		s.wantStates("does not respond", up, up, up, up, down)
		// All replicas are in sync, so only the controllers decide.
		holders := standby.record().Holders()
		for _, m := range append(s.three, standby) {
			if slices.Contains(holders, m.ip) {
				s.wantNoStop(m.ip)
			} else {
				s.run(exitOK, "cluster can-stop "+m.ip)
				s.run(exitOK, "admin canStop -b "+m.ip+":10911")
			}
		}

		witness.join("--site", "third", "--witness")
		witness.awaitReady()
		standby.die(standby.host.PowerOff)
		time.Sleep(time.Minute)
		if took := s.wantFinding("server-down", standby.ip, "does not respond"); took > promptly {
			t.Errorf("the doctor took %v", took)
		}
	})
}

func TestStoppingMachineCannotStandIn(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inRack(t, func(t *testing.T, s *rack) {
		s.joinAll()
		s.startLoad()
		s.three[0].signal(syscall.SIGTERM)
		time.Sleep(5 * time.Second)
		s.wantFinding("server-down", "10.0.0.1", "is stopping")
		s.wantNoStop("10.0.0.2")
	})
}

func TestDrainedMachinesKeepTheControllersOfOthers(t *testing.T) {
	tier.Slow(t, "runs five machines")
	inRack(t, func(t *testing.T, s *rack) {
		s.joinAll()
		for _, ip := range []string{"10.0.0.4", "10.0.0.5"} { // these are no machines, so they can take no controller
			s.add(ip).launch("broker", "--cluster", threeHosts, "--group", "broker-b", "--no-auth")
		}
		time.Sleep(10 * time.Second)
		drain := func(name string, code int) string {
			s.run(exitFound, "cluster drain --force --wait 0 "+name)
			time.Sleep(40 * time.Second) // it takes sends until none has come for 35 s
			return s.run(code, "cluster drain --force --wait 0 "+name)
		}
		if out := drain("broker-a", exitFound); !strings.Contains(out, "need the controllers") || strings.Contains(out, "can be switched off") {
			t.Error(out)
		}
		s.run(exitOK, "cluster undrain broker-a")
		drain("broker-b", exitOK)
	})
}

// withWitness starts the three machines, and a witness. That gets the third one's controller when it is retired.
func (s *rack) withWitness() *rackMachine {
	s.joinAll()
	return s.grow("10.0.0.6", "--site", "third", "--witness")[0]
}

func TestWitnessWithAFullDiskCannotStandIn(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inRack(t, func(t *testing.T, s *rack) {
		witness := s.withWitness()
		s.run(exitOK, "cluster can-stop 10.0.0.2")
		witness.fillDisk()
		s.wantFinding("server-down", witness.ip, "is full")
		s.wantNoStop("10.0.0.2")
	})
}

func TestControllerThatHasNotArrivedCannotStandIn(t *testing.T) {
	tier.Slow(t, "waits until the command gives up")
	inRack(t, func(t *testing.T, s *rack) {
		witness := s.withWitness()
		witness.fillDisk()
		witness.disk.SetUsage(&vfs.Usage{Total: 1 << 30, Free: 1 << 30}) // as under a quota
		s.wantFailure("controller n2 on "+witness.ip, "cluster", "retire", "10.0.0.3")
		s.wantNoStop("10.0.0.2")
	})
}

func TestWitnessCannotStopWhileAnotherControllerIsAboutTo(t *testing.T) {
	tier.Slow(t, "replaces a machine")
	inRack(t, func(t *testing.T, s *rack) {
		ask := "admin canStop -a " + s.withWitness().ip + ":9878"
		s.run(exitOK, ask)
		s.retire("10.0.0.3")
		s.operator.at.NameServer = "10.0.0.1:9876;10.0.0.2:9876"
		s.grow("10.0.0.4")
		s.startLoad()
		s.run(exitOK, ask)
		s.three[0].signal(syscall.SIGTERM)
		s.three[0].awaitLog("lingering")
		s.run(exitFound, ask)
	})
}
