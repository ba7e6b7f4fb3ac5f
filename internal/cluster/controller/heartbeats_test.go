package controller

import (
	"testing"
	"testing/synctest"
)

func TestOnlyTheNewestConnectionCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, closed := newHeartbeats(), make(chan struct{})
		close(closed)
		h.record(hb{}, 2, nil)
		if h.record(hb{}, 1, closed); !h.alive(brokerKey{}) {
			t.Error("dead by a late heartbeat on an old connection")
		}
		if h.record(hb{}, 3, closed); !h.dead(brokerKey{}) {
			t.Error("not dead although the connection has closed")
		}
	})
}
