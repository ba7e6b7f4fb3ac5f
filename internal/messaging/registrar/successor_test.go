package registrar

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/internal/rpc/handler"
	"github.com/gantrymq/gantry/internal/vnet/memnet"
	"github.com/gantrymq/gantry/remoting"
)

// A Java client that fetches its route during a switchover would otherwise have no master for 30 s.
func TestFormerMasterStaysInTheRouteUntilItsSuccessorIsThere(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		host := memnet.New().Host()
		const successorAt = 3 // it has registered by this question
		var questions, asSlaveAt atomic.Int64
		mux := remoting.NewMux()
		mux.Handle(func(_ context.Context, _ *remoting.Conn, req *remoting.Command) (*remoting.Command, error) {
			if req.Code == remoting.ReqRegisterBroker && req.Ext.Value("brokerId") != "0" {
				asSlaveAt.Store(questions.Load())
			}
			if req.Code != remoting.ReqGetBrokerClusterInfo {
				return handler.Success(), nil
			}
			master := "127.0.0.1:1"
			if questions.Add(1) >= successorAt {
				master = "127.0.0.1:3"
			}
			return handler.BodyResponse(&remoting.ClusterInfo{BrokerAddrTable: map[string]remoting.BrokerData{"b": {BrokerAddrs: map[int64]string{0: master}}}}), nil
		}, remoting.ReqRegisterBroker, remoting.ReqUnregisterBroker, remoting.ReqGetBrokerClusterInfo)
		r := startRig(t, host, limit, serveMux(t, host, mux))
		r.role.Store(&replica.Role{Master: true, ID: 1, Epoch: 1})
		r.registerAll()
		r.role.Store(&replica.Role{Slave: true, ID: 1, Epoch: 2})
		r.BrokerChanged(t.Context())
		if got := asSlaveAt.Load(); got != successorAt {
			t.Errorf("registered as a slave after %d questions, want %d", got, successorAt)
		}
	})
}
