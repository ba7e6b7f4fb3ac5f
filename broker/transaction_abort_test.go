package broker

import (
	"testing"
	"time"

	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/messaging/ops"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

func TestFailedHalfMessageLeavesNoOpenTransaction(t *testing.T) {
	for name, slaveHangs := range map[string]bool{"the slave hangs": true, "the disk hangs": false} {
		runWithGroup(t, name, func(t *testing.T, g *replicaGroup) {
			const settings = asSyncMaster + " inSyncReplicas=1" + defaultTimeouts
			m, syncTime := g.startWithSlowLog(settings)
			m.CreateTopic("T", 1)
			open := m.Begin("T", "succeeds", "UNIQ_KEY", "same")
			if slaveHangs {
				m.addHangingSlave()
			} else {
				syncTime.Store(int64(30 * time.Second))
			}
			wantOneOpen := func(m *groupMember, after string) {
				t.Helper()
				if stats := m.b.ops.Transactions().Stats(); stats.Open != 1 {
					t.Errorf("after %s: %+v", after, stats)
				}
			}
			props := []string{"TRAN_MSG", "true", "PGROUP", "PG", "UNIQ_KEY", "same"}

			m.wantFailureInTime(SendOf("T", 0, "of a client", props...), "FLUSH_")
			wantOneOpen(m, "a client's send")

			passedOn := SendOf("T", 0, "of a proxy", props...)
			passedOn.Ext.Set(ownfield.Direct, "true")
			began := time.Now()
			if resp, err := m.Invoke(t.Context(), passedOn); err != nil || resp.Code == remoting.CodeSuccess || time.Since(began) >= 3*time.Second {
				t.Errorf("a proxy gets %v, %v after %v", resp, err, time.Since(began))
			}
			wantOneOpen(m, "a proxy's send")

			half := message.Message{Topic: "T", Body: []byte("of the gateway"), Properties: message.NewProperties(props...)}
			if res, err := m.b.ops.Send(t.Context(), &ops.SendRequest{Message: half}); err != nil || (!res.SyncTimedOut && res.Unreplicated == nil) {
				t.Errorf("the gateway gets %+v, %v", res, err)
			}
			wantOneOpen(m, "the gateway's send")

			syncTime.Store(0)
			m.set("inSyncReplicas", "1")
			time.Sleep(time.Minute)
			stopBroker(t, m.b)
			again := g.startWith(m.b.opts)
			wantOneOpen(again, "a restart")
			again.CommitTx(open)
			again.awaitBodies("succeeds")
		})
	}
}
