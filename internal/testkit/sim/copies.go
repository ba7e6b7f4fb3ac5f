package sim

import (
	"math"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/internal/rpc/ownreq"
	"github.com/gantrymq/gantry/internal/rpc/rosterwire"
	"github.com/gantrymq/gantry/remoting"
)

// This file has the faults in which an operator runs a copy of a broker's directory. The original runs
// too, so the copy is a second writer, which Gantry must detect.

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
	if n.backup != "" && n.plan.isLone() { // of two that start together, either may continue with the backup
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
			err := n.operator.exchange(b.Addr, ownreq.New(ownreq.RetireBroker, rosterwire.Retirement{Broker: n.name, Addr: gone.Addr}), nil)
			base.ReachedIf(err == nil && b == n.master, "master-forgets-a-copy-of-its-slave")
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
