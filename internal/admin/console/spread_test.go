package console

import (
	"testing"
	"testing/synctest"

	"github.com/gantrymq/gantry/internal/admin/doctor"
	"github.com/gantrymq/gantry/internal/testkit/tier"
)

func TestSpread(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{}).orders()
		r.topic("Keyed")
		r.post("topic-settings", "new=1&name=Pay&broker=broker-a&messageType=FIFO").confirmed(200)
		r.addBroker("elsewhere", "brokerClusterName=Other")
		r.get("broker?addr="+r.pair.Addr).want(200, "!Spread")
		b := r.addBroker("broker-b")
		r.get("broker?addr="+b).press("Spread the cluster to broker-b").
			want(200, "billing group is created", "Orders may be ordered topic is created billing", "Pay topic is left out ordered", "Nothing has been changed yet")
		r.post("spread", "broker=broker-b&exclude=Kyed").want(400, "Kyed")
		r.post("spread", "broker=broker-x").want(404, "not registered")
		asked := r.post("spread", "broker=broker-b&exclude=Keyed").want(200, "Keyed topic is left out excluded")
		r.topic("Later")
		asked.confirmed(200, "The spread to broker-b is complete")
		for name, perm := range map[string]int32{"Orders": 6, "Keyed": 0, "Pay": 0, "Later": 0} {
			if got := r.topicConfig(b, name).Perm; got != perm {
				t.Errorf("%s has the permission %d on broker-b, want %d", name, got, perm)
			}
		}
		r.act(doctor.Action{Kind: doctor.Spread, Brokers: []string{"broker-b"}}).want(200, "Later", "!Orders").confirmed(200)
		r.post("spread", "broker=broker-b").want(200, "nothing to spread", "!Nothing has been changed yet")
	})
}
