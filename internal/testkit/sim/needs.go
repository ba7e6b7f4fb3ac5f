package sim

import "slices"

// A need is what a fault or a workload asks of a plan. The zero value is met by every plan.
type need struct {
	text  string
	check func(*Plan) bool
}

func (n need) isMet(p *Plan) bool { return n.check == nil || n.check(p) }

func with(t Trait) need {
	return need{`"with ` + string(t) + `"`, func(p *Plan) bool { return p.has(t) }}
}

func shape(s Shape) need {
	return need{`"shape ` + string(s) + `"`, func(p *Plan) bool { return p.Shape == s }}
}

// IsRecommended reports whether the plan has the set-up that the manual recommends: three replicas under
// controllers, and sends that wait.
func (p *Plan) IsRecommended() bool { return sizes[p.Shape].brokers == 3 && p.isRedundant() }

func usesShare(p *Plan) bool { return p.has(Archive) || p.has(Backup) }

var (
	aGroup          = need{"a shape with slaves", func(p *Plan) bool { return !p.isLone() }}
	controllers     = need{"a shape with controllers", (*Plan).isControlled}
	redundancy      = need{"a shape with slaves, without async", (*Plan).isRedundant}
	asyncPair       = need{`"shape pair" and "with async"`, func(p *Plan) bool { return p.Shape == Pair && p.has(Async) }}
	twoSlaves       = need{`"shape three-brokers" or "shape three-machines", without async`, (*Plan).IsRecommended}
	usersInGroup    = need{`"with users" and a shape with slaves, without async`, func(p *Plan) bool { return p.has(Users) && p.isRedundant() }}
	anArchive       = need{`"with archive" or "with local-archive"`, (*Plan).archives}
	aShare          = need{`"with archive" or "with backup"`, usesShare}
	spareTopicsWork = need{`"work spare-topics"`, func(p *Plan) bool { return p.works("spare-topics") }}

	archivingSet = need{`"with archive" and a shape with controllers, without async`, func(p *Plan) bool { return p.has(Archive) && syncedSet.isMet(p) }}
	loneArchive  = need{`"shape one-broker" and "with archive"`, func(p *Plan) bool { return p.Shape == OneBroker && p.has(Archive) }}

	// The ledger cannot follow a restore to a moment between a slip and its undoing.
	forUndo = need{`"work long-reserve-time", and neither backup nor archiveUndoTime`, func(p *Plan) bool {
		return p.works("long-reserve-time") && !p.has(Backup) && !slices.Contains(p.Settings, erasesAtOnce)
	}}
	forRestore = need{"a plan without async and backup", func(p *Plan) bool { return !p.has(Async) && !p.has(Backup) }}
)
