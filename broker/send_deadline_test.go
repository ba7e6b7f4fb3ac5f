package broker

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// defaultTimeouts undoes the long slaveTimeout that a replicaGroup gives its members.
const defaultTimeouts = " slaveTimeout=3000"

// startWithSlowLog starts a broker. Each sync of its commit log takes as long as the result says.
func (g *replicaGroup) startWithSlowLog(settings string) (*groupMember, *atomic.Int64) {
	o, syncTime := g.options(nil, settings), new(atomic.Int64)
	disk := faultfs.New(o.FS)
	o.FS, o.Store.Flush = disk, store.FlushSync
	m := g.startWith(o)
	disk.Inject(faultfs.Rule{
		Ops:   faultfs.OpSync | faultfs.OpMapFlush,
		Match: func(call faultfs.Call) bool { return strings.Contains(call.Name, "commitlog/") },
		Hook:  func(faultfs.Call) { time.Sleep(time.Duration(syncTime.Load())) },
	})
	g.t.Cleanup(func() { syncTime.Store(0) })
	return m, syncTime
}

// addHangingSlave makes sends wait for a slave that never acknowledges.
func (m *groupMember) addHangingSlave() {
	m.set("inSyncReplicas", "2")
	m.rawSlave(classicReport(m.logEnd()))
	m.awaitSlaves(1)
}

// wantFailureInTime checks that a send fails while Java's producer, which has 3 s, can still try another broker.
func (m *groupMember) wantFailureInTime(req *remoting.Command, cause string) {
	m.t.Helper()
	began := time.Now()
	resp, err := m.Invoke(m.t.Context(), req)
	m.must(err)
	if took := time.Since(began); resp.Code != remoting.CodeServiceNotAvailable || !strings.HasPrefix(resp.Remark, cause) || took > 2500*time.Millisecond {
		m.t.Errorf("after %v: %v, want %s", took, resp, cause)
	}
}

func TestSendFailsInTimeForARetry(t *testing.T) {
	for name, c := range map[string]struct {
		syncTime   time.Duration
		slaveHangs bool
		cause      string
	}{
		"the slave hangs":                   {0, true, "FLUSH_SLAVE_TIMEOUT"},
		"the slave hangs after a slow sync": {time.Second, true, "FLUSH_SLAVE_TIMEOUT"},
		"the disk hangs":                    {10 * time.Second, false, "FLUSH_DISK_TIMEOUT"},
		"both hang":                         {10 * time.Second, true, "FLUSH_DISK_TIMEOUT"},
	} {
		runWithGroup(t, name, func(t *testing.T, g *replicaGroup) {
			m, syncTime := g.startWithSlowLog(asSyncMaster + " inSyncReplicas=1" + defaultTimeouts)
			m.CreateTopic("Windowed", 1, func(h *remoting.CreateTopicRequest) { h.Attributes = "+dedup.seconds=300" })
			m.Send("T", 0, "first")
			if c.slaveHangs {
				m.addHangingSlave()
			}
			syncTime.Store(int64(c.syncTime))
			m.wantFailureInTime(SendOf("T", 0, "in a run"), c.cause)
			m.wantFailureInTime(SendOf("Windowed", 0, "alone"), c.cause)
		})
	}
}

func TestSendOnASlowDiskSucceeds(t *testing.T) {
	for settings, takes := range map[string]time.Duration{
		defaultTimeouts: 2 * time.Second,
		defaultTimeouts + " syncFlushTimeout=10000": 8 * time.Second,
		"slaveTimeout=4000":                         4 * time.Second,
	} {
		runWithGroup(t, settings, func(t *testing.T, g *replicaGroup) {
			m, syncTime := g.startWithSlowLog(settings)
			m.Send("T", 0, "first")
			syncTime.Store(int64(takes))
			began := time.Now()
			if code := m.sendCode("slow"); code != remoting.CodeSuccess || time.Since(began) < takes {
				t.Errorf("got the code %d after %v", code, time.Since(began))
			}
		})
	}
}

// The controller drops the slave before the send's time is over.
func TestSendOutlastsAHangingSlaveUnderAController(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		_, settings := g.startController()
		settings += defaultTimeouts
		master := g.start(nil, settings)
		master.awaitMastership()
		g.start(nil, settings)
		master.sendTwoCopies("one")
		_, syncTime := g.startWithSlowLog(settings)
		time.Sleep(10 * time.Second) // it joins the in-sync set
		syncTime.Store(int64(10 * time.Second))
		began := time.Now()
		if code := master.sendCode("two"); code != remoting.CodeSuccess || time.Since(began) < time.Second {
			t.Errorf("got the code %d after %v", code, time.Since(began))
		}
	})
}
