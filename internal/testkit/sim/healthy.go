package sim

import (
	"time"

	"github.com/gantrymq/gantry/internal/testkit/sim/model"
)

// This file has the checks between two steps. A later restart rebuilds what is stuck in memory, such
// as a timer or a blocked queue, so the last checks would not see that.

// checkingTime is how long a run may spend on checks that chance has chosen.
const checkingTime = 30 * time.Second

// checkNowAndThen follows a recovery.
func (n *nemesis) checkNowAndThen() {
	if _, isVirtual := n.world.(VirtualWorld); isVirtual && n.checkedFor < checkingTime && n.chance(2) {
		began := time.Now()
		n.checkWhileHealthy()
		n.checkedFor += time.Since(began)
	}
}

func (n *nemesis) recoverAndCheck(*host) {
	n.recover()
	n.checkWhileHealthy()
}

// checkWhileHealthy restarts no server and no client. The readers must get all that is acknowledged
// so far. Then every member must serve one of the topics, or the backup must catch up.
func (n *nemesis) checkWhileHealthy() {
	if n.isOutside() {
		return
	}
	n.note("checks begin in the healthy cluster")
	began := time.Now()
	for _, g := range n.groups {
		g.awaitDeliveryOf(began)
	}
	if n.backup != "" && !n.hasLost && n.chance(3) {
		n.awaitBackup()
	} else if topic := pick(n.random, n.topics()...).name; topic != ballast {
		n.checkTopics(map[string]int{topic: queues})
	}
	n.note("the checks have passed")
}

// awaitDeliveryOf waits until the readers have the messages that were acknowledged before a time. Most
// producers pause meanwhile. That saves CPU, and no new message wakes a reader that was forgotten.
func (g *group) awaitDeliveryOf(before time.Time) {
	for g.awaitDeliveryOrFailOver(before) {
		g.awaitHealth() // it accepts what that may have lost
	}
}

// awaitDeliveryOrFailOver reports whether an earlier fault has caused a late failover.
func (g *group) awaitDeliveryOrFailOver(before time.Time) (hasFailedOver bool) {
	g.delivering.Lock()
	defer g.delivering.Unlock()
	g.isAwaitingDelivery.Store(true)
	defer g.isAwaitingDelivery.Store(false)
	g.eventually(model.Delivery, func() error {
		_, info, err := g.view(glanceTimeout)
		if hasFailedOver = err == nil && info.MasterEpoch != g.epoch; hasFailedOver {
			return nil
		}
		return g.ledger.CheckDeliveredBefore(before)
	})
	return hasFailedOver
}
