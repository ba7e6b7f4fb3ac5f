package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/remoting"
)

// This file has the long run of three machines. A restart hides a leak, so the first machine, the
// survivor, gets only the faults that its process outlives.

// A Soak is a run of rounds. Each has one fault, the recovery from it, and a calm time.
type Soak struct {
	// Measure is called at the end of each round. The cluster is healthy then, and the first machine is its master.
	Measure func(Round)
}

// A Round is what has happened between two measurements.
type Round struct {
	Elapsed time.Duration // since the first round began
	Fault   string
	// Send is the time of a send to the master in the calm time. Baseline is that of a trivial request to a
	// machine that restarts, between those sends. Both are the 10th percentile, which a busy computer moves little.
	Send, Baseline time.Duration
}

const (
	roundTime = time.Minute
	// An outage outlasts the time-out of heartbeats, so that it causes a failover.
	shortestOutage, longestOutage = 6 * time.Second, 20 * time.Second
	// leastCalm lets the clients return to the master before it is measured.
	leastCalm = 10 * time.Second
	// deliveryTime covers a fault and the longest invisible time of a workload.
	deliveryTime = 2 * time.Minute
	// rememberedFor is how long the ledger keeps a message after its last delivery, in case it is delivered again.
	rememberedFor = 3 * time.Minute
	// soakLogBytes is how much of the log its disks have room for at least. That is more than a minute of the load, so a replica seldom copies it anew.
	soakLogBytes = 32 * LogFileSize
)

var (
	survivableFaults = []string{"stopped", "isolated", "partitioned", "slowed"}
	restartingFaults = []string{"killed", "terminated", "crashed"}
)

// SoakPlan returns the plan of a soak. It has the workloads that need no virtual clock, and that leave nothing behind for good.
func SoakPlan(seed uint64) *Plan {
	return &Plan{
		Seed: seed, Shape: ThreeMachines, Traits: []Trait{Users, Archive},
		// With these sizes the files of every consume queue and of the timers roll within minutes.
		Settings: []string{
			"namesrvAclEnable=true", "mappedFileSizeConsumeQueue=1000", "mapperFileSizeBatchConsumeQueue=920",
			"mappedFileSizeTimerLog=5200", "compactionScheduleInternal=10000", erasesAtOnce,
		},
		Workloads: append(strings.Fields(`pulls timers pops dead-letters batches queries retries filter transactions ordered-pops queue-locks
			grpc-fifo grpc-push grpc-simple grpc-transactions priorities lite-topics compaction long-reserve-time`), byKeyWorkload, overHTTP, repeatedSends),
	}
}

// startForSoak starts the machines without a fault. A real process does not call Ready.
func (n *nemesis) startForSoak() {
	for _, h := range n.brokers {
		h.Ready = nil
		h.start()
	}
}

// soak runs the rounds. A round that takes too long delays the next one, because only one fault may last at a time.
func (n *nemesis) soak() {
	n.random = rand.New(rand.NewPCG(n.plan.Seed, 3))
	n.recover()
	n.neglect()
	n.crews.producers.start(root, n.receiveVisitors)
	survivor, began := n.brokers[0], time.Now()
	for i := 0; time.Since(began) < n.Length; i++ {
		end := time.Now().Add(roundTime)
		// A change of role may also hide a leak, so the survivor is left in peace during the middle third.
		// Connections stay for a while after a failover. A fixed pattern gives each period the same share of such rounds.
		isMiddleThird := 3*time.Since(began)/n.Length == 1
		fault := n.causeOneFault(survivor, !isMiddleThird && i%5 < 2)
		n.makeMaster(survivor)
		n.eventually(model.Delivery, func() error { return n.ledger.CheckDeliveredBefore(time.Now().Add(-deliveryTime)) })
		n.checkDeadLettersKept()
		n.forgetOldMessages()
		time.Sleep(max(time.Until(end), leastCalm) / 2)
		round := n.measureLatency(max(time.Until(end), leastCalm/2))
		n.makeMaster(survivor) // a busy computer can cause a failover at any time
		round.Elapsed, round.Fault = time.Since(began), fault
		n.Soak.Measure(round)
	}
	expired := survivor.logStart() / LogFileSize
	n.mu.Lock()
	n.outcome.Expired = int(expired)
	visits := n.outcome.Changes[visit]
	n.mu.Unlock()
	if visits == 0 {
		n.must(healing, fmt.Errorf("no visit has succeeded in %v", n.Length))
	}
}

// causeOneFault returns the description of a fault when the cluster has recovered from it.
func (n *nemesis) causeOneFault(survivor *host, hitsMaster bool) string {
	name := pick(n.random, slices.Concat(survivableFaults, restartingFaults, restartingFaults)...)
	victim, role := pick(n.random, n.slavesOf(survivor)...), Slave
	if hitsMaster {
		if role = Master; slices.Contains(survivableFaults, name) {
			victim = survivor
		}
		n.makeMaster(victim)
	}
	n.stepNumber++
	n.step = Step{Fault: name, Target: role}
	end := time.Now().Add(shortestOutage + time.Duration(n.random.Int64N(int64(longestOutage-shortestOutage))))
	n.beginStep(faultNamed(name), victim)
	time.Sleep(time.Until(end))
	n.recover()
	return fmt.Sprint(name, " ", role, " ", victim.name)
}

// makeMaster is a switchover to a machine, unless that is the master.
func (n *nemesis) makeMaster(h *host) {
	n.step = Step{Fault: "elected", Target: Slave}
	n.eventually(tools, func() error {
		if n.awaitHealth() != h {
			n.elect(h)
			return fmt.Errorf("%s does not become the master", h.name)
		}
		return nil
	})
}

// forgetOldMessages purges the archived topic, and removes from the test's memory what no check needs any longer.
func (n *nemesis) forgetOldMessages() {
	before := time.Now().Add(-rememberedFor)
	n.eventually(tools, func() error { return n.operator.purgeTopic(n.operator.master(), longTopic.name, before.UnixMilli()) })
	logStart := n.master.logStart()
	for _, h := range n.brokers {
		logStart = min(logStart, h.logStart())
	}
	forgotten := n.ledger.Forget(before, logStart, n.master.logEnd())
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, m := range forgotten {
		n.contents.Delete(m.ID)
		n.sentBackIDs.Delete(m.ID)
		n.lastCopies.Delete(m.ID)
		if m.Acknowledged {
			n.outcome.Messages[m.Topic]++
		}
		if m.Acknowledged && (!m.Indirect || len(m.Readers) > 0) {
			n.outcome.Checked++
		}
	}
}

// measureLatency takes about the given time, and fills in the latencies of a round.
func (n *nemesis) measureLatency(within time.Duration) Round {
	const samples = 40
	var sends, baselines []time.Duration
	n.eventually(healing, func() error {
		for len(sends) < samples {
			time.Sleep(within / samples)
			began := time.Now()
			if err := n.send(n.operator, n.operator.master(), n.newFaultsMessage(0, "probe"), "", 0); err != nil {
				return fmt.Errorf("a send in the calm time: %w", err)
			}
			sent, other := time.Now(), n.brokers[1+len(sends)%2]
			if err := n.operator.ask(other.Addr, remoting.ReqGetBrokerHAStatus, nil, "", nil); err != nil {
				return fmt.Errorf("a request to %s in the calm time: %w", other.name, err)
			}
			sends, baselines = append(sends, sent.Sub(began)), append(baselines, time.Since(sent))
		}
		return nil
	})
	slices.Sort(sends)
	slices.Sort(baselines)
	return Round{Send: sends[samples/10], Baseline: baselines[samples/10]}
}
