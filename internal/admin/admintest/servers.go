package admintest

import (
	"context"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/broker"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/namesrv"
)

// A Pair is a name server with one broker and no topics. It is for the internal tests of
// the console, which cannot use gantrytest because that package imports the console.
type Pair struct {
	NameServer, Addr string
	Broker           *broker.Broker
}

// StartPair starts a pair whose broker has these settings, each "name=value".
func StartPair(t testing.TB, settings ...string) Pair {
	names := startNameServer(t)
	b := startBroker(t, names, "broker-a", settings)
	return Pair{names, b.Addr(), b}
}

// StartBroker adds a broker to the pair's cluster.
func (p Pair) StartBroker(t testing.TB, name string, settings ...string) *broker.Broker {
	return startBroker(t, p.NameServer, name, settings)
}

func startNameServer(t testing.TB) (addr string) {
	names, err := namesrv.Start(t.Context(), namesrv.Options{Listen: "127.0.0.1:0"})
	must(t, err)
	t.Cleanup(func() { must(t, names.Shutdown(context.Background())) })
	return names.Addr().String()
}

func startBroker(t testing.TB, nameServer, name string, settings []string) *broker.Broker {
	o := broker.Options{Dir: "/" + name, FS: memfs.New(), Config: broker.NewConfig()}
	o.Config.BrokerName, o.Config.ListenPort, o.Config.NameServers = name, 0, []string{nameServer}
	o.Store.CommitLogFileSize, o.Store.ConsumeQueueFileSize, o.Store.IndexSlots, o.Store.IndexEntries = 1<<20, 2000, 100, 4000
	for _, setting := range settings {
		name, value, _ := strings.Cut(setting, "=")
		must(t, o.Set(name, value))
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
