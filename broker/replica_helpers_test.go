package broker

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/messaging/ops"
	"github.com/gantrymq/gantry/internal/messaging/pop"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/internal/testkit/servertest"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/internal/vnet/memnet"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

const replicaFileSize = 64 << 10

// A replicaGroup is a name server and brokers of one name. They share the loopback address
// of one host of a network in memory.
type replicaGroup struct {
	t     *testing.T
	net   *memnet.Net
	host  *memnet.Host
	names string
	// common has settings that all brokers get, before their own.
	common string
}

// unsynced is the setting under which a power loss takes the end of a log.
const unsynced = " flushDiskType=ASYNC_FLUSH"

// latency is the time that a segment takes in a group's network. Without it, a slave would have
// a message in the instant of its send, and an election would overlap with no request.
const latency = 100 * time.Microsecond

// withGroup runs test in virtual time, with a group that has no broker yet.
func withGroup(t *testing.T, test func(*testing.T, *replicaGroup)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(time.UnixMilli(SendHeader("", 0).BornTimestamp))) // no message is stored before its birth
		g := &replicaGroup{t: t, net: memnet.New()}
		g.net.Latency = func(_, _ *memnet.Host) time.Duration { return latency }
		g.host = g.net.Host("10.0.0.1")
		g.names = servertest.NameServer(t, g.host, "127.0.0.1:0").Addr().String()
		test(t, g)
	})
}

// runWithGroup is withGroup in a subtest.
func runWithGroup(t *testing.T, name string, test func(*testing.T, *replicaGroup)) {
	t.Run(name, func(t *testing.T) { withGroup(t, test) })
}

// A groupMember is a broker of a replicaGroup, with what it has logged.
type groupMember struct {
	*rig
	keptLog
}

// A keptLog holds what a broker has logged.
type keptLog struct {
	mu     sync.Mutex
	logged strings.Builder
}

func (l *keptLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.logged.Write(p)
}

func (l *keptLog) logText() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.logged.String()
}

const (
	asSyncMaster = "brokerRole=SYNC_MASTER"
	asSlave      = "brokerRole=SLAVE brokerId=1"
	asControlled = "enableControllerMode=true"
)

// options are those of a member with settings such as "a=1 b=2". A nil disk is a new one.
func (g *replicaGroup) options(disk *memfs.FS, settings string) Options {
	if disk == nil {
		disk = memfs.NewCrashable(1)
	}
	o := Options{Dir: "/store", Config: NewConfig(), FS: disk, Network: g.host, Store: SmallStore()}
	o.Store.CommitLogFileSize, o.Store.MaxMessageSize = replicaFileSize, replicaFileSize*3/4
	o.Config.ListenPort, o.Config.NameServers, o.Config.SlaveTimeout = 0, []string{g.names}, Limit
	o.Config.Controllers = o.Config.NameServers // never leads, so that a test can play the controller
	servertest.Set(g.t, &o, strings.Fields(g.common+" "+settings)...)
	return o
}

func (g *replicaGroup) start(disk *memfs.FS, settings string) *groupMember {
	g.t.Helper()
	return g.startWith(g.options(disk, settings))
}

func (g *replicaGroup) startWith(o Options) *groupMember {
	g.t.Helper()
	m, err := g.try(o)
	if err != nil {
		g.t.Fatal(err)
	}
	return m
}

func (g *replicaGroup) try(o Options) (*groupMember, error) {
	m := new(groupMember)
	o.Logger = slog.New(slog.NewTextHandler(m, nil))
	b, err := Start(g.t.Context(), o)
	if err != nil {
		return nil, err
	}
	g.t.Cleanup(func() {
		if stopBroker(g.t, b); g.t.Failed() {
			g.t.Logf("log of %s:\n%s", b.addr, m.logText())
		}
	})
	m.rig = &rig{t: g.t, b: b}
	m.Peer = m.newPeer("")
	return m, nil
}

// syncMaster starts a new synchronous master, without the wait for unknown slaves.
func (g *replicaGroup) syncMaster() *groupMember {
	m := g.start(nil, asSyncMaster+" inSyncReplicas=1")
	m.set("inSyncReplicas", "0")
	return m
}

