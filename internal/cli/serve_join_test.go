package cli

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/cluster/controller"
	"github.com/gantrymq/gantry/internal/rpc/clusterwire"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/internal/vnet/memnet"
)

// grow starts further machines with the usual command and args, and waits until they are ready.
func (s *rack) grow(ips string, args ...string) (further []*rackMachine) {
	s.t.Helper()
	for ip := range strings.SplitSeq(ips, ",") {
		m := s.add(ip)
		m.join(args...)
		further = append(further, m)
	}
	for _, m := range further {
		m.awaitReady()
	}
	return further
}

// record returns the copy on the machine's disk, which is empty if there is none.
func (m *rackMachine) record() clusterwire.Record {
	m.rack.t.Helper()
	c, err := controller.CopyIn(m.disk, "/data/controller")
	if err != nil {
		m.rack.t.Fatal(err)
	}
	if c == nil {
		return clusterwire.Record{}
	}
	return c.Record
}

func (m *rackMachine) awaitControllers(hosts string) {
	m.rack.t.Helper()
	m.rack.await(m.ip+" to know the controllers on "+hosts, func() bool { return strings.Join(m.record().Holders(), ",") == hosts })
}

func (m *rackMachine) restart(args ...string) {
	m.rack.t.Helper()
	m.stop()
	m.join(args...)
	m.awaitReady()
}

func (m *rackMachine) wantExit(code int, text string) {
	m.rack.t.Helper()
	if got := m.wait(); got.code != code || !strings.Contains(got.stderr, text) {
		m.rack.t.Fatalf("%s: want exit code %d and %q, got %+v", m.ip, code, text, got)
	}
}

func (l *rackLoad) wantNoFailure() {
	l.rack.t.Helper()
	l.flow()
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.failures) > 0 {
		l.rack.t.Fatalf("%d sends have failed, the first with %v", len(l.failures), l.failures[0])
	}
}

// wantFailure runs a command of the operator that must fail with a text.
func (s *rack) wantFailure(text string, args ...string) {
	s.t.Helper()
	if got := s.operator.ask(args...); got.code == exitOK || !strings.Contains(got.stderr, text) {
		s.t.Fatalf("%v: want %q, got %+v", args, text, got)
	}
}

func TestClusterReplacesARunningMachine(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inRack(t, func(t *testing.T, s *rack) {
		s.joinAll()
		load, old := s.startLoad(), s.three[2]
		d := s.grow("10.0.0.4")[0]
		if out := s.operator.must(exitOK, "cluster", "retire", old.ip); out != "10.0.0.3 is retired; the controllers run on 10.0.0.1, 10.0.0.2, 10.0.0.4\n" {
			t.Errorf("the command prints %q", out)
		}
		old.wantExit(exitOK, "this machine was retired")
		load.wantNoFailure()
		if set := s.operator.must(exitOK, "admin", "getSyncStateSet", "-a", "10.0.0.4:9878", "-b", "broker-a"); strings.Contains(set, old.ip) || strings.Count(set, "\nInSyncReplica") != 3 {
			t.Errorf("the replicas are:\n%s", set)
		}
		s.wantFailure("the machines are 10.0.0.1, 10.0.0.2, 10.0.0.4", "cluster", "retire", old.ip)

		old.join()
		old.wantExit(exitUsage, "start it with an empty directory")
		d.stop()
		d.launch("serve")
		d.wantExit(exitUsage, "give --cluster as before")
		d.join()
		d.awaitLog("all replicas are in sync")

		// The new controller has a vote, and the new replica has all messages.
		s.three[0].die(s.three[0].process.Kill)
		load.wantAll()
	})
}

