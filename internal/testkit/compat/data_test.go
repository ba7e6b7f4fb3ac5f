package compat_test

import (
	"encoding/json"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/gantrymq/gantry/internal/testkit/golden"
)

// recorded holds the directories that a release wrote, and their broker.conf.
type recorded string

func unpack(t *testing.T, release string) recorded {
	return recorded(golden.Unpack(t, "releases/"+release))
}

func (r recorded) dir(name string) string { return filepath.Join(string(r), name) }

// flags adds to more the flags of a server on a directory.
func (r recorded) flags(name string, more ...string) []string {
	return append(more, "--data", r.dir(name), "--config", r.dir("broker.conf"))
}

// checkWhole verifies a directory, and finds in it every field of every message that
// the release exported. Servers may have appended more.
func (r recorded) checkWhole(t *testing.T, name string) {
	t.Helper()
	m := newMachine()
	m.run(t, "store", "verify", "--deep", r.dir(name))
	code, export, notes := m.try(t, "store", "export", r.dir(name))
	namesArchive := code == 1 && strings.Contains(notes, "which only its archive has")
	if code != 0 && !namesArchive {
		t.Fatalf("the export of %s has the exit code %d\n%s", name, code, notes)
	}
	r.checkExport(t, name, export)
}

// checkExport checks that an export begins with the one that the release saved under this name.
func (r recorded) checkExport(t *testing.T, name, export string) {
	t.Helper()
	want := decodeLines[map[string]any](t, readFile(t, r.dir(name)+".ndjson"))
	got := decodeLines[map[string]any](t, export)
	if len(want) == 0 || len(got) < len(want) {
		t.Fatalf("%s has %d messages, want %d", name, len(got), len(want))
	}
	for i := range want {
		for field, value := range want[i] {
			if diff := cmp.Diff(value, got[i][field]); diff != "" {
				t.Errorf("%s, message %d, %s (-want +got):\n%s", name, i, field, diff)
			}
		}
	}
}

func decodeLines[T any](t *testing.T, text string) (all []T) {
	t.Helper()
	for line := range strings.Lines(text) {
		var v T
		if err := json.Unmarshal([]byte(line), &v); err != nil {
			t.Fatalf("%v in %q", err, line)
		}
		all = append(all, v)
	}
	return all
}

// prints checks that the output of a client command contains want.
func (s server) prints(t *testing.T, want string, args ...string) {
	t.Helper()
	if got := s.ask(t, args...); !strings.Contains(got, want) {
		t.Errorf("gantry %q: no %q in\n%s", args, want, got)
	}
}

// receives checks the bodies of the next messages that gantry receive gets.
func (s server) receives(t *testing.T, want []string, args ...string) {
	t.Helper()
	var got []string
	for _, m := range decodeLines[struct{ Body string }](t, s.ask(t, append(args, "--from-earliest", "--json", "-n", strconv.Itoa(len(want)))...)) {
		got = append(got, m.Body)
	}
	if !slices.Equal(got, want) {
		t.Errorf("gantry %q: got %q, want %q", args, got, want)
	}
}

// receivesNothing checks that gantry receive gets no message within a minute.
func (s server) receivesNothing(t *testing.T, args ...string) {
	t.Helper()
	if code, stdout, stderr := s.try(t, append(args, "--idle", "1m", "--namesrv", s.NameServer)...); code != 1 || stdout != "" {
		t.Errorf("gantry %q: exit code %d, want no message\n%s%s", args, code, stdout, stderr)
	}
}

func TestMessagesAndMetadata(t *testing.T) {
	since(t, "d561750", func(t *testing.T, r recorded) {
		r.checkWhole(t, "single")
		s := newMachine().serve(t, r.flags("single")...)
		s.prints(t, `"writeQueueNums":3`, "admin", "topicRoute", "-t", "Configured", "--json")
		s.prints(t, `"retryMaxTimes":7`, "admin", "getConsumerConfig", "-g", "configured", "--json")
		s.prints(t, "success", "admin", "updateKvConfig", "-s", "Regions", "-k", "west", "-v", "broker-b")
		if kv := readFile(t, r.dir("single"), "namesrv", "kvConfig.json"); !strings.Contains(kv, `"east":"broker-a"`) {
			t.Errorf("the name server has dropped a key: %s", kv)
		}
		if found := decodeLines[any](t, s.ask(t, "query", "Orders", "order", "--json")); len(found) != 5 {
			t.Errorf("found %d messages by their key, want 5", len(found))
		}
		s.receives(t, []string{"3", "4", "5"}, "receive", "Orders", "--group", "pulling")
		s.receives(t, []string{"delayed"}, "receive", "Delayed")
		s.stop()
		r.checkWhole(t, "single")
	})
}

