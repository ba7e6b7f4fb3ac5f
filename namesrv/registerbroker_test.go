package namesrv

import (
	"testing"
	"testing/synctest"

	"github.com/gantrymq/gantry/internal/vnet/memnet"
	"github.com/gantrymq/gantry/remoting"
)

// A slave has restarted and become the master when a registration of its old process arrives.
func TestLateRegistrationIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host := memnet.New().Host()
		s, err := Start(t.Context(), Options{Network: host, Listen: "127.0.0.1:0"})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Shutdown(t.Context())
		old, restarted := newClient(host), newClient(host)
		defer old.Close()
		defer restarted.Close()
		for i, step := range []struct {
			client   *remoting.Client
			id       int64
			accepted bool
		}{{old, 1, true}, {restarted, 0, true}, {old, 1, false}, {restarted, 1, true}} {
			id := remoting.BrokerIdentity{ClusterName: "c", BrokerName: "b", BrokerAddr: "127.0.0.1:10911", BrokerID: step.id}
			resp, err := step.client.Invoke(t.Context(), s.Addr().String(), remoting.NewRequest(remoting.ReqRegisterBroker, &remoting.RegisterBrokerRequest{BrokerIdentity: id}))
			if err != nil || (resp.Err() == nil) != step.accepted {
				t.Errorf("step %d: %v, %v", i, resp, err)
			}
		}
		id := remoting.BrokerIdentity{BrokerName: "b", BrokerAddr: "127.0.0.1:10911"}
		if _, err := old.Invoke(t.Context(), s.Addr().String(), remoting.NewRequest(remoting.ReqUnregisterBroker, &id)); err != nil || s.Stats().Members != 1 {
			t.Errorf("after a late UNREGISTER_BROKER: %d members, %v", s.Stats().Members, err)
		}
	})
}
