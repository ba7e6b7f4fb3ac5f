package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/gantrymq/gantry/internal/base"
)

// This file turns a standalone broker into the first of three machines. Until another replica is first
// in sync, that broker acknowledges alone. From then on the usual checks demand two copies.

const replicationPort = brokerPort + 1

// forStandalone leaves out what the operator would have to set up twice. Under SYNC_FLUSH, the only copy survives a power loss.
var forStandalone = need{`"shape three-machines", without async-flush, users, archive and backup`, func(p *Plan) bool {
	return p.isOfMachines() && p.syncs() && !p.has(Users) && !usesShare(p)
}}

// growFromStandalone founds the cluster while a producer sends to the first machine. Its log cannot be
// copied at first, so that the faults of the founding hit a master with the only copy.
func (n *nemesis) growFromStandalone() {
	n.random = rand.New(rand.NewPCG(n.plan.Seed, 3))
	g, first := n.group, n.brokers[0]
	defer n.letConfirmAlone()()
	unblock := first.virtual().BlockPort(replicationPort)
	send := func(c *client) error { return g.send(c, first.Addr, g.newFaultsMessage(0, c.name), "", 0) }

	ready := first.Ready
	first.Ready = nil
	first.set("enableControllerMode=false minInSyncReplicas=1")
	first.start()
	n.eventually(tools, func() error { return n.operator.updateTopic(first.Addr, faultsTopic, queues, "") })
	n.must(healing, send(n.operator))
	producer := n.newCrew()
	defer stopCrews(producer)
	producer.start(root, func(ctx context.Context, c *client) {
		for base.Sleep(ctx, 2*g.Pace) {
			_ = send(c) // the ledger has the outcome
		}
	})
	n.pause(2 * time.Second)

	n.note(first.name, "is restarted as the first of three machines")
	first.stop()
	first.Ready = ready
	first.set("enableControllerMode=true minInSyncReplicas=2")
	n.found()
	n.eventually(healing, func() error {
		if err := send(n.operator); err != nil {
			return fmt.Errorf("%s takes no sends while its log is copied: %w", first.name, err)
		}
		return nil
	})

	base.Reached("former-standalone-confirms-alone")
	n.note("the log of", first.name, "can be copied")
	unblock()
	for range n.random.IntN(3) {
		n.pause(pick(n.random, 50*time.Millisecond, 3*time.Second))
		n.disturbJoin(pick(n.random, first, first, n.brokers[1], n.brokers[2]))
	}
	n.pause(3 * time.Second)
	n.endOutages()
	n.awaitHealth()
}
