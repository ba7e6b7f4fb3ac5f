package sim

import (
	"slices"
	"time"
)

// A class says when a fault may happen.
type class int

const (
	outage  class = iota // lasts until the next heal, and destroys no data, so it may overlap others; see overlap.go
	event                // happens at once, also during outages
	episode              // begins in a healthy cluster, because it may destroy a copy of the data
)

// A Target is the role of the server that a step hits.
type Target string

// The targets. Where several servers have the role, the step's seed chooses.
const (
	Master        Target = "master"
	Slave         Target = "slave"
	Standby       Target = "standby" // a learner, or a member outside the home
	Leader        Target = "leader"
	AnyController Target = "controller"
	AnyNameServer Target = "namesrv"
	TheProxy      Target = "proxy"
)

var targetNeeds = map[Target]need{Slave: aGroup, Standby: aStandby, Leader: controllers, AnyController: controllers, TheProxy: with(WithProxy)}

func (p *Plan) lacks(t Target) bool { return !targetNeeds[t].isMet(p) }

// A target that is listed twice is drawn twice as often.
var (
	anyServer = []Target{Master, Master, Master, Master, Slave, Slave, Slave, Slave, Leader, Leader, AnyController, AnyNameServer, TheProxy, Standby}
	anyStore  = []Target{Master, Master, Master, Slave, Slave, Leader, AnyController, Standby}
	anyBroker = []Target{Master, Slave, Standby}
	theMaster = []Target{Master}
	aSlave    = []Target{Slave}
)

// A fault is what a step can be.
type fault struct {
	name    string
	class   class
	weight  int // among the faults of its class; with 0 it is not drawn by chance
	targets []Target
	cause   func(n *nemesis, h *host) // h is nil for a fault without targets

	virtual bool // it needs a VirtualWorld
	needs   need
	known   Known // that it would show
}

func (p *Plan) allows(f fault) bool {
	hasTarget := len(f.targets) == 0 || slices.ContainsFunc(f.targets, func(t Target) bool { return !p.lacks(t) })
	fitsShape := !p.isOfMachines() || !hasWord(ofBrokersAlone, f.name)
	return hasTarget && fitsShape && p.tries(f.known) && f.needs.isMet(p)
}

func faultNamed(name string) fault {
	return faults[slices.IndexFunc(faults, func(f fault) bool { return f.name == name })]
}

// plannedActions are the steps that happen in a cluster without any fault. The figures count them apart.
var plannedActions = []string{
	"terminated", "restarted", "reconfigured", "repaired", "backed-up", "elected", "topic-made-again", "members-change", "joined-from-last-file",
	"switched-by-election", "switched-by-signal", "subscribed-elsewhere", "drained", "topic-made-under-consumer",
	"listeners-slow", "consumers-wait", "drained-under-consumers", "transactions-left-open", "static-topic-moved", "transactions-given-up", "groups-sought",
	"backlog-read", "site-switched", "machine-replaced", "lingered", "jobs-outlast-restart",
}

