package doctor

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/admintest"
	"github.com/gantrymq/gantry/internal/admin/drain"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/remoting"
)

var comparePlants = []plant{
	{BrokersDiffer, "", []string{"fileReservedTime=720", "messageDelayLevel=1h"}, func(r *rig) func() {
		r.startBroker("broker-b", nil, "flushDiskType=ASYNC_FLUSH")
		return nil
	}, []string{"Broker broker-b keeps or delays", "fileReservedTime is 720 on broker-a, but 72 on broker-b", "settings set flushDiskType=SYNC_FLUSH", "messageDelayLevel is 1h on broker-a"}},
	{ReplicaCannotKeep, "", nil, func(r *rig) func() {
		slave := r.startBroker("broker-a", nil, "brokerId=1", "brokerRole=SLAVE")
		r.network = admintest.Hiding(r.network, slave.Addr(), admintest.AsRocketMQ)
		r.Admin = admin.New(r.connect(client.Options{}))
		g := remoting.NewGroupConfig("G")
		g.Attributes = map[string]string{"+consume.paused": "true"}
		r.check(r.UpdateGroup(r.Context(), r.a.Addr(), g))
		must(drain.Start(r.Context(), drain.EnvOf(r.Admin), "broker-a", true))(r)
		return nil
	}, []string{"runs RocketMQ", "no effect: gantry cluster drain, G paused=true"}},
}

func TestBrokersWithTopicsOfTheirOwnMayDiffer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, "fileReservedTime=720")
		b := r.startBroker("broker-b", nil)
		r.topic(b, "Logs", 2, 2)
		r.expectHealthy(r.examine(nil))
		r.topic(b, "T", 2, 2)
		r.expect(r.examine(nil), BrokersDiffer, "fileReservedTime")
	})
}

func TestGroupThatDiffersIsOnlyANote(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.topic(r.startBroker("broker-b", nil), "T", 2, 2)
		g := remoting.NewGroupConfig("G")
		g.RetryMaxTimes = 3
		r.check(r.UpdateGroup(r.Context(), r.a.Addr(), g))
		report := r.examine(nil)
		r.expectHealthy(report)
		if notes := fmt.Sprint(report.Notes); !strings.Contains(notes, "but not on broker-b: G.") || !strings.Contains(notes, "cluster spread broker-b --no-new-topics") {
			t.Errorf("notes: %s", notes)
		}
	})
}

func TestSlaveThatLacksSettingsIsANote(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, "maxMessageSize=8388608", "fileReservedTime=720").live()
		slave, _ := r.slave()
		r.expectNote(r.examineLive(), BrokersDiffer, "A slave of broker broker-a", "maxMessageSize is 8388608", "settings set fileReservedTime=720 -b "+slave.Addr())
		r.set(slave, "fileReservedTime=720")
		r.expectNote(r.examineLive(), BrokersDiffer, "not: fileReservedTime")
	})
}
