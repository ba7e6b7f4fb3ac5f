package sim

import (
	"math/rand/v2"
	"slices"
	"strings"
)

// variations are settings that change no promise. A plan has some of them, with any of their
// values, and an operator gives a member another value than the others have.
var variations = []string{
	"brokerElectionPriority=1|2|3",
	"compactionScheduleInternal=200|3000",
	"enableConsumeQueueExt=true|false",
	"flushCommitLogLeastPages=0|16",
	"flushConsumerOffsetInterval=300|20000",
	"flushDelayOffsetInterval=500|60000",
	"haSendHeartbeatInterval=500|2000",
	"haTransferBatchSize=512|4096",
	"keepDelayLevel=true|false",
	"longPollingEnable=true|false",
	"maxTransferBytesOnMessageInMemory=3000|20000",
	"maxTransferCountOnMessageInMemory=4|1024",
	"memoryLimit=67108864|268435456",
	"messageIndexEnable=true|false",
	"slaveReadEnable=true|false",
	"slaveTimeout=1000|2000",
	"useSeparateRetryQueue=true|false",
	"writeWithoutMmap=true|false",
}

// erasesAtOnce is not among the variations, because some steps need its absence on all members.
const erasesAtOnce = "archiveUndoTime=0"

func pick[T any](r *rand.Rand, from ...T) T { return from[r.IntN(len(from))] }

func drawSetting(r *rand.Rand, variation string) string {
	name, values, _ := strings.Cut(variation, "=")
	return name + "=" + pick(r, strings.Split(values, "|")...)
}

// A focus is features that work on the same state, and the faults that disturb it. A plan with a focus
// has all of them, and few other faults. Chance alone would seldom bring so many together.
type focus struct {
	shapes    []Shape
	traits    []Trait // one with a minus sign is left out
	workloads string  // likewise
	faults    string
}

var (
	anyShape = []Shape{OneBroker, OneBroker, Pair, Pair, Pair, TwoBrokers, TwoBrokers, ThreeBrokers, ThreeBrokers, TwoGroups}
	noFocus  = focus{shapes: anyShape}
	focuses  = []focus{
		noFocus, noFocus, noFocus, noFocus, noFocus,
		// A standalone broker and its archive disagree.
		{[]Shape{OneBroker}, []Trait{Archive}, "compaction long-reserve-time", `log-rolls-on long-pause hour-passes restarted
			snapshot-put-back group-restored copy-purges slip-undone archive-late queue-directory-late old-generation-late`},
		// A standalone broker goes back in time, and its archive gets new generations.
		{[]Shape{OneBroker}, []Trait{Archive}, "long-reserve-time -compaction", "log-rolls-on long-pause snapshot-put-back old-generation-late"},
		// A master changes the archive while it is ahead of its slaves.
		{[]Shape{Pair, TwoBrokers}, []Trait{Archive, Async}, "compaction spare-topics", "log-rolls-on long-pause hour-passes topic-made-again isolated"},
		// A master has messages that are not confirmed.
		{[]Shape{Pair}, nil, "pulls", "pause repaired backed-up crashed restarted disk-full"},
		// Members have tables of different ages.
		{[]Shape{Pair, Pair, TwoBrokers}, []Trait{Users}, "changes spare-topics", "users-lost snapshot-put-back disk-lost topic-made-again promoted elected"},
		// The cluster grows and shrinks.
		{[]Shape{TwoGroups}, []Trait{"-" + Async}, "-changes", "spread-interrupted keys-without-master subscribed-elsewhere static-topic-moved drained drained-under-consumers pause crashed"},
		// The set-up that the manual recommends has one election after the other.
		{[]Shape{ThreeBrokers}, []Trait{"-" + Async}, "pulls", `killed stopped isolated partitioned killed-at-write controller-unheard
			pause elected crashed-at-write power-cut-at-write set-change-unheard lagging-slave-left power-cut-alone power-cut-behind-slaves disk-lost members-change`},
	}
)

func hasWord(words, word string) bool { return slices.Contains(strings.Fields(words), word) }

// stepsOfARun makes the faults of a long run cost more than its start and its last checks.
const stepsOfARun = 60

// stepsOfAKernelRun are more than fit into most runs, which end by Options.Length.
const stepsOfAKernelRun = 240