var faults = []fault{
	{name: "killed", class: outage, weight: 3, targets: anyServer, cause: (*nemesis).kill},
	{name: "slaves-killed", class: outage, weight: 1, targets: theMaster, cause: (*nemesis).killSlaves, needs: aGroup},
	{name: "terminated", class: outage, weight: 3, targets: anyServer, cause: (*nemesis).terminate},
	{name: "stopped", class: outage, weight: 2, targets: anyServer, cause: (*nemesis).freeze},
	{name: "switched-off", class: outage, weight: 2, targets: anyServer, cause: (*nemesis).switchOff, virtual: true},
	{name: "killed-at-write", class: outage, weight: 3, targets: anyStore, cause: (*nemesis).killAtWrite, virtual: true},
	{name: "switched-off-at-write", class: outage, weight: 2, targets: anyStore, cause: (*nemesis).switchOffAtWrite, virtual: true},
	{name: "controller-unheard", class: outage, weight: 2, targets: anyBroker, cause: (*nemesis).loseControllerResponses, virtual: true, needs: controllers},
	{name: "isolated", class: outage, weight: 3, targets: anyServer, cause: (*nemesis).isolate},
	{name: "partitioned", class: outage, weight: 3, targets: anyServer, cause: (*nemesis).partition},
	{name: "slowed", class: outage, weight: 2, targets: anyServer, cause: (*nemesis).slow},
	{name: "disk-full", class: outage, weight: 2, targets: anyStore, cause: fill(100)},
	{name: "disk-nearly-full", class: outage, weight: 1, targets: anyStore, cause: fill(93)}, // a broker rejects sends above 90 %
	{name: "disk-slow", class: outage, weight: 2, targets: anyStore, cause: (*nemesis).slowDisk, virtual: true},
	{name: "descriptors-short", class: outage, targets: anyStore, cause: (*nemesis).refuseOpens, virtual: true}, // see drawBeside
	{name: "clock-wrong", class: outage, weight: 2, targets: anyServer, cause: (*nemesis).wrongClock, virtual: true},
	{name: "clock-far-wrong", class: outage, weight: 1, targets: anyBroker, cause: (*nemesis).farWrongClock, virtual: true, needs: with(ByAge)},
	{name: "location-slow", class: outage, weight: 1, cause: impair(ShareSlow), virtual: true, needs: aShare},
	{name: "location-full", class: outage, weight: 1, cause: impair(ShareFull), virtual: true, needs: aShare},
	{name: "location-away", class: outage, weight: 1, cause: impair(ShareAway), virtual: true, needs: aShare},
	{name: "listings-late", class: outage, cause: (*nemesis).delayListings, virtual: true, needs: aShare}, // see drawBeside
	{name: "object-lost", class: outage, weight: 1, cause: (*nemesis).loseObject, virtual: true, needs: with(Archive)},

	{name: "heal", class: event, cause: (*nemesis).heal},
	{name: "checked", class: event, cause: (*nemesis).recoverAndCheck},
	{name: "pause", class: event, weight: 3, cause: func(n *nemesis, _ *host) { n.pause(4 * time.Second) }},
	{name: "long-pause", class: event, weight: 1, cause: func(n *nemesis, _ *host) { n.pause(pick(n.random, 8*time.Second, 30*time.Second)) }},
	{name: "log-rolls-on", class: event, weight: 5, cause: (*nemesis).rollLog},
	{name: "hour-passes", class: event, weight: 4, cause: (*nemesis).passHour, virtual: true, needs: with(ByAge)},
	{name: "clock-set", class: event, weight: 1, targets: anyServer, cause: (*nemesis).setClock, virtual: true},
	{name: "connections-reset", class: event, weight: 2, targets: anyServer, cause: (*nemesis).resetConnections, virtual: true},
	{name: "crashed", class: event, weight: 3, targets: anyServer, cause: (*nemesis).crash},
	{name: "crashed-at-write", class: event, weight: 3, targets: anyBroker, cause: (*nemesis).crashAtWrite, virtual: true},
	{name: "crashed-in-start", class: event, weight: 2, targets: anyStore, cause: (*nemesis).crashInStart, virtual: true},
	{name: "crashed-in-stop", class: event, weight: 1, targets: anyStore, cause: (*nemesis).crashInStop, virtual: true},
	{name: "restarted", class: event, weight: 4, targets: anyServer, cause: (*nemesis).restart},
	{name: "all-killed", class: event, weight: 1, cause: (*nemesis).killAll},
	{name: "reconfigured", class: event, weight: 1, targets: anyBroker, cause: (*nemesis).reconfigure},
	{name: "repaired", class: event, weight: 2, targets: anyBroker, cause: (*nemesis).repair},
	{name: "backed-up", class: event, weight: 2, targets: theMaster, cause: (*nemesis).backUpStopped},
	{name: "snapshot-taken", class: event, targets: anyBroker, cause: (*nemesis).takeSnapshot, virtual: true},
	{name: "elected", class: event, weight: 2, targets: aSlave, cause: (*nemesis).electBesideMaster, needs: controllers},
	{name: "promoted-while-discarding", class: event, targets: aSlave, cause: (*nemesis).promoteWhileDiscarding, needs: asyncPair, virtual: true},
	{name: "promoted-back", class: event, targets: aSlave, cause: (*nemesis).promoteBack, needs: asyncPair, virtual: true},
	{name: "promoted-after-disk-loss", class: event, targets: aSlave, cause: (*nemesis).promoteAfterDiskLoss, needs: asyncPair, virtual: true},
	{name: "promoted", class: event, weight: 2, targets: aSlave, cause: (*nemesis).promote, needs: shape(Pair)},
	{name: "topic-made-again", class: event, weight: 3, cause: (*nemesis).remakeTopic, needs: spareTopicsWork},

	{name: "topic-made-under-consumer", class: episode, weight: 2, targets: theMaster, cause: (*nemesis).remakeUnderConsumer, needs: spareTopicsWork},
	{name: "power-cut", class: episode, weight: 2, targets: anyBroker, cause: (*nemesis).cutPower},
	{name: "power-cut-at-write", class: episode, weight: 2, targets: anyBroker, cause: (*nemesis).cutPowerAtWrite, virtual: true},
	{name: "power-cut-alone", class: episode, weight: 2, targets: anyBroker, cause: (*nemesis).cutPowerAlone, virtual: true, needs: unsyncedCopies},
	{name: "power-cut-behind-slaves", class: episode, weight: 2, targets: theMaster, cause: (*nemesis).cutPowerBehindSlaves, virtual: true, needs: parallelSyncs},
	{name: "replaced-while-cut-off", class: episode, weight: 2, targets: theMaster, cause: (*nemesis).replaceCutOff, virtual: true, needs: redundancy},
	{name: "lagging-slave-left", class: episode, weight: 3, targets: aSlave, cause: (*nemesis).leaveLaggingSlave, virtual: true, needs: syncedSet},
	{name: "slaves-missed", class: episode, weight: 2, cause: (*nemesis).missSlaves, virtual: true, needs: forwarders},
	{name: "set-change-unheard", class: episode, weight: 2, targets: aSlave, cause: (*nemesis).rejoinUnheard, virtual: true, needs: controllers},
	{name: "all-lose-power", class: episode, weight: 1, cause: (*nemesis).cutAllPower, virtual: true},
	{name: "disk-lost", class: episode, weight: 2, targets: anyStore, cause: (*nemesis).loseDisk, needs: aGroup},
	{name: "record-damaged", class: episode, weight: 2, targets: anyBroker, cause: (*nemesis).damageRecord, needs: redundancy},
	{name: "members-change", class: episode, weight: 1, cause: (*nemesis).changeMembers, needs: controllers},
	{name: "spread-interrupted", class: episode, weight: 9, targets: theMaster, cause: (*nemesis).spreadTopic, virtual: true, needs: forSpread},
	{name: "keys-without-master", class: episode, weight: 9, targets: theMaster, cause: (*nemesis).keepKeysInPlace, virtual: true, needs: forSpread},
	{name: "subscribed-elsewhere", class: episode, weight: 3, targets: theMaster, cause: (*nemesis).subscribeElsewhere, virtual: true, needs: forSpread},
	{name: "switched-by-election", class: episode, weight: 1, targets: aSlave, cause: (*nemesis).switchByElection, needs: controllers},
	{name: "switched-by-signal", class: episode, weight: 1, targets: theMaster, cause: (*nemesis).switchBySignal},
	{name: "switched-beside-hung-slave", class: episode, weight: 2, targets: aSlave, cause: (*nemesis).switchBesideHungSlave, virtual: true, needs: twoSlaves},
	{name: "fail-over-timed", class: episode, targets: theMaster, cause: (*nemesis).timeFailOver, needs: shape(ThreeBrokers)},
	{name: "replaced-after-retention", class: episode, weight: 1, targets: aSlave, cause: (*nemesis).replaceAfterRetention, needs: redundancy},
	{name: "joined-from-last-file", class: episode, weight: 1, targets: aSlave, cause: (*nemesis).joinFromLastFile, virtual: true},
	{name: "snapshot-put-back", class: episode, weight: 3, targets: anyBroker, cause: (*nemesis).putSnapshotBack, virtual: true},
	{name: "users-lost", class: episode, weight: 2, targets: anyBroker, cause: (*nemesis).loseUsers, needs: usersInGroup},
	{name: "user-changed-at-unconnected-slave", class: episode, targets: aSlave, cause: (*nemesis).changeUserAtUnconnectedSlave, needs: usersInGroup},
	{name: "copy-beside", class: episode, weight: 1, targets: anyBroker, cause: (*nemesis).startCopy, virtual: true},
	{name: "copy-purges", class: episode, weight: 2, targets: theMaster, cause: (*nemesis).purgeAtCopy, virtual: true, needs: with(Archive)},
	{name: "group-restored", class: episode, weight: 2, cause: (*nemesis).restoreGroup, virtual: true, needs: with(Backup)},
	{name: "cleaned-by-force", class: episode, weight: 1, targets: anyBroker, cause: (*nemesis).cleanByForce, virtual: true},
	{name: "drained", class: episode, weight: 1, targets: theMaster, cause: (*nemesis).drain, virtual: true},
	{name: "responses-lost", class: episode, weight: 1, targets: theMaster, cause: (*nemesis).loseResponses, virtual: true},
	{name: "listeners-slow", class: episode, weight: 1, cause: (*nemesis).slowListeners, virtual: true},
	{name: "consumers-wait", class: episode, weight: 1, targets: theMaster, cause: (*nemesis).keepConsumersWaiting, virtual: true},
	{name: "drained-under-consumers", class: episode, weight: 3, cause: (*nemesis).drainUnderConsumers, virtual: true, needs: shape(TwoGroups)},
	{name: "transactions-left-open", class: episode, weight: 1, cause: (*nemesis).leaveTransactionsOpen, virtual: true},
	{name: "transactions-given-up", class: episode, weight: 4, targets: theMaster, cause: (*nemesis).giveUpTransactions, virtual: true, needs: forGivingUp},
	{name: "static-topic-moved", class: episode, weight: 10, cause: (*nemesis).moveStaticTopic, virtual: true, needs: forMove},
	{name: "topic-created-by-send", class: episode, weight: 3, targets: theMaster, cause: (*nemesis).createTopicBySend, virtual: true, needs: withoutAsync},
	{name: "backlog-read", class: episode, weight: 3, targets: theMaster, cause: (*nemesis).readBacklog, virtual: true, needs: withoutAsync},
	{name: "fields-changed", class: episode, weight: 2, targets: theMaster, cause: (*nemesis).changeFieldsAndCrash, virtual: true, needs: withoutAsync},
	{name: "restrictions-changed", class: episode, weight: 2, targets: aSlave, cause: (*nemesis).changeRestrictions, virtual: true, needs: syncedSet},
	{name: "due-on-full-disk", class: episode, weight: 2, targets: theMaster, cause: (*nemesis).fillDiskUntilDue, virtual: true, needs: withoutAsync},
	{name: "groups-sought", class: episode, weight: 4, targets: theMaster, cause: (*nemesis).seekGroups, virtual: true, needs: withoutAsync},
	{name: "slip-undone", class: episode, weight: 3, targets: theMaster, cause: (*nemesis).undoSlip, virtual: true, needs: forUndo},
	{name: "topic-restored", class: episode, weight: 4, targets: theMaster, cause: (*nemesis).restoreUnderProducer, virtual: true, needs: forRestore},
	{name: "archive-late", class: episode, weight: 1, cause: lateDirectory(archiveOfBroker), virtual: true, needs: with(Archive)},
	{name: "queue-directory-late", class: episode, weight: 2, cause: lateDirectory(directoriesOfQueues), virtual: true, needs: with(Archive)},
	{name: "old-generation-late", class: episode, weight: 3, cause: lateDirectory(oldGenerations), virtual: true, needs: with(Archive)},

	// Only scenarios have these.
	{name: "joined-before-archive", class: episode, targets: aSlave, cause: (*nemesis).joinBeforeArchive, virtual: true, needs: archivingSet},
	{name: "put-back-and-cleaned", class: episode, targets: theMaster, cause: (*nemesis).putBackAndClean, virtual: true, needs: loneArchive},

	// drawMachines draws these.
	{name: "wiped", class: episode, targets: anyStore, cause: (*nemesis).wipeOne, virtual: true, needs: shape(ThreeMachines)},
	{name: "others-wiped", class: episode, targets: anyStore, cause: (*nemesis).wipeOthers, virtual: true, needs: shape(ThreeMachines)},
	{name: "machine-replaced", class: episode, targets: anyStore, cause: (*nemesis).replaceMachine, virtual: true, needs: shape(ThreeMachines)},
	{name: "dead-machine-replaced", class: episode, targets: anyStore, cause: (*nemesis).replaceDeadMachine, virtual: true, needs: shape(ThreeMachines)},
	{name: "move-interrupted", class: episode, targets: anyStore, cause: (*nemesis).interruptReplacement, virtual: true, needs: shape(ThreeMachines)},

	// drawLinger draws these.
	{name: "lingered", class: episode, cause: (*nemesis).stopWithLinger, virtual: true, needs: twoSlaves},
	{name: "killed-in-linger", class: episode, cause: (*nemesis).killInLinger, virtual: true, needs: twoSlaves},

	// drawJobs draws these.
	{name: "jobs-outlast-restart", class: episode, cause: interruptJobs((*jobTrial).restartServers), virtual: true, needs: withoutAsync},
	{name: "jobs-outlast-crash", class: episode, cause: interruptJobs((*jobTrial).crashMaster), virtual: true, needs: withoutAsync},
	{name: "jobs-outlast-worker", class: episode, cause: interruptJobs((*jobTrial).killWorkers), virtual: true, needs: withoutAsync},

	// aimAtStandbys draws these.
	{name: "link-cut", class: outage, cause: (*nemesis).cutLink, virtual: true, needs: twoSites},
	{name: "link-slow", class: outage, cause: (*nemesis).slowLink, virtual: true, needs: twoSites},
	{name: "standby-missed", class: episode, cause: (*nemesis).missStandby, virtual: true, needs: aStandby},
	{name: "site-switched", class: episode, cause: (*nemesis).switchSite, virtual: true, needs: twoSites},
	{name: "site-switch-interrupted", class: episode, cause: (*nemesis).interruptSwitch, virtual: true, needs: twoSites},
	{name: "site-lost", class: episode, cause: loseSite(false), virtual: true, needs: twoSites},
	{name: "site-cut-off", class: episode, cause: loseSite(true), virtual: true, needs: twoSites},
}
