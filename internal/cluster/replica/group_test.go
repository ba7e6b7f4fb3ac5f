package replica

import (
	"context"
	"io"
	"log/slog"
	"net/netip"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/gantrymq/gantry/internal/rpc/handler"
	"github.com/gantrymq/gantry/internal/rpc/memberaddr"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/remoting"
)

// testEnv is that of the broker a of cluster C. answer stands for the network.
func testEnv(answer func(*remoting.Command) (*remoting.Command, error)) *Env {
	v := settings.BrokerName.With(settings.ClusterName.With(new(settings.Values), "C"), "a")
	v = settings.NameServerAddrs.With(v, []string{"names"})
	cfg := &Config{Settings: v, Allowed: []netip.Prefix{netip.MustParsePrefix("192.0.2.128/25")}}
	return &Env{
		FS: memfs.New(), Dir: "/store", Addr: "192.0.2.1:1", Config: func() *Config { return cfg }, Logger: slog.New(slog.DiscardHandler),
		Addresses: new(memberaddr.Book),
		Invoke: func(_ context.Context, _ string, req *remoting.Command) (*remoting.Command, error) {
			return answer(req)
		},
	}
}

func fencedNode(env *Env) *Node {
	n := &Node{env: *env, group: openGroup(env)}
	n.version.load(env)
	n.state.Store(new(roleState))
	return n
}

func TestOnlyTheOwnClusterIsAdmitted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var down error
		env := testEnv(func(*remoting.Command) (*remoting.Command, error) {
			return handler.BodyResponse(&remoting.ClusterInfo{
				ClusterAddrTable: map[string][]string{"C": {"a", "b"}, "Other": {"c"}},
				BrokerAddrTable: map[string]remoting.BrokerData{
					"a": {BrokerAddrs: map[int64]string{0: "192.0.2.1:1", 1: "192.0.2.2:1"}},
					"b": {BrokerAddrs: map[int64]string{0: "192.0.2.3:1"}},
					"c": {BrokerAddrs: map[int64]string{1: "192.0.2.4:1"}},
				},
			}), down
		})
		check := func(want map[string]bool) {
			t.Helper()
			for ip, want := range want {
				if _, got := openGroup(env).at(t.Context(), netip.MustParseAddr(ip), ""); got != want {
					t.Errorf("%s admitted: %v", ip, got)
				}
			}
		}
		check(map[string]bool{"::ffff:192.0.2.2": true, "192.0.2.3": true, "192.0.2.200": true, "192.0.2.4": false, "192.0.2.5": false})
		down = io.EOF // members of the group are remembered across a restart
		check(map[string]bool{"192.0.2.2": true, "192.0.2.3": false})
	})
}

// An operator may remove replicas.json and leave its backup.
func TestRemovedListOfReplicasStaysRemoved(t *testing.T) {
	env := testEnv(nil)
	g := openGroup(env)
	g.update(view{Members: map[int64]string{1: "gone"}})
	g.update(view{Members: map[int64]string{1: "gone", 2: "slave"}})
	if err := vfs.WriteFileAtomic(env.FS, statefile.Replicas.PathIn(env.Dir), []byte("{damaged")); err != nil {
		t.Fatal(err)
	}
	var logged strings.Builder
	env.Logger = slog.New(slog.NewTextHandler(&logged, nil))
	if got := openGroup(env).view.Members; got[1] != "gone" {
		t.Errorf("the backup of a damaged file gives %v", got)
	}
	if !strings.Contains(logged.String(), statefile.Replicas.PathIn(env.Dir)) {
		t.Errorf("the damage is not reported: %q", logged.String())
	}
	if err := env.FS.Remove(statefile.Replicas.PathIn(env.Dir)); err != nil {
		t.Fatal(err)
	}
	if got := openGroup(env).view.Members; len(got) != 0 {
		t.Errorf("without the file the members are %v", got)
	}
}

func TestListOfReplicasSurvivesACrashAtEveryWrite(t *testing.T) {
	for k, crashed := 0, true; crashed; k++ {
		env, mem := testEnv(nil), memfs.NewCrashable(1)
		env.FS = mem
		openGroup(env).update(view{Members: map[int64]string{1: "old"}})
		disk := faultfs.CrashAt(mem, k)
		env.FS = disk
		openGroup(env).update(view{Members: map[int64]string{1: "old", 2: "new"}})
		crashed = disk.Crashed()
		for _, policy := range memfs.Policies() {
			env.FS = mem.CrashClone(policy, int64(k))
			if got := openGroup(env).view.Members; got[1] != "old" || !crashed && got[2] != "new" {
				t.Fatalf("crash at %d, %v: %v", k, policy, got)
			}
		}
	}
}

