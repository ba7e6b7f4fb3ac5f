package replica

import (
	"context"
	"io"
	"log/slog"
	"net/netip"
	"testing"
	"testing/synctest"

	"github.com/gantrymq/gantry/internal/handler"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/remoting"
)

// testEnv is that of the broker a of cluster C. answer stands for the network.
func testEnv(answer func(*remoting.Command) (*remoting.Command, error)) *Env {
	cfg := &Config{Cluster: "C", Name: "a", NameServers: []string{"names"}, Allowed: []netip.Prefix{netip.MustParsePrefix("192.0.2.128/25")}}
	return &Env{
		FS: memfs.New(), Dir: "/store", Addr: "192.0.2.1:1", Config: func() *Config { return cfg }, Logger: slog.New(slog.DiscardHandler),
		Invoke: func(_ context.Context, _ string, req *remoting.Command) (*remoting.Command, error) {
			return answer(req)
		},
	}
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
