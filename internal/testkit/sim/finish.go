package sim

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/lifetime"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/remoting"
)

// finish ends the faults and the load, and checks what the clients were told against the brokers,
// their stores and their backups.
func (n *nemesis) finish() {
	n.random = rand.New(rand.NewPCG(n.plan.Seed, 1))
	n.recover()
	n.note("the last checks begin")
	for _, g := range n.groups {
		stopCrews(g.crews.producers)
	}
	for _, g := range n.groups {
		if g.backup != "" && g.hasLost {
			g.awaitBackup() // it may need a new location
		}
		g.awaitHealth()
		stopCrews(g.crews.producers) // a late failover starts them again
		g.ledger.AtRisk(time.Time{})
		g.deleteUnknownTopics()
		g.awaitDelivery()
		g.eventually(model.Reports, g.checkForcedLossesReported)
		g.eventually(beginning, g.checkNewcomers)
		g.sendLastBursts()
		g.checkQueues()
		if n.plan.has(Archive) {
			g.eventually(model.Keeping, g.checkGenerations)
		}
	}
	_, isVirtual := n.world.(VirtualWorld)
	if isVirtual {
		n.passTime(2 * time.Minute) // the doctor remembers failures of the archive for so long
	}
	n.checkDoctor()
	for _, n.group = range n.groups {
		if n.plan.has(ExpireAll) {
			n.checkShrinking()
		}
		for _, b := range n.brokers {
			n.must(space, n.checkDiverged(b))
		}
	}
	if n.plan.works("far-timers") && isVirtual {
		n.passTime(farDelay + time.Minute)
	}
	for _, g := range n.groups {
		g.awaitDelivery()
		g.checkCompacted()
		base.ReachedIf(len(g.ledger.LostByJoins()) > 0, "popped-message-is-lost-by-a-join")
		g.eventually(hoarding, g.checkHoard)
		stopCrews(g.crews.consumers) // one that reads from a slave keeps changing the offsets there
		g.eventually(changes, g.checkTables)
		if isVirtual {
			g.changeFields(math.MaxInt)
		}
		if g.backup != "" {
			g.awaitBackup()
			g.awaitWholeCopy()
		}
		g.stopClients()
	}
	for _, h := range n.controllers {
		if h.Kind == Controller {
			h.kill() // no elections while the brokers stop
		}
	}
	for _, g := range n.groups {
		g.compareStores()
		if g.backup != "" {
			n.checkBackup(g)
		}
	}
}

// awaitDelivery waits until the readers have all messages. A late failover may block them again.
func (g *group) awaitDelivery() {
	g.eventually(model.Delivery, func() error { return cmp.Or(g.giveUpLeftOut(), g.ledger.CheckDelivered()) })
}

// deleteUnknownTopics is the fix for topics whose deletion a snapshot or a restore may have
// undone. Their archives are gone. A failover must undo a deletion wholly or not at all.
func (g *group) deleteUnknownTopics() {
	for _, s := range g.subjects {
		if s.isUnknown && s.kind == topicKind && g.wasPutBack {
			g.eventually(tools, func() error { return g.operator.deleteTopic(g.operator.master(), s.name) })
			s.kept = 0
		}
	}
}

// checkShrinking lets all of the log expire, and waits until every member has deleted it.
func (n *nemesis) checkShrinking() {
	if err := n.expireAll(patience, n.brokers); err != nil {
		for _, b := range n.brokers {
			err = fmt.Errorf("%w; %s keeps it for %s", err, b.name, describeHolds(n.holdsOf(b)))
		}
		n.must(space, err)
	}
	n.checkQueues() // only the archive has them now
}

// holdsOf returns what keeps a member's log. It returns nothing if the member does not tell.
func (n *nemesis) holdsOf(b *host) (holds []lifetime.Hold) {
	info, err := n.ownRuntimeInfo(b)
	if err != nil || json.Unmarshal([]byte(info[ownfield.Holds]), &holds) != nil {
		return nil
	}
	return holds
}

// ownRuntimeInfo returns a member's runtime information, with the fields that only Gantry has.
func (g *group) ownRuntimeInfo(b *host) (map[string]string, error) {
	var info remoting.KVTable
	req := remoting.NewRequest(remoting.ReqGetBrokerRuntimeInfo, nil)
	req.Ext.Set(ownfield.WantsOwn, "true")
	err := g.operator.exchange(b.Addr, req, &info)
	return info.Table, err
}