func TestClusterReplacesASilentMachineThatReturns(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inRack(t, func(t *testing.T, s *rack) {
		s.joinAll()
		load, old, d := s.startLoad(), s.three[0], s.add("10.0.0.4")
		var heal []func()
		for _, other := range []*rackMachine{s.three[1], s.three[2], d} {
			heal = append(heal, s.net.Partition(old.host, other.host))
		}
		heal = append(heal, s.net.Partition(old.host, s.operatorHost()))
		d.join()
		d.awaitReady()
		s.operator.must(exitOK, "cluster", "retire", old.ip) // the context has its name server
		d.awaitControllers("10.0.0.4,10.0.0.2,10.0.0.3")
		load.flow()
		for _, f := range heal {
			f()
		}
		old.wantExit(exitOK, "this machine was retired")
		s.three[1].die(s.three[1].process.Kill)
		load.wantAll()
	})
}

func TestClusterRetiresTheReplicaOfADeadMachine(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inRack(t, func(t *testing.T, s *rack) {
		s.joinAll()
		s.three[2].die(s.three[2].process.Kill)
		time.Sleep(15 * time.Second)
		s.wantFailure("start a further machine", "cluster", "retire", "10.0.0.3")
		if got := s.operator.ask("cluster", "retire", "10.0.0.3:10911"); got.code != exitOK || !strings.Contains(got.stderr, "still a machine") {
			t.Errorf("%+v", got)
		}
		s.grow("10.0.0.4")
		s.retire("10.0.0.3")
		s.three[2].join() // it has been down since before the cluster had a record
		s.three[2].wantExit(exitUsage, "was retired")

		// Empty, it joins as a further machine, although the list still names it as a founder.
		s.three[2].disk = memfs.NewCrashable(1)
		s.three[2].join()
		s.three[2].awaitLog("all replicas are in sync")
		s.three[2].awaitControllers("10.0.0.1,10.0.0.2,10.0.0.4")
	})
}

func TestRetireWarnsIfTheGroupHasNoReplacement(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inRack(t, func(t *testing.T, s *rack) {
		s.joinAll()
		old, mistyped := s.three[2], s.add("10.0.0.4")
		mistyped.join("--group", "broker-A")
		mistyped.awaitLog("waiting for another replica")
		if got := s.operator.ask("cluster", "retire", old.ip); got.code != exitOK || !strings.Contains(got.stderr, "broker-a has fewer than three machines") {
			t.Errorf("without a replacement: %+v", got)
		}
		time.Sleep(15 * time.Second)
		s.wantAdvice("If its machine was retired, take it out of the name servers")
	})
}

// wantAdvice checks that the doctor's report has a text, however its lines are broken.
func (s *rack) wantAdvice(text string) {
	s.t.Helper()
	if got := s.operator.ask("doctor"); !strings.Contains(strings.Join(strings.Fields(got.stdout), " "), text) {
		s.t.Errorf("want %q, got %+v", text, got)
	}
}

func TestDoctorSaysThatAStandaloneServerNeedsTheClusterFlag(t *testing.T) {
	inRack(t, func(t *testing.T, s *rack) {
		s.three[0].launch("serve", "--listen", "0.0.0.0:10911", "--namesrv-listen", "0.0.0.0:9876", "--advertise", s.three[0].ip, "--no-auth")
		s.three[0].awaitReady()
		s.three[1].join()
		s.three[2].join()
		s.three[1].awaitLog("waiting for 10.0.0.1,")
		s.wantAdvice("started without --cluster")
	})
}

func TestMachineWithACopiedDirectoryDoesNotJoin(t *testing.T) {
	inRack(t, func(t *testing.T, s *rack) {
		s.joinAll()
		s.three[2].stop()
		clone := s.add("10.0.0.4")
		clone.disk = s.three[2].disk.CrashClone(memfs.KeepAll)
		clone.join()
		clone.wantExit(exitFailed, "is a copy from another machine")
	})
}

