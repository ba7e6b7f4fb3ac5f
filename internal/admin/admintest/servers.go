package admintest

import (
	"io"
	"log/slog"
	"testing"

	"github.com/gantrymq/gantry/broker"
	"github.com/gantrymq/gantry/internal/testkit/servertest"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/internal/vnet"
	"github.com/gantrymq/gantry/internal/vnet/memnet"
)

// NewNetwork returns a machine in memory that has only its loopback addresses. A benchmark gets
// the operating system's network, whose cost it measures too.
func NewNetwork(t testing.TB) vnet.Network {
	if _, measures := t.(*testing.B); measures {
		return vnet.OS()
	}
	return memnet.New().Host()
}

// A Pair is a name server with one broker and no topics. Unlike that of gantrytest,
// it does not link the whole server.
type Pair struct {
	NameServer, Addr string
	Broker           *broker.Broker
	Network          vnet.Network
}

// StartPair starts a pair whose broker has these settings, each "name=value".
func StartPair(t testing.TB, settings ...string) Pair {
	return StartPairOn(t, NewNetwork(t), settings...)
}

// StartPairOn is StartPair on a machine that the test has already.
func StartPairOn(t testing.TB, network vnet.Network, settings ...string) Pair {
	p := Pair{NameServer: servertest.NameServer(t, network, "127.0.0.1:0").Addr().String(), Network: network}
	p.Broker = p.StartBroker(t, "broker-a", settings...)
	p.Addr = p.Broker.Addr()
	return p
}

// StartBroker adds a broker to the pair's cluster.
func (p Pair) StartBroker(t testing.TB, name string, settings ...string) *broker.Broker {
	return servertest.Start(t, broker.Start, BrokerOptions(t, p.Network, p.NameServer, name, settings...))
}

// StartLoggingBroker is StartBroker for a broker that writes its warnings to log.
func (p Pair) StartLoggingBroker(t testing.TB, name string, log io.Writer) *broker.Broker {
	o := BrokerOptions(t, p.Network, p.NameServer, name)
	o.Logger = slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelWarn}))
	return servertest.Start(t, broker.Start, o)
}

// BrokerOptions are those of a broker on a free port, with small files in memory and these settings, each "name=value".
func BrokerOptions(t testing.TB, network vnet.Network, nameServer, name string, settings ...string) broker.Options {
	o := broker.Options{Dir: "/" + name, FS: memfs.New(), Network: network, Config: broker.NewConfig()}
	o.Config.BrokerName, o.Config.ListenPort, o.Config.NameServers = name, 0, []string{nameServer}
	o.Store.CommitLogFileSize, o.Store.ConsumeQueueFileSize, o.Store.IndexSlots, o.Store.IndexEntries = 1<<20, 2000, 100, 4000
	servertest.Set(t, &o, settings...)
	return o
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
