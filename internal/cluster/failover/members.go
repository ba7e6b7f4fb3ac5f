package failover

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/remoting"
)

// countMembers tells a master that misses a slave how many brokers its group has. Only the
// controller knows whether that slave is down or was removed with cleanBrokerMetadata. It
// counts addresses, because a broker that has lost its disk has two ids.
//
// The result serves only a metric, so a failure is ignored; the next round asks again.
func (a *Agent) countMembers(ctx context.Context) {
	if a.leader == "" || !a.opts.Replica.MissesSlaves() {
		return
	}
	req := remoting.NewRequest(remoting.ReqGetSyncStateData, nil)
	req.Body, _ = json.Marshal([]string{a.group.BrokerName}) // strings always encode
	var data remoting.SyncStateData
	if _, err := call.Via(a.requests).Within(searchTimeout).Call(ctx, a.leader, req, &data); err != nil {
		return
	}
	group, addrs := data.Groups[a.group.BrokerName], make(map[string]bool)
	for _, r := range slices.Concat(group.InSync, group.NotInSync) {
		addrs[r.BrokerAddress] = true
	}
	if len(addrs) > 0 {
		a.opts.Replica.SetGroupSize(len(addrs))
	}
}
