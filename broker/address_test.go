package broker

import (
	"errors"
	"net"
	"strconv"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/internal/testkit/servertest"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/remoting"
)

// routedAt returns the master that a name server gives out, or "".
func (g *replicaGroup) routedAt(names string) string {
	g.t.Helper()
	if r := route(g.t, newClient(g.t, g.host), names, "TBW102"); r != nil {
		return r.BrokerDatas[0].BrokerAddrs[0]
	}
	return ""
}

// Testcontainers classes set brokerIP1 and listenPort once they know the published port.
func TestPublishedPort(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		disk := memfs.New()
		m := g.start(disk, "brokerRole=ASYNC_MASTER") // as in RocketMQ's own broker.conf
		m.set("brokerIP1", "127.0.0.9")
		m.set("listenPort", "1")
		if got := g.routedAt(g.names); got != "127.0.0.9:1" || m.b.Addr() != got || m.b.Settings().Value("listenPort") != "1" {
			t.Errorf("the route has %s, the broker %s", got, m.b.Addr())
		}
		m.OK(remoting.ReqUpdateBrokerConfig, nil, remoting.AppendProperties(nil, remoting.Fields{{Name: "listenPort", Value: "1"}}))
		m.Send("T", 0, "m")
		for _, bad := range []string{"brokerIP1=", "brokerIP1=0.0.0.0", "brokerIP1=host:1", "brokerIP2=a b", "listenPort=65536", "namesrvAddr="} {
			m.Refused(remoting.CodeInvalidParameter, remoting.ReqUpdateBrokerConfig, nil, []byte(bad))
		}
		stopBroker(t, m.b)
		if replica.HadReplicas(disk, "/store") {
			t.Error("the broker took its former address for a replica")
		}

		m = g.start(disk, "brokerRole=ASYNC_MASTER")
		if got := g.routedAt(g.names); got != "127.0.0.9:1" || m.b.ListenPort() == 1 {
			t.Errorf("after a restart the route has %s, and the broker listens on port %d", got, m.b.ListenPort())
		}
		if sent := m.Send("T", 0, "m"); !strings.HasPrefix(sent.MsgID, "7F00000900000001") {
			t.Errorf("message id %s", sent.MsgID)
		}
		port := strconv.Itoa(m.b.ListenPort())
		m.set("listenPort", port)
		if got := g.routedAt(g.names); got != "127.0.0.9:"+port || m.b.Settings().Value("advertisedPort") != "0" {
			t.Errorf("back on its own port the route has %s", got)
		}
	})
}

func TestAddressThatMustNotChange(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		request := remoting.Fields{{Name: "listenPort", Value: "1"}}
		if err := g.start(nil, "configBlackList=listenPort").b.UpdateSettings(t.Context(), request); !errors.Is(err, settings.ErrBlackListed) {
			t.Errorf("in the black list: %v", err)
		}
		r := startRig(t, func(o *Options) {
			o.Network, o.Config.EnableControllerMode, o.Config.Controllers = g.host, true, []string{g.names}
		})
		if err := r.b.UpdateSettings(t.Context(), request); !errors.Is(err, settings.ErrNotLive) {
			t.Errorf("under a controller: %v", err)
		}
	})
}

// RocketMQ's operator sets namesrvAddr when the name servers are scaled or rescheduled.
func TestNameServersChange(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		other := servertest.NameServer(t, g.host, "127.0.0.1:0").Addr().String()
		m := g.start(nil, "")
		m.set("namesrvAddr", g.names+";"+other)
		if a, b := g.routedAt(g.names), g.routedAt(other); a != m.b.Addr() || b != a {
			t.Errorf("the name servers have %q and %q", a, b)
		}
		// The second name server stays in the list under another name.
		_, port, _ := net.SplitHostPort(other)
		m.set("namesrvAddr", "[::ffff:127.0.0.1]:"+port)
		m.until("the farewell", func() bool { return g.routedAt(g.names) == "" })
		m.until("the registration", func() bool { return g.routedAt(other) == m.b.Addr() })
		m.Send("New", 0, "m")
		if got := g.routedAt(g.names); got != "" {
			t.Errorf("the name server that was removed has %s again", got)
		}
	})
}

func TestOwnNameServerStays(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		o := g.options(nil, "namesrvAddr=")
		o.OwnNameServer = g.names
		m := g.startWith(o)
		other := servertest.NameServer(t, g.host, "127.0.0.1:0").Addr().String()
		m.set("namesrvAddr", other+";"+strings.Replace(g.names, "127.0.0.1", "localhost", 1))
		if got := m.b.Settings().Value("namesrvAddr"); got != g.names+";"+other || g.routedAt(other) != m.b.Addr() {
			t.Errorf("namesrvAddr=%s", got)
		}
	})
}