// pair starts a synchronous master with the topic T, and a slave that is connected to it.
func (g *replicaGroup) pair() (master, slave *groupMember) {
	master = g.syncMaster()
	master.CreateTopic("T", 1)
	slave = g.start(nil, asSlave)
	master.awaitSlaves(1)
	return master, slave
}

// stop shuts the broker down and returns its disk.
func (m *groupMember) stop() *memfs.FS {
	stopBroker(m.t, m.b)
	return m.b.opts.FS.(*memfs.FS)
}

// snapshot returns the disk as a power loss now would leave it.
func (m *groupMember) snapshot() *memfs.FS {
	return m.b.opts.FS.(*memfs.FS).CrashClone(memfs.LoseUnsynced)
}

func (m *groupMember) must(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

// until lets time pass until done is true.
func (m *groupMember) until(what string, done func() bool) {
	m.t.Helper()
	for deadline := time.Now().Add(Limit); ; time.Sleep(2 * time.Millisecond) {
		synctest.Wait()
		if done() {
			return
		}
		if time.Now().After(deadline) {
			m.t.Fatalf("waited in vain for %s", what)
		}
	}
}

func (m *groupMember) awaitSlaves(n int) {
	m.t.Helper()
	m.until("the number of slaves", func() bool { return len(m.b.replica.Status().Slaves) == n })
}

func (m *groupMember) awaitLogged(text string) {
	m.t.Helper()
	m.until(text, func() bool { return strings.Contains(m.logText(), text) })
}

func (m *groupMember) awaitBodies(want ...string) {
	m.t.Helper()
	m.until(strings.Join(want, ","), func() bool { return slices.Equal(m.Bodies("T", 0, 0), want) })
}

func (m *groupMember) awaitOffset(want int64) {
	m.t.Helper()
	m.until("the consumer offset", func() bool {
		got, ok := m.b.offsets.Query("CG", "T", 0)
		return ok && got == want
	})
}

// routedMaster returns the address that the name server has for the master.
func (m *groupMember) routedMaster() string {
	resp, err := m.b.peers.Invoke(m.t.Context(), m.b.config().NameServers[0], remoting.NewRequest(remoting.ReqGetBrokerClusterInfo, nil))
	m.must(err)
	return Body(m.t, resp, new(remoting.ClusterInfo)).BrokerAddrTable["broker-a"].BrokerAddrs[0]
}

func (m *groupMember) logEnd() int64 {
	_, end := m.b.store.Range()
	return int64(end)
}

func (m *groupMember) logBytes() (all []byte) {
	first, _ := m.b.store.Range()
	for buf := make([]byte, replicaFileSize); ; {
		part, _ := m.b.store.Replication().Read(first+message.PhysicalOffset(len(all)), buf)
		if len(part) == 0 {
			return all
		}
		all = append(all, part...)
	}
}

func (m *groupMember) awaitLogOf(other *groupMember) {
	m.t.Helper()
	m.until("equal logs", func() bool { return m.logEnd() == other.logEnd() && bytes.Equal(m.logBytes(), other.logBytes()) })
}

// fill writes about that many log files to the topic F.
func (m *groupMember) fill(files int) {
	m.t.Helper()
	for range files * 7 {
		m.Send("F", 0, strings.Repeat("x", 9000))
	}
}

// sendCode sends to the topic T and returns the code of the answer.
func (m *groupMember) sendCode(text string, props ...string) int32 {
	m.t.Helper()
	return m.Call(remoting.ReqSendMessageV2, SendHeader("T", 0, props...), []byte(text)).Code
}

// sendOneway stores a message without waiting for a slave.
func (m *groupMember) sendOneway(text string) {
	m.t.Helper()
	sent := message.Message{Topic: "T", Body: []byte(text)}
	_, err := m.b.ops.Send(m.t.Context(), &ops.SendRequest{Message: sent, Template: "TBW102", Queues: 4, Oneway: true})
	m.must(err)
}

// wantSlaveTimeout checks the response to a client's send that no slave acknowledges.
func (m *groupMember) wantSlaveTimeout(code int32, h remoting.Header, body []byte) {
	m.t.Helper()
	if why := m.Refused(remoting.CodeServiceNotAvailable, code, h, body); !strings.HasPrefix(why, "FLUSH_SLAVE_TIMEOUT: ") {
		m.t.Errorf("the remark is %q", why)
	}
}

// rawSlave connects to the replication port and writes first.
func (m *groupMember) rawSlave(first []byte) net.Conn {
	m.t.Helper()
	c, err := m.b.opts.Network.Dial(m.t.Context(), "tcp", m.b.haAddr())
	m.must(err)
	m.t.Cleanup(func() { _ = c.Close() })
	m.must(c.SetDeadline(time.Now().Add(Limit / 2)))
	_, err = c.Write(first)
	m.must(err)
	return c
}

func classicReport(end int64) []byte { return binary.BigEndian.AppendUint64(nil, uint64(end)) }

// readFrame reads a frame of the classic stream.
func (m *groupMember) readFrame(c net.Conn) (at int64, data []byte) {
	m.t.Helper()
	var head struct {
		At   int64
		Size int32
	}
	m.must(binary.Read(c, binary.BigEndian, &head))
	data = make([]byte, head.Size)
	_, err := io.ReadFull(c, data)
	m.must(err)
	return head.At, data
}

// awaitClosed returns how many bytes came until the broker closed c.
func (m *groupMember) awaitClosed(c net.Conn) int64 {
	m.t.Helper()
	n, err := io.Copy(io.Discard, c)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		m.t.Fatal("the connection stays open")
	}
	return n
}

