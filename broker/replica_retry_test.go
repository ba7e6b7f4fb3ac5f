package broker

import (
	"testing"

	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/remoting"
)

func TestConsumersOwnRetryWaitsForTheSlave(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		master, slave := g.pair()
		master.newPeer("consumer").Heartbeat("CG", "T")
		slave.stop()
		master.awaitSlaves(0)
		resp := master.Call(remoting.ReqSendMessageV2, SendHeader("%RETRY%CG", 0, "WAIT", "false"), []byte("retry"))
		if resp.Code != remoting.CodeSlaveNotAvailable {
			t.Fatalf("got the code %d, want %d", resp.Code, remoting.CodeSlaveNotAvailable)
		}
	})
}