// Draw returns the plan of a seed for a virtual world. It has a random subset of everything,
// because a fault that needs one thing to happen often is hidden by all the others.
// Nearly all plans stay inside the fault model.
func Draw(seed uint64, known []Known) *Plan {
	r := rand.New(rand.NewPCG(seed, 0))
	p := &Plan{Seed: seed, Known: known}
	p.drawShortOrLong(r)
	if seed > regularSeeds {
		p.drawStandbys(rand.New(rand.NewPCG(seed, 4)))
		p.drawBeside(rand.New(rand.NewPCG(seed, 1)), faultNamed("descriptors-short"), 6)
		p.drawBeside(rand.New(rand.NewPCG(seed, 2)), faultNamed("listings-late"), 5)
		if rand.New(rand.NewPCG(seed, 3)).IntN(20) == 0 {
			p.Workloads = append(p.Workloads, overHTTP)
		}
		if rand.New(rand.NewPCG(seed, 11)).IntN(8) == 0 {
			p.Workloads = append(p.Workloads, byKeyWorkload)
		}
		if rand.New(rand.NewPCG(seed, 91)).IntN(12) == 0 && aKeyIndex.isMet(p) {
			p.Workloads = append(p.Workloads, repeatedSends)
		}
		// Its log expires within seconds, and a first copy that has left the log drops no duplicate.
		if rand.New(rand.NewPCG(seed, 92)).IntN(10) == 0 && !p.works(repeatedSends) {
			p.Workloads = append(p.Workloads, keptLettersWorkload)
		}
		p.drawMachines(rand.New(rand.NewPCG(seed, 5)))
		p.drawLinger(rand.New(rand.NewPCG(seed, 7)))
		p.drawJobs(rand.New(rand.NewPCG(seed, 12)))
		p.drawFaultFreeStart(rand.New(rand.NewPCG(seed, 21)))
		p.drawTightQuota(rand.New(rand.NewPCG(seed, 13)))
	}
	if r := rand.New(rand.NewPCG(seed, 6)); r.IntN(outsideOneIn) == 0 {
		p.pileUp(r)
	} else {
		p.keepInside()
	}
	return p
}

func (p *Plan) drawShortOrLong(r *rand.Rand) {
	if r.IntN(100) < shortPercent {
		p.drawShort(r)
	} else {
		p.drawLong(r)
	}
}

// regularSeeds are run before each push, beside scenarios for what drawBeside, drawStandbys, drawMachines, drawLinger, drawJobs and drawTightQuota add to the others.
const regularSeeds = 80

// poppingWorkloads have consumers that pop, which a full memory quota limits.
const poppingWorkloads = `pops invisible-times dead-letters filter ordered-pops grpc-fifo grpc-push grpc-simple grpc-transactions priorities
	lite-topics compaction ` + byKeyWorkload + " " + overHTTP

// drawTightQuota gives the trait to one in six of the plans whose consumers pop.
func (p *Plan) drawTightQuota(r *rand.Rand) {
	if r.IntN(6) == 0 && slices.ContainsFunc(strings.Fields(poppingWorkloads), p.works) {
		p.Traits = append(p.Traits, TightQuota)
	}
}

// drawBeside gives an outage to one in so many of the plans that allow it, during about half of their rounds.
// It has random numbers of its own, so the other steps of a seed do not depend on it.
func (p *Plan) drawBeside(r *rand.Rand, f fault, oneIn int) {
	if r.IntN(oneIn) > 0 || !p.allows(f) {
		return
	}
	steps, hasBegun := p.Steps, false
	p.Steps = nil
	for _, s := range steps {
		if s.Fault == "heal" || faultNamed(s.Fault).class == episode { // these end all outages
			hasBegun = false
		} else if !hasBegun && r.IntN(2) == 0 {
			hasBegun = true
			p.addStep(r, f, "")
		}
		p.Steps = append(p.Steps, s)
	}
	if hasBegun {
		p.addStep(r, faultNamed("heal"), "")
	}
}

func (p *Plan) drawLong(r *rand.Rand) {
	focus := pick(r, focuses...)
	p.drawSetUp(r, focus, 1)
	for _, w := range drawnWorkloads() {
		if (r.IntN(100) < w.percent || hasWord(focus.workloads, w.name)) && !hasWord(focus.workloads, "-"+w.name) && w.needs.isMet(p) {
			p.Workloads = append(p.Workloads, w.name)
		}
	}
	p.drawSteps(r, stepsOfARun, func(f fault) bool {
		if focus.faults == "" {
			return r.IntN(5) < 3
		}
		return r.IntN(6) == 0 || hasWord(focus.faults, f.name)
	})
}

// recommendedPercent of the plans whose focus allows that get three replicas under controllers, and
// sends that wait. Together with those that have this set-up by chance, they are over half of all plans.
const recommendedPercent = 66