// replicas 19
func TestMemberIsAdmittedFromEachOfItsAddresses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		env := testEnv(func(req *remoting.Command) (*remoting.Command, error) {
			switch req.Code {
			case remoting.ReqGetBrokerConfig: // of a Java slave
				resp := handler.Success()
				resp.Body = []byte("brokerClusterName=C\nbrokerName=a\nbrokerIP2=198.51.100.3\nhaListenPort=2\n")
				return resp, nil
			case remoting.ReqExchangeBrokerHAInfo:
				return handler.Success(), nil
			}
			resp := handler.BodyResponse(&remoting.ClusterInfo{
				ClusterAddrTable: map[string][]string{"C": {"a"}},
				BrokerAddrTable:  map[string]remoting.BrokerData{"a": {BrokerAddrs: map[int64]string{1: "192.0.2.2:1", 2: "192.0.2.3:1"}}},
			})
			resp.Ext.Set(ownfield.Members, `[{"addr":"192.0.2.2:1","haAddr":"198.51.100.2:2","registeredFrom":"203.0.113.2"}]`)
			return resp, nil
		})
		signedFrom := netip.MustParseAddr("203.0.113.4")
		n := fencedNode(env)
		n.Introduce(remoting.Fields{
			{Name: ownfield.Members, Value: `[{"addr":"192.0.2.4:1","haAddr":"198.51.100.4:2","from":"203.0.113.5"}]`}, {Name: ownfield.MemberID, Value: "3"},
		}, signedFrom)
		for ip, want := range map[string]bool{
			"198.51.100.2": true, "203.0.113.2": true, "198.51.100.3": true, "198.51.100.4": true, "203.0.113.4": true, "203.0.113.5": false,
		} {
			members, admitted := n.group.at(t.Context(), netip.MustParseAddr(ip), "")
			if admitted != want || (len(members) == 1) != want {
				t.Errorf("%s: %v, %v", ip, members, admitted)
			}
		}
		env.Addresses = new(memberaddr.Book)
		openGroup(env)
		if got := env.Addresses.Get("192.0.2.4:1"); got.From != signedFrom || got.HAAddr != "198.51.100.4:2" {
			t.Errorf("after a restart: %+v", got)
		}
	})
}

func TestRetiredMemberIsNoLongerAdmitted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		env := testEnv(func(*remoting.Command) (*remoting.Command, error) { return nil, io.EOF })
		n := fencedNode(env)
		n.background = newTasks()
		n.group.update(view{Members: map[int64]string{2: "192.0.2.2:1", 3: "192.0.2.3:1"}})
		n.SetMembers(map[string]int64{env.Addr: 1, "192.0.2.3:1": 3})
		synctest.Wait()
		for ip, want := range map[string]bool{"192.0.2.2": false, "192.0.2.3": true} {
			if _, got := openGroup(env).at(t.Context(), netip.MustParseAddr(ip), ""); got != want {
				t.Errorf("%s admitted: %v", ip, got)
			}
		}
	})
}

func TestRetiredMemberIsForgottenForGood(t *testing.T) {
	const former, slave, twin = "192.0.2.2:1", "192.0.2.3:1", "192.0.2.4:1"
	env := testEnv(func(*remoting.Command) (*remoting.Command, error) { return nil, io.EOF })
	disk := faultfs.New(env.FS)
	env.FS, env.Log = disk, rangeLog{}
	n := fencedNode(env)
	n.group.update(view{Members: map[int64]string{0: former, 1: slave}})
	n.NoteAddresses(twin, "192.0.2.4:2") // it has had the slave's id
	retire := func(addr string, wantKnown, wantErr bool, wantSlaves int) {
		t.Helper()
		if known, err := n.Retire(t.Context(), addr); known != wantKnown || (err != nil) != wantErr {
			t.Fatalf("%s: known %v, %v", addr, known, err)
		}
		if got := len(openGroup(env).view.Members); n.Role().Master && n.Slaves(t.Context()) != wantSlaves || got > wantSlaves {
			t.Fatalf("after %s, %d members are saved; want %d slaves", addr, got, wantSlaves)
		}
	}
	n.state.Store(&roleState{Role: Role{Returning: true}})
	retire(slave, true, true, 2)

	q := newClassicQuorum(env.Log, env.Config)
	q.peakSlaves = 3
	n.state.Store(&roleState{Role: Role{Master: true}, quorum: q})
	retire("192.0.2.9:1", false, false, 3)
	retire(twin, true, false, 2)
	full := disk.Inject(faultfs.Rule{Ops: faultfs.OpCreate, Err: syscall.ENOSPC})
	retire(former, true, true, 2)
	full.Remove()
	retire(former, true, false, 1)
	retire(slave, true, false, 0)
	if n.MissesSlaves() {
		t.Error("the master misses a slave")
	}
}
