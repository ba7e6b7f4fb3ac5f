package remotingapi

import (
	"testing"

	"github.com/gantrymq/gantry/internal/cluster/forward"
)

func TestSlaveForwardsOwnRequestsOfConsumersAndProducers(t *testing.T) {
	forwarded := map[int32]bool{60200: true, 60202: true, 60203: true, 60210: true}
	for code := int32(60100); code <= 60611; code++ {
		if kind, ok := forMaster[code]; ok != forwarded[code] || ok && kind != forward.Change {
			t.Errorf("%d is forwarded: %t, as kind %d", code, ok, kind)
		}
	}
}