// lead, follow and agree play the controller.
func (m *groupMember) lead(id int64, epoch int32) {
	m.t.Helper()
	m.must(m.b.replica.BecomeMaster(m.t.Context(), id, epoch, 100*epoch, []int64{id}))
}

func (m *groupMember) follow(id int64, master *groupMember) {
	m.t.Helper()
	m.must(m.b.replica.BecomeSlave(m.t.Context(), id, master.b.replica.Role().Epoch, master.b.addr))
}

func (m *groupMember) agree(want ...int64) {
	m.t.Helper()
	m.until("a proposal", func() bool {
		epoch, setEpoch, set, ok := m.b.replica.Propose()
		if ok {
			m.b.replica.Agreed(epoch, setEpoch+1, set)
		}
		return slices.Equal(set, want)
	})
}

// controlledPair starts the master 1 with the topic T, and the slave 2 in its in-sync set.
func (g *replicaGroup) controlledPair() (a, b *groupMember) {
	a, b = g.start(nil, asControlled), g.start(nil, asControlled)
	a.lead(1, 1)
	a.CreateTopic("T", 1)
	b.follow(2, a)
	a.agree(1, 2)
	b.until("the first frame", func() bool { return len(b.b.replica.Epochs()) > 0 })
	return a, b
}

func (m *groupMember) set(name, value string) {
	m.t.Helper()
	m.must(m.b.UpdateSettings(m.t.Context(), remoting.Fields{{Name: name, Value: value}}))
}

func (m *groupMember) popOne(invisible time.Duration) popwire.Message {
	m.t.Helper()
	res, err := m.b.ops.Pop(m.t.Context(), pop.Request{Group: "CG", Topic: "T", QueueID: -1, MaxMessages: 1, Invisible: invisible, Wait: Limit})
	if err != nil || len(res.Messages) != 1 {
		m.t.Fatalf("pop: %d messages, %v", len(res.Messages), err)
	}
	return res.Messages[0]
}

// remove deletes files and whole directories of the store on disk.
func (m *groupMember) remove(disk *memfs.FS, names ...string) {
	m.t.Helper()
	for _, name := range names {
		entries, _ := disk.List(path.Join("/store", name)) // a file has none
		for _, e := range entries {
			m.remove(disk, path.Join(name, e.Name))
		}
		m.must(disk.Remove(path.Join("/store", name)))
	}
}
