// Package gantrytest runs a name server and a broker inside a Go test, for
// programs that use a RocketMQ client:
//
//	func TestOrders(t *testing.T) {
//		pair := gantrytest.Start(t)
//		pair.CreateTopic(gantrytest.Topic{Name: "Orders", Queues: 4})
//		p, err := rocketmq.NewProducer(producer.WithNameServer([]string{pair.NameServer}))
//		…
//
// Both listen on free ports of 127.0.0.1, keep their files in a temporary
// directory, and stop with the test without leaving a goroutine.
package gantrytest

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"testing"
	"time"

	"github.com/gantrymq/gantry/broker"
	"github.com/gantrymq/gantry/internal/server"
	"github.com/gantrymq/gantry/internal/vnet"
	"github.com/gantrymq/gantry/namesrv"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// Options change what Start does by default. The zero value is fine.
type Options struct {
	// Dir is the broker's data directory; "" is a temporary one.
	Dir string
	// Properties are settings of the broker and its store under RocketMQ's
	// names, for instance "autoCreateTopicEnable": "false".
	Properties map[string]string
	// Apply is the path of a file for "gantry apply", such as the one of production. Its users
	// are created only with access control. [Pair.CreateTopic] and [Pair.CreateGroup] override its values.
	Apply string
	// AccessControl makes the broker check users and their rights. It begins with
	// Pair.Root; [Pair.CreateUser] adds others.
	AccessControl bool
	// Store are the options of the store. By default its files are small, no send waits for
	// a sync, and a disk that is nearly full neither rejects sends nor loses messages.
	Store store.Options
	// Logger receives the servers' logs; nil discards them.
	Logger *slog.Logger
	// Network is for this module's tests. nil is the operating system's network.
	Network vnet.Network
}

// Pair is a running name server and a broker registered with it.
type Pair struct {
	NameServer string // host:port, what remoting clients need
	Addr       string // of the broker, host:port
	GRPC       string // the endpoint for gRPC clients, host:port
	Broker     *broker.Broker
	Names      *namesrv.Server
	// Root is the super user of Options.AccessControl or initAuthenticationUser; nil if there is none.
	Root *User

	tb       testing.TB
	network  vnet.Network
	hasUsers bool
	// These are the topics and groups as Options.Apply has left them.
	appliedTopics map[string]remoting.TopicConfig
	appliedGroups map[string]remoting.GroupConfig
}

// requestTimeout bounds a request of the pair's own, and its stop. Tests run on busy machines.
const requestTimeout = time.Minute

// Start starts a pair that stops when the test ends. Failures end the test.
func Start(tb testing.TB, opts ...Options) *Pair {
	tb.Helper()
	var o Options
	if len(opts) > 0 {
		o = opts[0]
	}
	if o.Dir == "" {
		o.Dir = tb.TempDir()
	}
	if o.Store.CommitLogFileSize == 0 {
		o.Store.CommitLogFileSize = 16 << 20
	}
	if o.Store.ConsumeQueueFileSize == 0 {
		o.Store.ConsumeQueueFileSize = 200_000
	}
	if o.Store.IndexSlots == 0 {
		o.Store.IndexSlots, o.Store.IndexEntries = 10_000, 40_000
	}
	o.Store.Flush = cmp.Or(o.Store.Flush, store.FlushAsync)
	o.Store.DiskWarningPercent = cmp.Or(o.Store.DiskWarningPercent, 100)
	o.Store.DiskCleanForciblyPercent = cmp.Or(o.Store.DiskCleanForciblyPercent, 100)
	bo := broker.Options{Dir: o.Dir, Config: broker.NewConfig(), Store: o.Store, Logger: o.Logger, Disposable: true}
	bo.Config.ListenPort = 0
	properties := make(map[string]string)
	if o.AccessControl {
		maps.Copy(properties, accessControl)
	}
	maps.Copy(properties, o.Properties)
	for name, value := range properties {
		if err := bo.Set(name, value); err != nil {
			tb.Fatalf("setting of the broker: %s: %v", name, err)
		}
	}
	_, ownList := o.Properties["namesrvAddr"]
	process := server.New(server.Options{
		NameServer: &namesrv.Options{Listen: "127.0.0.1:0", Logger: o.Logger}, Broker: &bo, KeepNameServers: ownList, Network: o.Network,
	})
	err := process.Start(tb.Context())
	s := process.Servers()
	if s.NameServer == nil {
		tb.Fatalf("start a name server: %v", err)
	}
	p := &Pair{NameServer: s.NameServer.Addr().String(), Names: s.NameServer, Broker: s.Broker, tb: tb, network: o.Network}
	p.Root, p.hasUsers = rootOf(bo.Config.Access.InitUser), bo.Config.Access.Authentication || bo.Config.Access.Authorization
	tb.Cleanup(p.Stop)
	if err != nil {
		tb.Fatalf("start a broker: %v", err)
	}
	p.Addr, p.GRPC = p.Broker.Addr(), p.Broker.GRPCAddr()
	if o.Apply != "" {
		p.apply(o.Apply)
	}
	return p
}

// Stop stops the pair before the test ends. It may be called more than once.
func (p *Pair) Stop() {
	p.tb.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	// A test may have put a restarted server into the pair.
	for _, err := range (server.Servers{NameServer: p.Names, Broker: p.Broker}).Shutdown(ctx) {
		p.tb.Errorf("%v", err)
	}
}