func TestClusterOutlivesAllMachinesOfItsList(t *testing.T) {
	tier.Slow(t, "replaces three machines")
	inRack(t, func(t *testing.T, s *rack) {
		s.joinAll()
		s.operator.at.NameServer += ";10.0.0.4:9876;10.0.0.5:9876;10.0.0.6:9876"
		further := s.grow("10.0.0.4,10.0.0.5,10.0.0.6")
		load := s.startLoad()
		for _, m := range s.three {
			s.retire(m.ip)
			load.wantNoFailure()
		}
		for _, m := range further {
			m.stop()
		}
		for _, m := range further {
			m.join()
		}
		further[0].awaitLog("all replicas are in sync")
		further[0].wipe()
		further[0].join("--cluster", "10.0.0.6,10.0.0.5,10.0.0.4")
		further[0].awaitLog("all replicas are in sync")
		further[1].die(further[1].process.Kill)
		load.wantAll()
	})
}

func TestClusterGetsAndLosesAFurtherGroup(t *testing.T) {
	tier.Slow(t, "runs seven machines")
	inRack(t, func(t *testing.T, s *rack) {
		s.joinAll()
		load, outsider := s.startLoad(), s.add("10.0.0.7")
		outsider.launch("broker", "--cluster", threeHosts, "--group", "broker-c", "--no-auth")
		further := s.grow("10.0.0.4,10.0.0.5", "--group", "broker-b")
		s.await("all brokers at the new name server", func() bool {
			list := s.operator.must(exitOK, "admin", "clusterList", "-n", "10.0.0.5:9876")
			return strings.Count(list, "broker-a") == 3 && strings.Count(list, "broker-b") == 2 && strings.Contains(list, "broker-c")
		})
		s.wantFailure("2 other replicas of broker-b to be in sync, and there are 1", "cluster", "retire", "10.0.0.4")
		s.wantFailure("is running", "cluster", "retire", "broker-b")
		for _, m := range further {
			m.stop()
		}
		s.operator.at.NameServer += ";10.0.0.4:9876"
		s.operator.must(exitOK, "cluster", "retire", "broker-b")
		s.await("the record to lose the group", func() bool { return len(s.three[0].record().Machines) == 3 })
		load.wantNoFailure()
	})
}

func TestClusterGetsAStandbySite(t *testing.T) {
	tier.Slow(t, "runs six machines")
	t.Chdir(t.TempDir())
	cert, key := writeCertificate(t)
	rewrite(t, "closed.conf", usersSettings)
	rewrite(t, "root.password", "rootsecret")
	rewrite(t, "servers.password", "serverssecret")
	t.Setenv("GANTRY_ACCESS_KEY", "root")
	t.Setenv("GANTRY_SECRET_KEY", "rootsecret")
	inRack(t, func(t *testing.T, s *rack) {
		s.flags = []string{"--config", "closed.conf", "--tls-cert", cert, "--tls-key", key, "--tls-required"}
		run := func(line string) string {
			t.Helper()
			return s.operator.must(exitOK, append(strings.Fields(line), "--tls-skip-verify")...)
		}
		s.joinAll()
		run("topic create Orders")
		run("send Orders --body first")
		west := []*rackMachine{s.add("10.0.1.1"), s.add("10.0.1.2")}
		for _, m := range west {
			m.join("--site", "west")
		}
		west[0].wantWaiting("gantry site assign")
		for _, m := range s.three {
			m.restart("--site", "east")
		}
		for _, m := range west {
			m.awaitReady()
		}
		s.wantFailure("--witness", "site", "balance", "--tls-skip-verify")
		unplaced := s.add("10.0.0.4")
		unplaced.join()
		unplaced.awaitLog("say where this one is with --site")
		unplaced.stop()

		witness := s.grow("10.0.2.1", "--site", "third", "--witness")[0]
		for range 2 {
			if out := run("site balance"); !strings.Contains(out, "10.0.2.1") || !strings.Contains(out, "west") || !strings.Contains(out, "east") {
				t.Fatalf("the controllers are:\n%s", out)
			}
		}
		run("user create ops --super --password opssecret")
		t.Setenv("GANTRY_ACCESS_KEY", "ops") // the witness has to copy this user
		t.Setenv("GANTRY_SECRET_KEY", "opssecret")
		witness.stop()
		s.wantFailure("on 10.0.2.1: start that machine", "site", "balance", "--tls-skip-verify")
		witness.restart("--site", "third", "--witness")
		s.operator.at.NameServer += ";10.0.1.1:9876"
		s.await("a standby that survives", func() bool {
			return strings.Contains(s.operator.ask("site", "status", "--tls-skip-verify").stdout, "would survive the loss of any one site")
		})

		// All machines of the list lose their disks. They must not found a second cluster.
		for _, m := range s.three {
			m.wipe()
		}
		time.Sleep(15 * time.Second)
		run("site promote west --force")
		for _, m := range s.three {
			m.join("--site", "east")
		}
		for _, m := range s.three {
			if ready := m.awaitReady(); !strings.HasPrefix(ready.Cluster.Master, "10.0.1.") {
				t.Fatalf("%s has the master %s", m.ip, ready.Cluster.Master)
			}
		}
		if out := run("topic show Orders"); !strings.Contains(out, "Orders") {
			t.Errorf("the topic is:\n%s", out)
		}
	})
}

