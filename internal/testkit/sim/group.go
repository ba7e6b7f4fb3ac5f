package sim

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/remoting"
)

// A group is the brokers of one name, with their clients and what those were told.
type group struct {
	*cluster
	name                   string
	machines               []*host // one is spare under separate controllers, and in a plan that replaces machines
	ledger                 *model.Ledger
	lastID                 atomic.Int64
	contents               sync.Map // a content for each message id
	lastElected            atomic.Pointer[host]
	farTimers              atomic.Int64
	starts                 atomic.Int64 // of its brokers
	stopsBegun, stopsEnded atomic.Int64 // of its brokers, by SIGTERM
	unreplicated           atomic.Int64 // counts the sends that have waited for a slave in vain
	sentBack               atomic.Int64 // counts the messages that its consumer of Retried has failed
	// sentBackIDs has the ids of those messages as keys.
	sentBackIDs sync.Map
	// lastCopies has the model.Copy that a consumer has got last of each message of Deduplicated, by id.
	lastCopies sync.Map
	// The producers of the topics beside Faults hold this for reading while they send.
	delivering sync.RWMutex
	// positions has the offset at which each consumer that pulls has stopped, by reader.
	positions   sync.Map
	committedTo committedTo
	// logKept is how many bytes at the end of the log stay under retention on request.
	logKept atomic.Int64

	// Only the nemesis uses these.
	brokers    []*host // the present members
	master     *host   // as last seen
	operator   *client
	crews      crews
	spares     []*subject // see remakeTopic
	backup     string     // the location of the continuous backup, or ""
	preparedAt int64      // the time of its first copy that has all that the workloads need
	epoch      int32      // of the master when the group was last healthy
	copiedAt   time.Time  // all members have had what was acknowledged before
	// isFragile says that a member may have lost data since the group was last healthy.
	isFragile              bool
	hasLost                bool         // the operator has accepted a loss
	wasPutBack             bool         // by a snapshot or a restore
	wasDrained             bool         // and that drain has ended
	removedLogs            []removedLog // by each forced cleaning
	lostEnds               []lostEnd
	hoard                  []string // the dead letters of keptLettersWorkload, as readHoard describes them
	givenUp                []string // the topics that the operator has given up for a lost object
	hasGivenUpTransactions bool     // in the step of that name
	hasGivenUp             bool
	undone                 []string // the topics in which an accepted loss may have undone a purge
	hasSkippedIndex        bool     // a member has run without an index, so the indexes may differ

	hasBegunArchive atomic.Bool // a master has logged that for some topic

	hasNewLoss  bool      // see findSurvivors
	olderDiskAt time.Time // when a member has last got an older disk

	// The nemesis sets these, and clients read them. Only a virtual world has them, and it preempts no goroutine.
	twins               []*host // the copies of its members, which may acknowledge as slaves
	mayConfirmAlone     bool    // see letConfirmAlone
	confirmedAloneUntil time.Time
	home                string // the site of every master; "" without sites, and while an operator moves it
	foundingID          string // see checkFounding
	firstMaster         *host  // since the nemesis has cleared this

	isAwaitingDelivery atomic.Bool // in a check between two steps

	// cluster.mu guards these.
	subjects  []*subject
	purged    []purgedMessage
	reports   reports
	newcomers []newcomer
}

func (c *cluster) newGroup(name string, size size) *group {
	g := &group{cluster: c, name: name, ledger: model.New(), reports: reports{unread: map[reader]int{}}}
	members := size.brokers
	if c.plan.hasSites() {
		members *= 2
	}
	if c.plan.has(Learner) {
		members++
	}
	if c.plan.isOfMachines() {
		g.machines = slices.Concat(c.controllers, c.joiners)
	} else {
		g.machines = c.newHosts(members+min(size.controllers, 1), Broker, name, brokerPort)
	}
	g.brokers, g.operator = slices.Clone(g.machines[:members]), g.newClient(root, nil)
	g.logKept.Store(keptBytes)
	for _, h := range g.machines {
		h.group, h.NameServers = g, c.nameServerAddrs()
		h.set(c.brokerSettings() + " brokerName=" + name)
	}
	if last := g.brokers[members-1]; c.plan.has(Learner) {
		last.isLearner = true
		last.set("asyncLearner=true")
	}
	g.setMaster(g.brokers[0])
	if c.plan.has(Backup) {
		g.setBackup(c.shared("backup-" + name))
	}
	if c.plan.has(ByAge) {
		g.ledger.LogHours = logHours
	}
	return g
}

