package registrar

import (
	"context"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/internal/rpc/nameservers"
	"github.com/gantrymq/gantry/remoting"
)

// successorInterval is how often an old master asks whether its successor has registered.
const successorInterval = 20 * time.Millisecond

// awaitSuccessor lets an old master stay the master of a name server's routes until its
// successor has registered there, for replica.SwitchTime at most.
//
// A broker becomes a slave faster than another becomes the master. If it registered at once, the
// routes would have no master for a moment. A Java client that fetched one then would not send
// to the group for 30 s, although the old master forwards its requests.
func (r *Registrar) awaitSuccessor(s *nameServer) {
	if !s.electedMaster {
		return
	}
	ctx, cancel := context.WithTimeout(r.ctx, replica.SwitchTime)
	defer cancel()
	for r.env.Role().Slave {
		s.electedMaster = false
		var info remoting.ClusterInfo
		_, err := r.invoke.Call(ctx, s.addr, nameservers.ClusterRequest(), &info)
		if err != nil || nameservers.Master(&info, r.env.BrokerName) != r.env.Addr() || !base.Sleep(ctx, successorInterval) {
			return
		}
	}
}
