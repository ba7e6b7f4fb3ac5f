package model

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
)

// An Excuse names a case in which a check accepts a loss or a failure that nobody has asked for. What ends by age,
// by a purge or by a recall needs none.
type Excuse string

// The excuses. docs/internals/simulator.md says which messages each of them covers.
const (
	PowerCut       Excuse = "power-cut"
	OlderDisk      Excuse = "older-disk"
	Restore        Excuse = "restore"
	AsyncFailOver  Excuse = "async-fail-over"
	Promotion      Excuse = "promotion"
	LostRetry      Excuse = "lost-retry"
	ClockAhead     Excuse = "clock-ahead"
	ForcedCleaning Excuse = "forced-cleaning"
	LeftOut        Excuse = "left-out"
	GivenUp        Excuse = "given-up"
	NotArchived    Excuse = "not-archived"
	OvertakenKeys  Excuse = "overtaken-keys"

	// These excuse another check than that for a lost message.

	LateFailOver  Excuse = "late-fail-over"
	MasterRefuses Excuse = "master-refuses"
	DamageAtStart Excuse = "damage-at-start"
	FullAtStart   Excuse = "full-at-start"
	BackupBreak   Excuse = "backup-break"
	WrongClock    Excuse = "wrong-clock"
	TrueFinding   Excuse = "true-finding"
	UnknownFork   Excuse = "unknown-fork"
	LateCopy      Excuse = "late-copy"
	HungLeader    Excuse = "hung-leader"
	HalfCreated   Excuse = "half-created"
)

// A Ground says what allows an excuse.
type Ground struct {
	Clause Clause // of the fault model
	Rule   string // the place in the manual, below docs/, that has the exact case
}

// Excuses defines the excuses. A case that no clause allows gets none: it is a bug.
var Excuses = map[Excuse]Ground{
	PowerCut:       {AcceptedLoss, "concepts/guarantees.md#data-loss-after-a-power-loss-or-with-a-full-or-broken-disk"},
	OlderDisk:      {AcceptedLoss, "concepts/guarantees.md#data-loss-after-a-power-loss-or-with-a-full-or-broken-disk"},
	Restore:        {AcceptedLoss, "operate/backup.md#restore-a-backup-or-go-back-to-a-point-in-time"},
	AsyncFailOver:  {AcceptedLoss, "concepts/guarantees.md#messages-are-lost-in-a-failover"},
	Promotion:      {AcceptedLoss, "deploy/disaster-recovery.md#what-a-promotion-does"},
	LostRetry:      {AcceptedLoss, "concepts/guarantees.md#messages-are-lost-in-a-failover"},
	ClockAhead:     {AcceptedLoss, "troubleshoot/symptoms.md#the-brokers-clock-was-wrong-clock-jump-ntp"},
	ForcedCleaning: {AcceptedLoss, "concepts/guarantees.md#data-loss-after-a-power-loss-or-with-a-full-or-broken-disk"},
	LeftOut:        {AcceptedLoss, "concepts/guarantees.md#a-new-master-is-missing-older-messages"},
	GivenUp:        {Rejection, "operate/archive.md#an-archived-object-is-missing-or-corrupt"},
	NotArchived:    {TakingBack, "concepts/guarantees.md#messages-are-missing-from-the-archive"},
	OvertakenKeys:  {Rejection, "concepts/guarantees.md#messages-are-missing-from-the-archive"},
	LateFailOver:   {OneFault, "reference/protocol.md#messages-in-flight-after-a-failover"},
	MasterRefuses:  {Rejection, "deploy/custom-clusters.md#a-master-starts-after-a-crash-or-with-an-empty-disk"},
	DamageAtStart:  {OneFault, "troubleshoot/disk-and-corruption.md#a-replica-repairs-corrupt-records-by-itself"},
	FullAtStart:    {OneFault, "internals/crash-safety.md"},
	BackupBreak:    {AcceptedLoss, "operate/backup.md#the-backup-has-a-break-a-gap"},
	WrongClock:     {OneFault, "troubleshoot/symptoms.md#the-brokers-clock-was-wrong-clock-jump-ntp"},
	TrueFinding:    {AcceptedLoss, "operate/monitoring.md#find-the-cause-of-a-problem-with-gantry-doctor"},
	UnknownFork:    {AcceptedLoss, "concepts/replication.md#a-slave-has-quarantined-messages-in-diverged"},
	LateCopy:       {OneFault, "develop/delayed-messages.md#a-recalled-message-was-delivered"},
	HungLeader:     {OneFault, "deploy/custom-clusters.md#run-controllers"},
	HalfCreated:    {OneFault, "operate/topics-and-groups.md#a-deleted-topic-comes-back-or-its-offsets-do-not-begin-at-0"},
}

// Cite returns the name of an excuse with its line of the fault model. It panics for one that Excuses lacks.
func (e Excuse) Cite() string {
	ground, ok := Excuses[e]
	if !ok {
		panic("the excuse " + string(e) + " has no line of the fault model; add it to model.Excuses")
	}
	return fmt.Sprintf("%s by %v", e, ground.Clause)
}

// Excused counts the acknowledged messages that a member or a reader must have, and those among them
// that an excuse covers now, by the excuse's name. Such a message counts also if it is not missing,
// because no check would notice its loss.
func (l *Ledger) Excused() (checked int, excused map[string]int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	excused = map[string]int{}
	for _, m := range l.messages {
		if !m.Acknowledged || m.Indirect && len(m.Readers) == 0 {
			continue
		}
		checked++
		if e := l.excuseLocked(m); e != "" {
			excused[string(e)]++
		}
	}
	return checked, excused
}

// Use notes that a check has failed, and that an excuse which covers no message lets the run continue.
func (l *Ledger) Use(e Excuse) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.used[e] = true
}

// Used returns the excuses that a check has needed, apart from those that Excused counts.
func (l *Ledger) Used() []Excuse {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Sorted(maps.Keys(l.used))
}

// excuseLocked returns an excuse by which a member or a reader may lack a message, or "".
func (l *Ledger) excuseLocked(m *Message) Excuse {
	switch {
	case m.lostBy != "" || m.endedBy != "":
		return cmp.Or(m.lostBy, m.endedBy)
	case l.isAtRiskLocked(m.Answered):
		return AsyncFailOver
	case len(m.excused) > 0 || m.Delay == 0 && l.isLeftOutLocked(m):
		return LeftOut
	case l.isTakenByForceLocked(m):
		return ForcedCleaning
	case m.Delay == 0 && (l.mayHaveEndedEarlyLocked("", m) || !l.rules[m.Topic].Archived && l.mayHaveLeftLogEarlyLocked(m) && !l.isNeededLocked(m)):
		return ClockAhead
	}
	return ""
}
