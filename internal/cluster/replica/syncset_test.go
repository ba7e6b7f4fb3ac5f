package replica

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/settings"
)

func (r *rig) proposes(want ...int64) {
	r.t.Helper()
	if _, got := r.propose(); !slices.Equal(got, want) {
		r.t.Fatalf("proposes %v, want %v", got, want)
	}
}

func TestMemberWithoutAConnectionIsAwaitedUntilTheControllerAnswers(t *testing.T) {
	withRig(t, controlled, 1, func(r *rig) {
		a, b := r.connect(2, 0), r.connect(3, 0)
		r.proposes(1, 2, 3)
		r.agree(2, []int64{1, 2, 3})
		r.put(nil, r.ackedBy(a, b))
		r.remove(a)
		r.put(ErrSlaveTimeout, r.ackedBy(b))
		r.remove(b)
		r.proposes(1)
		r.put(ErrSlaveTimeout, func() { r.agree(1, []int64{1}) }) // an outdated response
		if r.visible != 100 {
			r.t.Errorf("consumers see the log up to %d", r.visible)
		}
		r.put(nil, func() { r.agree(3, []int64{1}) })
	})
}

func TestUnansweredProposalIsAwaited(t *testing.T) {
	withRig(t, controlled, 1, func(r *rig) {
		s := r.connect(2, 0)
		r.proposes(1, 2)
		r.proposes(1, 2)
		r.refused(1, []int64{1, 2}) // only one of the two
		r.remove(s)
		r.put(ErrSlaveTimeout, func() { r.agree(1, []int64{1}) })
		r.proposes(1)
		r.put(nil, func() { r.agree(2, []int64{1}) })
	})
}

// A Java controller rejects an unchanged set, so the epoch stays and the unanswered proposal
// may still be applied.
func TestUnansweredProposalOutlastsTheRefusalOfAnUnchangedSet(t *testing.T) {
	for _, joins := range []int64{2, 3} { // the proposed member, or another
		withRig(t, controlled, 1, func(r *rig) {
			s := r.connect(2, 0)
			r.proposes(1, 2)
			r.remove(s)
			r.proposes(1)
			r.put(ErrSlaveTimeout, func() { r.refused(1, []int64{1}) })
			s = r.connect(joins, r.end)
			r.proposes(1, joins)
			r.agree(2, []int64{1, joins})
			r.put(nil, r.ackedBy(s))
		})
	}
}

func TestResumingMasterDispatchesWithoutItsSlave(t *testing.T) {
	withRig(t, controlled, 1, func(r *rig) {
		s := r.connect(2, 0)
		r.agree(2, []int64{1, 2})
		r.beginResuming()
		r.end += 100 // a timer is delivered
		if r.review(); r.visible < r.end {
			r.t.Errorf("the promotion waits for the dispatcher, which stops at %d", r.visible)
		}
		if r.endResuming(); !r.unconfirmed.Load() || r.visible != r.end {
			r.t.Errorf("consumers may read up to %d", r.visible)
		}
		if r.ackedBy(s)(); r.unconfirmed.Load() {
			r.t.Error("consumers may not read what the slave has")
		}
	})
}

func TestShrinkingConfirmsNothingBelowTheMinimum(t *testing.T) {
	withRig(t, controlled, 2, func(r *rig) {
		r.agree(2, []int64{1, 2})
		r.put(ErrSlaveTimeout, func() { r.agree(3, []int64{1}) })
	})
}

func TestNewMasterGathersItsInheritedSet(t *testing.T) {
	for name, c := range map[string]struct {
		then     func(*rig)
		proposal []int64
		size     int32
	}{
		"no member connects":  {func(*rig) { time.Sleep(gatherWithin) }, []int64{1}, 1},
		"one copy is enough":  {func(r *rig) { r.cfg.Replicas = 1 }, []int64{1}, 1},
		"one member connects": {func(r *rig) { r.connect(3, 0) }, []int64{1, 3}, 1},
		"all connect":         {func(r *rig) { r.connect(2, 0); r.connect(3, 0) }, nil, 3},
	} {
		withRig(t, controlled, 2, func(r *rig) {
			r.Quorum = newControlledQuorum(r, r.config, 1, nil)
			r.agree(5, []int64{1, 2, 3})
			r.proposes()
			c.then(r)
			if r.proposes(c.proposal...); r.set.size.Load() != c.size {
				t.Errorf("%s: %d count as in sync", name, r.set.size.Load())
			}
		})
	}
}

func TestSlaveJoinsUnderLoadAndLeavesWhenItStandsStill(t *testing.T) {
	withRig(t, controlled, 1, func(r *rig) {
		r.add(&slave{handshake: handshake{id: 3, learner: true}})
		r.put(nil, r.ackedBy())
		s := r.connect(2, 0)
		r.put(nil, r.ackedBy())
		r.acknowledge(s, 100)
		r.proposes() // it lacks a confirmed message
		r.put(ErrSlaveTimeout, func() { r.acknowledge(s, 200) })
		r.proposes(1, 2)
		r.agree(2, []int64{1, 2})
		time.Sleep(settings.HAMaxLag.Of(r.cfg.Settings))
		r.proposes(1)
	})
}