// drawSetUp draws the shape, the traits and the settings. Traits are rarer by a factor.
func (p *Plan) drawSetUp(r *rand.Rand, focus focus, rarity int) {
	p.Shape, p.Traits, p.Settings = pick(r, focus.shapes...), nil, nil
	isRecommended := r.IntN(100) < recommendedPercent && slices.Contains(focus.shapes, ThreeBrokers)
	if isRecommended {
		p.Shape = ThreeBrokers
	}
	with := func(t Trait, percent int, fits bool) {
		if (r.IntN(100*rarity) < percent || slices.Contains(focus.traits, t)) && fits && !slices.Contains(focus.traits, "-"+t) {
			p.Traits = append(p.Traits, t)
		}
	}
	with(Users, 35, true)
	with(WithProxy, 25*rarity, true)
	with(Archive, 55, true)
	with(LocalArchive, 25, p.isLone() && !p.has(Archive))
	with(Backup, 35, true)
	with(AsyncFlush, 20*rarity, true)
	with(Async, 35, !p.isLone() && !isRecommended)
	with(ByAge, 35, true)
	with(ExpireAll, 50, true)
	// The test cannot follow the positions of a log that any failover may cut.
	with(ByAge, 100*rarity, p.has(Async) && p.isControlled() && !p.has(ByAge))
	for _, v := range variations {
		if r.IntN(4) == 0 {
			p.Settings = append(p.Settings, drawSetting(r, v))
		}
	}
	if r.IntN(2) == 0 {
		p.Settings = append(p.Settings, erasesAtOnce)
	}
}

// DrawForKernel returns the plan of a seed for real processes. Such a run is slow, so it has every
// workload and fault that fits. Eight seeds in a row give each of four kinds of group with and
// without access control, and two of three seeds have an archive.
func DrawForKernel(seed uint64) *Plan {
	p := &Plan{Seed: seed, Shape: []Shape{ThreeBrokers, TwoBrokers, ThreeBrokers, Pair}[seed%4], Traits: []Trait{Backup}}
	for _, t := range []struct {
		Trait
		on bool
	}{{AsyncFlush, seed%4 == 2}, {Users, (seed+seed/4)%2 == 0}, {Archive, seed%3 > 0}} {
		if t.on {
			p.Traits = append(p.Traits, t.Trait)
		}
	}
	for _, w := range workloads {
		if !w.virtual && w.needs.isMet(p) {
			p.Workloads = append(p.Workloads, w.name)
		}
	}
	p.drawSteps(rand.New(rand.NewPCG(seed, 0)), stepsOfAKernelRun, func(f fault) bool { return !f.virtual })
	p.keepInside()
	// This one comes early, so that the shortest run has it.
	early := slices.IndexFunc(p.Steps, func(s Step) bool { return s.Fault == "heal" })
	p.Steps = slices.Insert(p.Steps, early+1, Step{Fault: "replaced-after-retention", Target: Slave})
	return p
}

// drawSteps draws rounds of the faults that are taken. A round is one of these:
//
//   - An episode.
//   - Outages that overlap each other and some events. keepInside divides a round that has too many.
//   - An absence: one member is away while things happen to the other, and may then take over.
//     Chance alone would seldom put so much between the two ends of one outage.
func (p *Plan) drawSteps(r *rand.Rand, steps int, taken func(fault) bool) {
	lots := map[class][]fault{outage: {faultNamed("killed")}, event: {faultNamed("pause")}}
	for _, f := range faults {
		if p.allows(f) && taken(f) {
			lots[f.class] = append(lots[f.class], slices.Repeat([]fault{f}, f.weight)...)
		}
	}
	add := func(f fault, aim Target) { p.addStep(r, f, aim) }
	isPromotion := func(f fault) bool { return f.name == "promoted" }
	absences, episodes := pick(r, 0, 2, 4, 6), pick(r, 2, 2, 4) // of ten rounds
	for len(p.Steps) < steps {
		switch lot := r.IntN(10); {
		case lot >= 10-episodes && len(lots[episode]) > 0:
			add(pick(r, lots[episode]...), "")
			continue
		case lot < absences:
			if !p.isLone() {
				add(faultNamed(pick(r, "killed", "killed", "stopped", "isolated")), Slave)
			}
			if p.isControlled() && r.IntN(2) == 0 {
				p.Steps[len(p.Steps)-1] = Step{Fault: "isolated", Target: Master, Seed: r.Uint32N(1 << 16)}
			}
			for range 2 + r.IntN(5) {
				add(pick(r, slices.DeleteFunc(slices.Clone(lots[event]), isPromotion)...), Master)
			}
			if p.Shape == Pair && r.IntN(2) == 0 {
				add(faultNamed("promoted"), Slave)
			}
		default:
			for range pick(r, 1, 2, 2, 2, 3, 4) {
				add(pick(r, lots[outage]...), "")
				for r.IntN(3) == 0 {
					add(pick(r, lots[event]...), "")
				}
			}
		}
		add(faultNamed("heal"), "")
	}
}

// addStep aims at a target if the fault can have that.
func (p *Plan) addStep(r *rand.Rand, f fault, aim Target) {
	s := Step{Fault: f.name, Seed: r.Uint32N(1 << 16), Target: aim}
	if targets := slices.DeleteFunc(slices.Clone(f.targets), p.lacks); len(targets) == 0 {
		s.Target = ""
	} else if !slices.Contains(targets, aim) {
		s.Target = pick(r, targets...)
	}
	p.Steps = append(p.Steps, s)
}