func TestSiteStatusLeavesOutARetiredGroup(t *testing.T) {
	tier.Slow(t, "runs four machines")
	inRack(t, func(t *testing.T, s *rack) {
		s.flags = append(s.flags, "--site", "east")
		s.joinAll()
		m := s.add("10.0.0.4")
		m.join("--group", "broker-b")
		s.await("broker-b", func() bool { return strings.Contains(s.operator.ask("site", "status").stdout, "10.0.0.4:10911") })
		m.stop()
		if out := s.operator.ask("site", "status").stdout; !strings.Contains(out, "broker-b") {
			t.Errorf("a group that is down is missing:\n%s", out)
		}
		s.operator.must(exitOK, "cluster", "retire", "broker-b")
		if out := s.operator.must(exitOK, "site", "status"); strings.Contains(out, "broker-b") {
			t.Errorf("the retired group is listed:\n%s", out)
		}
	})
}

func TestClusterOfNamesReplacesAMachineWhoseNameIsGone(t *testing.T) {
	inRack(t, func(t *testing.T, s *rack) {
		s.flags = append(s.flags, "--cluster", "mq-1,mq-2,mq-3")
		for i, m := range s.three {
			s.net.SetName(fmt.Sprint("mq-", i+1), m.ip)
		}
		s.joinAll()
		s.three[2].die(s.three[2].process.Kill)
		s.net.SetName("mq-3")
		d := s.add("10.0.0.4")
		d.join("--advertise", "mq-4")
		d.wantExit(exitFailed, "not every name has an address") // for all that it knows, it is mq-3
		s.net.SetName("mq-4", d.ip)
		d.join("--advertise", "mq-4")
		d.awaitReady()
		s.operator.must(exitOK, "cluster", "retire", "mq-3")
		d.awaitControllers("mq-1,mq-2,mq-4")
	})
}

func TestFounderThatMistakesItsHostDoesNotJoin(t *testing.T) {
	inRack(t, func(t *testing.T, s *rack) {
		s.joinAll()
		m := s.three[0]
		m.stop()
		m.join("--cluster", "10.0.0.9,10.0.0.2,10.0.0.3")
		m.wantExit(exitFailed, "is not in the list")
	})
}

func TestMachineThatTheLeaderCannotReachDoesNotJoin(t *testing.T) {
	inRack(t, func(t *testing.T, s *rack) {
		s.joinAll()
		m := s.add("10.0.0.4")
		m.join("--advertise", "10.0.0.44")
		m.awaitLog("cannot reach this machine at 10.0.0.44:9878")
		if slices.ContainsFunc(s.all, func(m *rackMachine) bool { return m.record().IsStored() }) {
			t.Error("a record was stored")
		}
	})
}

