package sim

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/internal/rpc/ownreq"
	"github.com/gantrymq/gantry/internal/rpc/rosterwire"
	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// This file has the faults in which an operator runs a copy of a broker's directory.

// copyOf returns a machine with a copy of a broker's directory and with its settings.
func (n *nemesis) copyOf(h *host) *host {
	twin := n.newHosts(1, Broker, "copy-of-"+h.name+"-", 10911)[0]
	twin.NameServers, twin.Settings = h.NameServers, slices.Clone(h.Settings)
	twin.Site, twin.isLearner = h.Site, h.isLearner
	h.virtual().Snapshot()(twin.virtual())
	n.twins = append(n.twins, twin)
	return twin
}

// startCopy runs a copy of a broker beside it for a while. The copy may refuse to run.
func (n *nemesis) startCopy(h *host) {
	if n.backup != "" && n.plan.isLone() { // of two that start together, either may go on with the back-up
		n.awaitBackup()
	}
	n.count(h)
	twin := n.copyOf(h)
	twin.start()
	twin.mayEnd = anyError
	n.pause(5 * time.Second)
	if n.chance(2) {
		twin.stop()
	}
	twin.kill()
	n.awaitHealth()
	n.nameOwner()
	if n.plan.Shape == Pair && h != n.master {
		n.retireFromPair(twin)
	}
}

// retireFromPair is what "gantry cluster retire" tells the members of a pair. One that has never met the
// retired broker does not know it.
func (n *nemesis) retireFromPair(gone *host) {
	for _, b := range n.brokers {
		n.eventually(tools, func() error {
			err := n.operator.exchange(b.Addr, ownreq.RetireBroker.New(rosterwire.Retirement{Broker: n.name, Addr: gone.Addr}), nil)
			if call.Code(err) == remoting.CodeQueryNotFound {
				return nil
			}
			return err
		})
	}
}

// startLoneCopy starts a copy of a broker that has neither a group nor name servers.
func (n *nemesis) startLoneCopy(h *host) *host {
	twin := n.copyOf(h)
	twin.NameServers = ""
	twin.set("enableControllerMode=false siteName= brokerRole=ASYNC_MASTER inSyncReplicas=1 minInSyncReplicas=1 backupLocation=")
	twin.start()
	twin.mayEnd = anyError
	return twin
}

// purgeAtCopy tries a purge on a copy, while the original runs.
func (n *nemesis) purgeAtCopy(h *host) {
	twin := n.startLoneCopy(h)
	topic := pick(n.random, faultsTopic, pick(n.random, n.topics()...).name)
	err := n.poll(5*time.Second, func() error {
		return n.operator.ask(twin.Addr, remoting.ReqPurgeTopic, &remoting.PurgeTopicRequest{Topic: topic, Before: math.MaxInt64}, "", nil)
	})
	n.count(twin, topic, "with the result", err)
	n.pause(pick(n.random, 3*time.Second, 30*time.Second))
	twin.kill()
	n.nameOwner()
}

// eraseAtCopy lets a copy erase an archived topic while the original is stopped. The original has to
// report at least the messages that it no longer serves, and must keep those of its log.
func (n *nemesis) eraseAtCopy(h *host) {
	name := longTopic.name
	if slices.Contains(n.givenUp, name) || n.isFragile {
		return
	}
	n.stopClients()
	before := n.readArchivedQueues(h, name)
	h.stop()
	twin := n.startLoneCopy(h)
	err := n.poll(30*time.Second, func() error {
		return n.operator.ask(twin.Addr, remoting.ReqPurgeTopic, &remoting.PurgeTopicRequest{Topic: name, Before: math.MaxInt64, Erase: true}, "", nil)
	})
	n.note(twin.name, "erases", name, "with the result", err)
	time.Sleep(15 * time.Second) // it erases only after ten seconds without a foreign claim
	twin.kill()
	n.wasErasedByCopy = true
	h.start()
	n.awaitHealth()
	n.nameOwner()

	n.ledger.ArchiveMayLack(name, func(*model.Message) bool { return true }) // checkErased bounds that
	lost, newestLost := 0, message.PhysicalOffset(-1)
	for q, after := range n.readArchivedQueues(h, name) {
		if gone := len(before[q]) - len(after); gone > 0 {
			lost += gone
			last := before[q][gone-1]
			newestLost = max(newestLost, last.PhysicalOffset)
			n.ledger.GiveUp(model.ErasedByCopy, name, q, int64(before[q][0].QueueOffset), int64(last.QueueOffset)+1)
		}
	}
	if lost > 0 {
		n.count(h)
	}
	n.eventually(model.Keeping, func() error { return n.checkErased(h, lost, newestLost) })
	n.startClients()
}

// readArchivedQueues returns all that a broker serves of a topic, once its archive responds.
func (g *group) readArchivedQueues(h *host, topic string) [][]message.Ext {
	all := make([][]message.Ext, queues)
	for q := range all {
		g.eventually(reading, func() (err error) {
			all[q], err = g.operator.readMessages(h.Addr, topic, q)
			return err
		})
	}
	return all
}

func (g *group) checkErased(h *host, lost int, newestLost message.PhysicalOffset) error {
	info, err := g.ownRuntimeInfo(h)
	var reports []base.Incident
	if err = cmp.Or(err, json.Unmarshal([]byte(cmp.Or(info[ownfield.ArchiveErased], "[]")), &reports)); err != nil {
		return err
	}
	if start, _ := strconv.ParseInt(info["commitLogMinOffset"], 10, 64); lost > 0 && !g.hasRestoredTopic && int64(newestLost) >= start {
		return fmt.Errorf("%s no longer serves the message at %d, although its log begins at %d", h.name, newestLost, start)
	}
	var reported int
	for _, r := range reports {
		reported += int(r.Count)
	}
	if g.note(h.name, "has lost", lost, "messages by its copy, and reports", reported); reported < lost {
		return fmt.Errorf("a copy has erased %d messages of %s, which reports %d", lost, h.name, reported)
	}
	return nil
}