// The timer and the invisible time were running when the release stopped.
func TestTimersAndPop(t *testing.T) {
	since(t, "03bff58", func(t *testing.T, r recorded) {
		s := newMachine().serve(t, r.flags("single")...)
		s.receives(t, []string{"timed"}, "receive", "Timed")
		s.receives(t, []string{"in flight"}, "receive", "Popped", "--group", "popping", "--pop")
	})
}

func TestUsers(t *testing.T) {
	since(t, "03bff58", func(t *testing.T, r recorded) {
		s := newMachine().serve(t, r.flags("users", "--set", "authenticationEnabled=true", "--set", "authorizationEnabled=true")...)
		worker := []string{"--access-key", "worker", "--secret-key", "workersecret", "--namesrv", s.NameServer, "--body", "x"}
		s.run(t, append([]string{"send", "Orders"}, worker...)...)
		if _, _, stderr := s.try(t, append([]string{"send", "Other"}, worker...)...); !strings.Contains(stderr, "NO_PERMISSION") {
			t.Errorf("a send without the right: got %q, want NO_PERMISSION", stderr)
		}
	})
}

// The controller and both replicas come back, at new addresses, and keep their ids.
func TestReplicas(t *testing.T) {
	since(t, "03bff58", func(t *testing.T, r recorded) {
		s := newMachine().serve(t, r.flags("master", "--controller-listen", "127.0.0.1:0")...)
		slave := s.start(t, r.flags("slave", "broker", "--namesrv", s.NameServer, "--set", "enableControllerMode=true", "--set", "controllerAddr="+s.Controller)...)
		// A command line offers no event to wait for.
		deadline, tick := time.After(patience), time.Tick(50*time.Millisecond)
		for code := -1; code != 0; {
			var stderr string
			code, _, stderr = s.try(t, "send", "Orders", "--body", "new", "--namesrv", s.NameServer)
			select {
			case <-tick:
			case <-deadline:
				t.Fatalf("no send was replicated: %s", stderr)
			}
		}
		s.prints(t, "brokerId=1", "admin", "getSyncStateSet", "-a", s.Controller, "-b", "broker-a")
		s.prints(t, "brokerId=2", "admin", "getSyncStateSet", "-a", s.Controller, "-b", "broker-a")
		s.receives(t, []string{"1", "2", "3", "new"}, "receive", "Orders")
		slave.stop()
		s.stop()
		r.checkWhole(t, "master")
		r.checkWhole(t, "slave")
	})
}

// The release was killed, so its state has a fork. It also has a purge that can be taken back.
func TestForkAndPurge(t *testing.T) {
	since(t, "12eddb56", func(t *testing.T, r recorded) {
		r.checkWhole(t, "forked")
		s := newMachine().serve(t, r.flags("forked")...)
		s.receives(t, []string{"2", "3", "4"}, "receive", "Orders", "--group", "pulling")
		s.ask(t, "topic", "restore", "Purged")
		s.receives(t, []string{"purged"}, "receive", "Purged")
		s.stop()
		r.checkWhole(t, "forked")
	})
}