func TestCommonBits(t *testing.T) {
	for pair, want := range map[[2]string]int{
		{"10.0.0.4", "10.0.0.1"}: 29, {"10.0.0.1", "10.0.0.1"}: 32, {"10.1.0.1", "10.0.0.1"}: 15, {"192.168.0.1", "10.0.0.1"}: 0, {"::1", "0.0.0.1"}: 0,
	} {
		if got := commonBits(netip.MustParseAddr(pair[0]), netip.MustParseAddr(pair[1])); got != want {
			t.Errorf("%v: %d, want %d", pair, got, want)
		}
	}
}

func (s *rack) operatorHost() *memnet.Host { return s.operator.b.network.(*memnet.Host) }

// Retiring a machine changes the record three times: its controller moves, it is told to stop, and it is
// removed. One machine loses power right after each of these has reached it, and is started again.
func TestRetiringSurvivesACrashAtEachStep(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	type crash struct{ victim, step int }
	var crashes []crash
	for step := range 3 {
		for victim := range 4 {
			crashes = append(crashes, crash{victim, step})
		}
	}
	for _, c := range tier.Sample(12, crashes) {
		t.Run(fmt.Sprintf("victim=%d/step=%d", c.victim, c.step), func(t *testing.T) {
			inRack(t, func(t *testing.T, s *rack) {
				s.joinAll()
				s.operator.at.NameServer += ";10.0.0.4:9876"
				load, old, d := s.startLoad(), s.three[0], s.grow("10.0.0.4")[0]
				hasReached := []func(clusterwire.Record) bool{
					func(r clusterwire.Record) bool { return r.SeatOf(d.ip) >= 0 },
					func(r clusterwire.Record) bool { return r.IsStored() && !r.Keeps(old.ip) },
					func(r clusterwire.Record) bool { return r.IsStored() && !slices.Contains(r.Hosts(), old.ip) },
				}[c.step]
				victim, observer := s.all[c.victim], s.all[c.victim]
				if victim == old && c.step == 2 { // it has stopped by then
					observer = d
				}
				result := make(chan outcome, 1)
				ctx, cancel := context.WithTimeout(t.Context(), 4*patience) // the old master lingers
				defer cancel()
				go func() {
					result <- s.operator.b.runIn(ctx, "", "cluster", "retire", old.ip, "--namesrv", s.operator.at.NameServer)
				}()
				for !hasReached(observer.record()) {
					if !base.Sleep(ctx, 10*time.Millisecond) {
						t.Fatalf("the step is not reached: %+v", <-result)
					}
				}
				victim.die(victim.process.Kill)
				time.Sleep(3 * time.Second)
				victim.join()
				if got := <-result; got.code != exitOK {
					t.Fatalf("%+v", got)
				}
				d.awaitControllers("10.0.0.4,10.0.0.2,10.0.0.3")
				if got := old.wait(); !strings.Contains(got.stderr, "was retired") {
					t.Errorf("the old machine: %+v", got)
				}
				s.await("three replicas in sync", func() bool {
					return strings.Count(s.operator.ask("admin", "getSyncStateSet", "-a", "10.0.0.4:9878", "-b", "broker-a").stdout, "\nInSyncReplica") == 3
				})
				s.three[1].die(s.three[1].process.Kill)
				load.wantAll()
			})
		})
	}
}

// fillDisk leaves no space on the machine's disk.
func (m *rackMachine) fillDisk() { m.disk.SetCapacity(m.disk.Used()) }

func TestRetiringAMachineWithAFullDiskSaysWhatToDo(t *testing.T) {
	tier.Slow(t, "waits until the command gives up")
	inRack(t, func(t *testing.T, s *rack) {
		s.joinAll()
		s.grow("10.0.0.4")
		old := s.three[2]
		old.fillDisk()
		s.wantFailure("stop it yourself", "cluster", "retire", old.ip)
		old.die(old.process.Kill)
		s.retire(old.ip)
	})
}
