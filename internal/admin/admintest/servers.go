package admintest

import (
	"context"
	"io"
	"log/slog"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/broker"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/internal/vnet"
	"github.com/gantrymq/gantry/internal/vnet/memnet"
	"github.com/gantrymq/gantry/namesrv"
)

// NewNetwork returns a machine in memory that has only its loopback addresses. A benchmark gets
// the operating system's network, whose cost it measures too.
func NewNetwork(t testing.TB) vnet.Network {
	if _, measures := t.(*testing.B); measures {
		return vnet.OS()
	}
	return memnet.New().Host()
}

// A Pair is a name server with one broker and no topics. It is for the tests of
// package admin and the console. They do not use gantrytest, because that package imports both.
type Pair struct {
	NameServer, Addr string
	Broker           *broker.Broker
	Network          vnet.Network
}

// StartPair starts a pair whose broker has these settings, each "name=value".
func StartPair(t testing.TB, settings ...string) Pair {
	network := NewNetwork(t)
	names := startNameServer(t, network)
	b := startBroker(t, network, names, "broker-a", settings)
	return Pair{names, b.Addr(), b, network}
}

// StartBroker adds a broker to the pair's cluster.
func (p Pair) StartBroker(t testing.TB, name string, settings ...string) *broker.Broker {
	return startBroker(t, p.Network, p.NameServer, name, settings)
}

// StartLoggingBroker is StartBroker for a broker that writes its warnings to log.
func (p Pair) StartLoggingBroker(t testing.TB, name string, log io.Writer) *broker.Broker {
	return startBroker(t, p.Network, p.NameServer, name, nil, func(o *broker.Options) {
		o.Logger = slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelWarn}))
	})
}

func startNameServer(t testing.TB, network vnet.Network) (addr string) {
	names, err := namesrv.Start(t.Context(), namesrv.Options{Listen: "127.0.0.1:0", Network: network})
	must(t, err)
	t.Cleanup(func() { must(t, names.Shutdown(context.Background())) })
	return names.Addr().String()
}

func startBroker(t testing.TB, network vnet.Network, nameServer, name string, settings []string, changes ...func(*broker.Options)) *broker.Broker {
	o := broker.Options{Dir: "/" + name, FS: memfs.New(), Network: network, Config: broker.NewConfig()}
	o.Config.BrokerName, o.Config.ListenPort, o.Config.NameServers = name, 0, []string{nameServer}
	o.Store.CommitLogFileSize, o.Store.ConsumeQueueFileSize, o.Store.IndexSlots, o.Store.IndexEntries = 1<<20, 2000, 100, 4000
	for _, setting := range settings {
		name, value, _ := strings.Cut(setting, "=")
		must(t, o.Set(name, value))
	}
	for _, change := range changes {
		change(&o)
	}
	b, err := broker.Start(t.Context(), o)
	must(t, err)
	t.Cleanup(func() { must(t, b.Shutdown(context.Background())) })
	return b
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