// pass lets d go by as a master does: it sends the log, reviews, and has a controller that
// agrees. each runs at every step.
func (r *rig) pass(d time.Duration, each func()) {
	for range d / confirmInterval {
		time.Sleep(confirmInterval)
		for _, s := range r.slaves {
			s.sent.Store(int64(r.end))
		}
		each()
		if epoch, set := r.propose(); set != nil {
			r.agree(epoch+1, set)
		}
	}
}

// replicas 16
func TestSlaveThatHoldsSendsUpLeavesBeforeTheyTimeOut(t *testing.T) {
	for name, c := range map[string]struct {
		copies, others int
		creeps         bool
		want           error
	}{
		"stopped":                  {copies: 2, others: 1},
		"slow":                     {copies: 2, others: 1, creeps: true},
		"the master is enough":     {copies: 1},
		"the others are too few":   {copies: 3, others: 1, want: ErrSlaveTimeout},
		"the master is not enough": {copies: 2, want: ErrSlaveTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			withRig(t, controlled, c.copies, func(r *rig) {
				s := r.connect(2, 0)
				var others []*slave
				for i := range c.others {
					others = append(others, r.connect(int64(3+i), 0))
				}
				r.pass(time.Minute, func() {})
				r.put(c.want, func() {
					r.pass(settings.SlaveTimeout.Of(r.cfg.Settings), func() {
						if r.ackedBy(others...)(); c.creeps {
							r.acknowledge(s, s.acked+1)
						}
					})
				})
				if stays := slices.Contains(r.set.agreed, s.id); stays != (c.want != nil) {
					r.t.Errorf("the set is %v", r.set.agreed)
				}
				if r.pass(time.Second, r.ackedBy(s)); !slices.Contains(r.set.agreed, s.id) {
					r.t.Error("the slave has caught up and stays out")
				}
			})
		})
	}
}

// replicas 16
func TestSetStaysOnAnIdleLogAndUnderABurst(t *testing.T) {
	for _, copies := range []int{1, 2} {
		withRig(t, controlled, copies, func(r *rig) {
			a, b := r.connect(2, 0), r.connect(3, 0)
			r.pass(time.Minute, func() {})
			r.put(nil, func() {
				r.pass(settings.SlaveTimeout.Of(r.cfg.Settings)*3/4, func() {})
				r.pass(2*confirmInterval, r.ackedBy(a))
				r.acknowledge(b, r.end)
			})
			if r.pass(time.Minute, func() {}); r.set.epoch != 2 {
				r.t.Errorf("%d copies: the set has changed %d times", copies, r.set.epoch-2)
			}
		})
	}
}

// Proposals arrive late or never and responses get lost. Every member of the controller's
// set must have every message that was confirmed or shown to consumers.
func TestEveryElectableMemberHasAllThatWasConfirmed(t *testing.T) {
	type proposal struct {
		epoch int32
		set   []int64
	}
	for seed := range uint64(100) {
		withRig(t, controlled, 1, func(r *rig) {
			random := rand.New(rand.NewPCG(seed, 0))
			held, underWay := proposal{1, []int64{1}}, []proposal(nil)
			has, conns, confirmed := map[int64]offset{}, map[int64]*slave{}, offset(0)
			for range 400 {
				switch id, step := 2+random.Int64N(2), random.IntN(10); {
				case step < 2:
					r.end++
				case step < 5 && conns[id] != nil:
					has[id] = max(has[id], r.end-offset(random.IntN(2)))
					r.acknowledge(conns[id], has[id])
				case step < 5:
					conns[id] = r.connect(id, has[id])
				case step == 5:
					r.remove(conns[id])
					delete(conns, id)
				case step == 6:
					if epoch, set := r.propose(); set != nil {
						underWay = append(underWay, proposal{epoch, set})
					}
				case step == 7 && len(underWay) > 0:
					i := random.IntN(len(underWay))
					if p := underWay[i]; p.epoch == held.epoch && id == 2 {
						held = proposal{p.epoch + 1, p.set}
					} else {
						r.refused(p.epoch, p.set)
					}
					underWay = slices.Delete(underWay, i, i+1)
				case step == 8:
					r.agree(held.epoch, held.set)
				default:
					time.Sleep(2 * time.Second)
				}
				for confirmed < r.end && (r.storedLocked(&r.cfg, confirmed+1) || confirmed < r.visible) {
					confirmed++
				}
				for _, id := range held.set[1:] {
					if has[id] < confirmed {
						r.t.Fatalf("seed %d: member %d has %d of %d", seed, id, has[id], confirmed)
					}
				}
			}
		})
	}
}
