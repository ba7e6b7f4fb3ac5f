package sim

import (
	"slices"
	"time"
)

// A class says when a fault may happen.
type class int

const (
	outage  class = iota // lasts until the next heal, and destroys no data, so any number may overlap
	event                // happens at once, also during outages
	episode              // begins in a healthy cluster, because it may destroy a copy of the data
)

// A Target is the role of the server that a step hits.
type Target string

// The targets. Where several servers have the role, the step's seed chooses.
const (
	Master        Target = "master"
	Slave         Target = "slave"
	Leader        Target = "leader"
	AnyController Target = "controller"
	AnyNameServer Target = "namesrv"
	TheProxy      Target = "proxy"
)

func (p *Plan) lacks(t Target) bool {
	return t == Slave && p.isLone() || (t == Leader || t == AnyController) && !p.isControlled() || t == TheProxy && !p.has(WithProxy)
}

// A target that is listed twice is drawn twice as often.
var (
	anyServer = []Target{Master, Master, Master, Master, Slave, Slave, Slave, Slave, Leader, Leader, AnyController, AnyNameServer, TheProxy}
	anyStore  = []Target{Master, Master, Master, Slave, Slave, Leader, AnyController}
	anyBroker = []Target{Master, Slave}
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

	virtual bool             // it needs a VirtualWorld
	fits    func(*Plan) bool // nil: every plan
	known   Known            // that it would show
}

func (p *Plan) allows(f fault) bool {
	hasTarget := len(f.targets) == 0 || slices.ContainsFunc(f.targets, func(t Target) bool { return !p.lacks(t) })
	return hasTarget && p.tries(f.known) && (f.fits == nil || f.fits(p))
}

func faultNamed(name string) fault {
	return faults[slices.IndexFunc(faults, func(f fault) bool { return f.name == name })]
}

func with(t Trait) func(*Plan) bool { return func(p *Plan) bool { return p.has(t) } }

func usesShare(p *Plan) bool { return p.has(Archive) || p.has(Backup) }

