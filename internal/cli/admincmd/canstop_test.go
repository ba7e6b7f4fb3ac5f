package admincmd

import (
	"testing"
	"testing/synctest"
)

func TestCanStopWithoutAController(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		master := r.StartBroker("pair", "brokerRole=ASYNC_MASTER").Addr()
		slave := r.StartBroker("pair", "brokerRole=SLAVE", "brokerId=1").Addr()
		r.refuses("canStop --wait 1h -b "+master, "master without a controller")
		r.prints("canStop --wait 2m -b "+slave, "can be stopped")
	})
}
