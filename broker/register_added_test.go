package broker

import (
	"net/netip"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/testkit/servertest"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/internal/vnet"
	"github.com/gantrymq/gantry/internal/vnet/memnet"
	"github.com/gantrymq/gantry/store"
)

// topicMakers are the requests that make a topic. Each returns its name.
var topicMakers = map[string]func(p *Peer, name string) string{
	"send":      func(p *Peer, name string) string { p.Send(name, 0, "m"); return name },
	"heartbeat": func(p *Peer, name string) string { p.Heartbeat(name, "T"); return metadata.RetryTopic(name) },
	"admin":     func(p *Peer, name string) string { p.CreateTopic(name, 4); return name },
}

// growTable gives the broker a large table of topics, saved and registered.
func (r *rig) growTable() {
	for i := range 2 * metadata.ManyTopics {
		if err := r.b.topics.CreatePopRetry(name("Old", i)); err != nil {
			r.t.Fatal(err)
		}
	}
	r.CreateTopic("Last", 1)
}

func TestNewTopicCostsItsOwnBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const each, mostBytes = 10, 600
		var sent atomic.Int64
		fsys := faultfs.New(memfs.New())
		n := memnet.New()
		host, other := n.Host("10.0.0.1"), n.Host("10.0.0.2")
		n.Tap = func(from, _ netip.AddrPort, data []byte) {
			if from.Addr() == host.Addr() {
				sent.Add(int64(len(data)))
			}
		}
		names := servertest.NameServer(t, other, "10.0.0.2:9876").Addr().String()
		r := startRegistered(t, withNames(host, names), func(o *Options) {
			o.registerPatience = Limit
			o.FS, o.Config.FlushOffsetInterval, o.Config.RegisterPeriod = fsys, time.Hour, time.Minute
		})
		r.growTable()
		client := newClient(t, other)
		for by, create := range topicMakers {
			p := r.newPeer(by)
			sent.Store(0)
			fsys.ResetCounts()
			for i := range each {
				if topic := create(p, name(by, i)); route(t, client, names, topic) == nil {
					t.Errorf("%s has no route", topic)
				}
			}
			if written := fsys.Count(faultfs.OpWrite, "topics.json*").Bytes; written == 0 || max(written, sent.Load()) > each*mostBytes {
				t.Errorf("%d topics by %s: %d bytes written, %d sent", each, by, written, sent.Load())
			}
		}
		r.CreateTopic("admin0", 9)
		if got := route(t, client, names, "admin0").QueueDatas[0].ReadQueueNums; got != 9 {
			t.Errorf("a changed topic has %d queues in its route, want 9", got)
		}
	})
}

// The fake name server rejects 217.
func TestNameServerWithoutSingleTopics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		names := startFakeNames(t, map[string]time.Duration{"a": 0})
		r := startRegistered(t, names.use)
		r.growTable()
		if r.Send("New", 0, "m"); !names.knows("a", "New") {
			t.Error("the name server did not get the whole table")
		}
		synctest.Wait()
		names.mu.Lock()
		clear(names.known)
		names.mu.Unlock()
		if time.Sleep(time.Minute); !names.knows("a", "New") {
			t.Error("the periodic registration of an unchanged table was left out")
		}
	})
}

// BenchmarkNewTopics makes one topic after the other, on disk and with a name server.
// Run it with -benchtime 20000x; it compares the first tenth with the last.
func BenchmarkNewTopics(b *testing.B) {
	for _, by := range []string{"send", "heartbeat"} {
		b.Run("by="+by, func(b *testing.B) {
			r := startRegistered(b, withNames(vnet.OS(), servertest.NameServer(b, vnet.OS(), "127.0.0.1:0").Addr().String()), func(o *Options) {
				o.FS, o.Dir, o.Store = nil, b.TempDir(), store.Options{}
			})
			var p *Peer
			var tenths [10]time.Duration
			b.ResetTimer()
			for i := range b.N {
				if i%1000 == 0 { // a connection has at most 1024 groups
					p = r.newPeer(name("client", i))
				}
				tenths[10*i/b.N] += took(func() { topicMakers[by](p, name("N", i)) })
			}
			b.StopTimer()
			b.ReportMetric(10*float64(tenths[0])/float64(b.N), "first-ns/op")
			b.ReportMetric(10*float64(tenths[9])/float64(b.N), "last-ns/op")
		})
	}
}

func TestDeposedMasterRegistersNoSingleTopic(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		start := func() *groupMember {
			o := g.options(nil, asControlled)
			o.registerPatience = Limit
			return g.startWith(o)
		}
		deposed, master := start(), start()
		deposed.lead(1, 1)
		deposed.growTable()
		master.lead(2, 2) // the other hears nothing of it
		master.CreateTopic("New", 16)
		deposed.Send("New", 0, "from a producer with an old route")
		if got := route(t, master.b.peers, g.names, "New").QueueDatas[0].ReadQueueNums; got != 16 {
			t.Errorf("consumers are told of %d queues, and the master has 16", got)
		}
	})
}
