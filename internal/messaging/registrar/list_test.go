package registrar

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/rpc/nameservers"
	"github.com/gantrymq/gantry/internal/testkit/servertest"
	"github.com/gantrymq/gantry/internal/vnet/memnet"
	"github.com/gantrymq/gantry/remoting"
)

// The name has no address at the start, then two, and then one of them is replaced.
func TestRegistersWithEachAddressOfAName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host := memnet.New().Host()
		servers := make(map[string]string) // where the addresses of the name lead
		for _, ip := range []string{"192.0.2.1", "192.0.2.2", "192.0.2.3"} {
			servers[ip+":9876"] = servertest.NameServer(t, host, "127.0.0.1:0").Addr().String()
		}
		var answer atomic.Pointer[[]netip.Addr]
		answer.Store(new([]netip.Addr))
		startRigWith(t, host, limit, []string{"names:9876"}, func(env *Env) {
			env.Resolver = nameservers.NewResolver(func(context.Context, string) ([]netip.Addr, error) { return *answer.Load(), nil }, nil)
			env.Resolver.Interval = time.Millisecond
			env.Client.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
				if servers[addr] == "" {
					return nil, errors.New("no such host")
				}
				return host.Dial(ctx, network, servers[addr])
			}
		})
		knows := func(ip string) bool {
			var info remoting.ClusterInfo
			ask(t, host, servers[ip+":9876"], nameservers.ClusterRequest(), &info)
			return nameservers.Master(&info, "b") != ""
		}
		answer.Store(&[]netip.Addr{netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("192.0.2.2")})
		waitFor(t, func() bool { return knows("192.0.2.1") && knows("192.0.2.2") })
		answer.Store(&[]netip.Addr{netip.MustParseAddr("192.0.2.2"), netip.MustParseAddr("192.0.2.3")})
		waitFor(t, func() bool { return !knows("192.0.2.1") && knows("192.0.2.2") && knows("192.0.2.3") })
	})
}