// The controller still knows the primary site, and the standby can take over with all messages.
func TestSites(t *testing.T) {
	since(t, "12eddb56", func(t *testing.T, r recorded) {
		r.checkWhole(t, "east")
		r.checkWhole(t, "west")
		s := newMachine().serve(t, r.flags("east", "--controller-listen", "127.0.0.1:0", "--set", "siteName=east", "--set", "minInSyncReplicas=1", "--set", "inSyncReplicas=1")...)
		s.start(t, r.flags("west", "broker", "--namesrv", s.NameServer, "--set", "enableControllerMode=true", "--set", "controllerAddr="+s.Controller, "--set", "siteName=west")...)
		time.Sleep(30 * time.Second) // for the election, and for the standby to connect
		s.prints(t, `"home":"east"`, "site", "status", "--json")
		s.ask(t, "site", "switch", "west")
		s.prints(t, `"home":"west"`, "site", "status", "--json")
		s.receives(t, []string{"1", "2", "3"}, "receive", "Orders")
	})
}

// When the release stopped, alice-1 was acknowledged, alice-2 was in flight, and the others had not been delivered.
func TestOrderByKey(t *testing.T) {
	since(t, "2b162693", func(t *testing.T, r recorded) {
		r.checkWhole(t, "keyed")
		s := newMachine().serve(t, r.flags("keyed")...)
		s.prints(t, `"consume.order":"key"`, "admin", "getConsumerConfig", "-g", "billing", "--json")
		var got []string
		for _, m := range decodeLines[struct{ Body string }](t, s.ask(t, "receive", "Payments", "--group", "billing", "--pop", "--json", "-n", "3")) {
			got = append(got, m.Body)
		}
		ofAlice := slices.DeleteFunc(slices.Clone(got), func(body string) bool { return body == "bob-1" })
		if len(got) != 3 || !slices.Equal(ofAlice, []string{"alice-2", "alice-3"}) {
			t.Errorf("got %q, want alice-2 before alice-3, and bob-1", got)
		}

		// The topic still has its window. The key is a new one, because the recorded ones are too old by now.
		for _, body := range []string{"bob-2", "a duplicate"} {
			s.ask(t, "send", "Payments", "--message-group", "bob", "--key", "dedup:bob-2", "--body", body)
		}
		s.ask(t, "send", "Payments", "--message-group", "bob", "--body", "bob-3")
		s.receives(t, []string{"bob-2", "bob-3"}, "receive", "Payments", "--group", "billing", "--pop")
		s.stop()
		r.checkWhole(t, "keyed")
	})
}

// members are the machines that the recorded cluster has.
var members = []string{"1", "2", "4"}

func (r recorded) machineCommand(n string) []string {
	return r.flags("machine"+n, "serve", "--cluster", "127.0.0.1,127.0.0.2,127.0.0.3", "--advertise", "127.0.0."+n)
}

func (r recorded) startMembers(t *testing.T, m machine) (servers []server) {
	t.Helper()
	var launched []func() server
	for _, n := range members {
		launched = append(launched, m.launch(t, r.machineCommand(n)...))
	}
	for _, await := range launched {
		servers = append(servers, await())
	}
	time.Sleep(30 * time.Second) // for the last replica to join the in-sync set
	return servers
}

// The cluster still knows that its fourth machine has replaced the third, although the list of --cluster says otherwise.
func TestMachines(t *testing.T) {
	since(t, "2b162693", func(t *testing.T, r recorded) {
		m := newMachine()
		servers := r.startMembers(t, m)
		s := servers[0]
		if status := s.ask(t, "cluster", "status"); !strings.Contains(status, "127.0.0.4") || strings.Contains(status, "127.0.0.3") {
			t.Errorf("want the fourth machine in place of the third:\n%s", status)
		}
		if code, _, stderr := m.try(t, append(r.machineCommand("3"), "--grpc-listen", "off")...); code == 0 || !strings.Contains(stderr, "retired") {
			t.Errorf("the retired machine: exit code %d\n%s", code, stderr)
		}
		s.ask(t, "send", "Orders", "--body", "5")
		s.receives(t, []string{"2", "3", "4", "5"}, "receive", "Orders", "--group", "pulling")
		for _, s := range servers {
			s.stop()
		}
		for _, n := range members {
			r.checkWhole(t, "machine"+n)
		}
	})
}

// The release has assigned a site to the machines, which no flag names.
func TestSiteOfMachines(t *testing.T) {
	since(t, "93e358a9", func(t *testing.T, r recorded) {
		s := r.startMembers(t, newMachine())[0]
		s.prints(t, `"home":"east"`, "site", "status", "--json")
	})
}