// setMaster also gives the members of a pair their roles for the next start.
func (g *group) setMaster(master *host) {
	g.master = master
	if g.plan.Shape != Pair {
		return
	}
	role := "SYNC_MASTER"
	if g.plan.has(Async) {
		role = "ASYNC_MASTER"
	}
	master.set("brokerId=0 brokerRole=" + role)
	g.slavesOf(master)[0].set("brokerId=1 brokerRole=SLAVE")
}

func (g *group) setBackup(location string) {
	g.backup = location
	for _, h := range g.machines {
		h.set("backupLocation=" + location)
	}
}

func (g *group) slavesOf(master *host) []*host {
	return slices.DeleteFunc(slices.Clone(g.brokers), func(h *host) bool { return h == master })
}

func (g *group) replicaGroup() remoting.ReplicaGroup {
	return remoting.ReplicaGroup{ClusterName: clusterName, BrokerName: g.name}
}

// countMembers tells the ledger whether enough members run to confirm a message. Under a
// controller, a master that is left alone in the in-sync set confirms by itself.
func (g *group) countMembers() {
	up := slices.DeleteFunc(slices.Clone(g.machines), func(h *host) bool { return !h.isUp() })
	g.ledger.SetAlone(g.plan.Shape == Pair && g.plan.isRedundant() && len(up) < 2)
}

func (g *group) hasCleanedByForce() bool { return len(g.removedLogs) > 0 }

func (g *group) newID(topic string) string { return fmt.Sprint(topic, "#", g.lastID.Add(1)) }

// acceptLoss notes that the group may have gone back to a time; see [model.Ledger.AcceptLoss].
func (g *group) acceptLoss(e model.Excuse, since time.Time, keptTo int64) {
	g.acceptLossOf(e, since, model.NotBefore(keptTo), g.isSentBack)
}

func (g *group) isSentBack(m *model.Message) bool {
	_, ok := g.sentBackIDs.Load(m.ID)
	return ok
}

// acceptLossOf is acceptLoss for a caller that can tell which messages, and whose retries, may be lost.
func (g *group) acceptLossOf(e model.Excuse, since time.Time, mayLack, mayLackRetry func(*model.Message) bool) {
	if e == model.PowerCut && g.plan.syncs() {
		panic("under SYNC_FLUSH, a power loss excuses no lost message")
	}
	g.note(g.name, "may have lost what came after", since.Format(model.Clock)+":", e.Cite())
	// The copy of a message that was sent back is later than the message, so it can be lost without it.
	g.ledger.ExcuseAwaited(model.LostRetry, mayLackRetry)
	g.noteLostEnd(g.ledger.AcceptLossOf(e, since, mayLack))
	g.hasLost, g.hasNewLoss = true, true
	g.mu.Lock()
	defer g.mu.Unlock()
	g.reports.unarchived = nil // their offsets may be given again
	isLost := func(t time.Time) bool { return t.UnixMilli() >= since.UnixMilli() }
	g.purged = slices.DeleteFunc(g.purged, func(m purgedMessage) bool { return isLost(m.answered) })
	switch e {
	case model.PowerCut: // a first offset is synced also under ASYNC_FLUSH
	case model.AsyncFailOver, model.Promotion:
		for i, n := range g.newcomers {
			g.newcomers[i].mayBeUncopied = n.mayBeUncopied || isLost(n.answered)
		}
	default:
		g.newcomers = slices.DeleteFunc(g.newcomers, func(n newcomer) bool { return isLost(n.answered) })
	}
	for _, s := range g.subjects {
		s.acceptLoss(since)
	}
}

// findSurvivors ends the excuse of an accepted loss for the messages that a healthy group still has.
func (g *group) findSurvivors() {
	if !g.hasNewLoss {
		return
	}
	g.hasNewLoss = false
	files := map[int64][]byte{}
	g.ledger.Survived(func(m *model.Message) bool {
		start := m.At - m.At%LogFileSize
		if _, isRead := files[start]; !isRead {
			files[start] = g.master.logFrom(start)
		}
		return len(files[start]) == LogFileSize && beginsWithMessage(files[start][m.At-start:], m)
	})
}
