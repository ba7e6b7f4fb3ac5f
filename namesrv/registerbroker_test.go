package namesrv

import (
	"testing"
	"time"

	"github.com/gantrymq/gantry/remoting"
)

// A slave has restarted and become the master when a registration of its old process arrives.
func TestLateRegistrationIsRefused(t *testing.T) {
	s, err := Start(t.Context(), Options{Listen: "127.0.0.1:0"})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Shutdown(t.Context())
	opts := remoting.ClientOptions{Timeout: time.Minute}
	old, restarted := remoting.NewClient(opts), remoting.NewClient(opts)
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
}