var faults = []fault{
	{name: "killed", class: outage, weight: 3, targets: anyServer, cause: (*nemesis).kill},
	{name: "terminated", class: outage, weight: 3, targets: anyServer, cause: (*nemesis).terminate},
	{name: "stopped", class: outage, weight: 2, targets: anyServer, cause: (*nemesis).freeze},
	{name: "switched-off", class: outage, weight: 2, targets: anyServer, cause: (*nemesis).switchOff, virtual: true},
	{name: "isolated", class: outage, weight: 3, targets: anyServer, cause: (*nemesis).isolate},
	{name: "partitioned", class: outage, weight: 3, targets: anyServer, cause: (*nemesis).partition},
	{name: "slowed", class: outage, weight: 2, targets: anyServer, cause: (*nemesis).slow},
	{name: "disk-full", class: outage, weight: 2, targets: anyStore, cause: fill(100)},
	{name: "disk-nearly-full", class: outage, weight: 1, targets: anyStore, cause: fill(93)}, // a broker refuses sends above 90 %
	{name: "disk-slow", class: outage, weight: 2, targets: anyStore, cause: (*nemesis).slowDisk, virtual: true},
	{name: "clock-wrong", class: outage, weight: 2, targets: anyServer, cause: wrongClock(20 * time.Second), virtual: true},
	{name: "clock-far-wrong", class: outage, weight: 1, targets: anyBroker, cause: wrongClock(30 * 24 * time.Hour), virtual: true, fits: with(ByAge), known: WrongClock},
	{name: "location-slow", class: outage, weight: 1, cause: impair(ShareSlow), virtual: true, fits: usesShare},
	{name: "location-full", class: outage, weight: 1, cause: impair(ShareFull), virtual: true, fits: usesShare},
	{name: "location-away", class: outage, weight: 1, cause: impair(ShareAway), virtual: true, fits: usesShare},
	{name: "object-lost", class: outage, weight: 1, cause: (*nemesis).loseObject, virtual: true, fits: with(Archive)},

	{name: "heal", class: event, cause: (*nemesis).heal},
	{name: "pause", class: event, weight: 3, cause: func(n *nemesis, _ *host) { n.pause(4 * time.Second) }},
	{name: "long-pause", class: event, weight: 1, cause: func(n *nemesis, _ *host) { n.pause(pick(n.random, 8*time.Second, 30*time.Second)) }},
	{name: "log-rolls-on", class: event, weight: 5, cause: (*nemesis).rollLog},
	{name: "hour-passes", class: event, weight: 4, cause: (*nemesis).passHour, virtual: true, fits: with(ByAge)},
	{name: "clock-set", class: event, weight: 1, targets: anyServer, cause: (*nemesis).setClock, virtual: true},
	{name: "connections-reset", class: event, weight: 2, targets: anyServer, cause: (*nemesis).resetConnections, virtual: true},
	{name: "crashed", class: event, weight: 3, targets: anyServer, cause: (*nemesis).crash},
	{name: "restarted", class: event, weight: 4, targets: anyServer, cause: (*nemesis).restart},
	{name: "all-killed", class: event, weight: 1, cause: (*nemesis).killAll},
	{name: "reconfigured", class: event, weight: 1, targets: anyBroker, cause: (*nemesis).reconfigure},
	{name: "repaired", class: event, weight: 2, targets: anyBroker, cause: (*nemesis).repair},
	{name: "backed-up", class: event, weight: 2, targets: theMaster, cause: (*nemesis).backUpStopped},
	{name: "elected", class: event, weight: 2, targets: aSlave, cause: (*nemesis).elect, fits: (*Plan).isControlled},
	{name: "promoted", class: event, weight: 2, targets: aSlave, cause: (*nemesis).promote, fits: func(p *Plan) bool { return p.Shape == Pair }},
	{name: "topic-made-again", class: event, weight: 3, cause: (*nemesis).remakeTopic, fits: func(p *Plan) bool { return p.works("spare-topics") }},

	{name: "power-cut", class: episode, weight: 2, targets: anyBroker, cause: (*nemesis).cutPower},
	{name: "all-lose-power", class: episode, weight: 1, cause: (*nemesis).cutAllPower, virtual: true},
	{name: "disk-lost", class: episode, weight: 2, targets: anyStore, cause: (*nemesis).loseDisk, fits: func(p *Plan) bool { return !p.isLone() }},
	{name: "record-damaged", class: episode, weight: 2, targets: anyBroker, cause: (*nemesis).damageRecord, fits: (*Plan).isRedundant},
	{name: "members-change", class: episode, weight: 1, cause: (*nemesis).changeMembers, fits: (*Plan).isControlled},
	{name: "switched-by-election", class: episode, weight: 1, targets: aSlave, cause: (*nemesis).switchByElection, fits: (*Plan).isControlled},
	{name: "switched-by-signal", class: episode, weight: 1, targets: theMaster, cause: (*nemesis).switchBySignal},
	{name: "switched-beside-hung-slave", class: episode, weight: 2, targets: aSlave, cause: (*nemesis).switchBesideHungSlave, virtual: true, fits: fitsHungSlave},
	{name: "fail-over-timed", class: episode, targets: theMaster, cause: (*nemesis).timeFailOver, fits: func(p *Plan) bool { return p.Shape == ThreeBrokers }},
	{name: "replaced-after-retention", class: episode, weight: 1, targets: aSlave, cause: (*nemesis).replaceAfterRetention, fits: (*Plan).isRedundant},
	{name: "joined-from-last-file", class: episode, weight: 1, targets: aSlave, cause: (*nemesis).joinFromLastFile, virtual: true, fits: fitsLastFile},
	{name: "snapshot-put-back", class: episode, weight: 3, targets: anyBroker, cause: (*nemesis).putSnapshotBack, virtual: true, fits: fitsSnapshot},
	{name: "users-lost", class: episode, weight: 2, targets: anyBroker, cause: (*nemesis).loseUsers, fits: func(p *Plan) bool { return p.has(Users) && p.isRedundant() }},
	{name: "copy-beside", class: episode, weight: 1, targets: anyBroker, cause: (*nemesis).startCopy, virtual: true, fits: fitsCopy},
	{name: "copy-purges", class: episode, weight: 2, targets: theMaster, cause: (*nemesis).purgeAtCopy, virtual: true, fits: with(Archive), known: ArchiveOwner},
	{name: "group-restored", class: episode, weight: 2, cause: (*nemesis).restoreGroup, virtual: true, fits: with(Backup)},
	{name: "cleaned-by-force", class: episode, weight: 1, targets: anyBroker, cause: (*nemesis).cleanByForce, virtual: true, fits: fitsForce},
	{name: "archive-late", class: episode, weight: 1, cause: lateDirectory(archiveOfBroker), virtual: true, fits: with(Archive)},
	{name: "queue-directory-late", class: episode, weight: 2, cause: lateDirectory(directoriesOfQueues), virtual: true, fits: with(Archive), known: AbsentDirectory},
	{name: "old-generation-late", class: episode, weight: 3, cause: lateDirectory(oldGenerations), virtual: true, fits: with(Archive), known: AbsentGeneration},
}
