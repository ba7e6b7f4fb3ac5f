package catalog

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/harms"
	"github.com/gantrymq/gantry/internal/admin/phrase"
)

// A Copy is the configuration that one broker has, or the defaults if it has none of that name.
type Copy[T Config] struct {
	Broker admin.Broker
	Config T
	Exists bool
}

// Existing returns the copies that exist.
func Existing[T Config](copies []Copy[T]) []Copy[T] {
	return slices.DeleteFunc(slices.Clone(copies), func(c Copy[T]) bool { return !c.Exists })
}

// BrokersOf returns the brokers of copies.
func BrokersOf[T Config](copies []Copy[T]) []admin.Broker {
	return admin.Map(copies, func(c Copy[T]) admin.Broker { return c.Broker })
}

// copiesAt returns what each of some brokers has of a name. defaults stands in where one has nothing.
func copiesAt[T Config](brokers []admin.Broker, defaults T, read func(addr string) (T, bool, error)) ([]Copy[T], error) {
	return admin.FromBrokers(brokers, func(b admin.Broker) ([]Copy[T], error) {
		config, ok, err := read(b.Addr)
		if !ok {
			config = defaults
		}
		return admin.One(Copy[T]{b, config, ok}, err)
	})
}

// CopiesAt is Copies for some brokers.
func (k planner[T]) CopiesAt(ctx context.Context, a *admin.Admin, brokers []admin.Broker, name string) ([]Copy[T], error) {
	return copiesAt(brokers, k.Defaults(name), func(addr string) (T, bool, error) { return k.configAt(a, ctx, addr, name) })
}

// An Edit returns the request that changes a copy. The attributes of a request are changes; see UpdateTopic.
type Edit[T Config] func(Copy[T]) (request T, err error)

// A Revision is a change on one broker.
type Revision[T Config] struct {
	Copy[T]
	Request, After T
	// KeptGroups are groups that the caller writes itself. A topic's step does not copy them from another broker.
	KeptGroups []string

	beginsGroups bool // the plan has found groups that need first offsets in the topic's new queues
	isForced     bool // it hides queues in a plan that has stakes, so whoever writes it has accepted them
}

// A Plan is a change of a topic or group on some brokers. Each broker's own configuration is
// edited, so what the change does not name stays as it is, also where brokers differ.
type Plan[T Config] struct {
	Steps  []Revision[T]
	Stakes harms.Stakes
	Notes  []phrase.Phrase // effects that are no reason to reject
	Limits []ClusterLimit  // after a change that sets a rate
}

// Plan returns what an edit would do to some copies, and changes nothing.
func (k planner[T]) Plan(ctx context.Context, a *admin.Admin, copies []Copy[T], edit Edit[T]) (p Plan[T], err error) {
	if p.Steps, err = k.Steps(copies, edit); err != nil || len(copies) == 0 {
		return p, err
	}
	for _, s := range p.Steps {
		w := &weighing[T]{Revision: s, ctx: ctx, a: a, plan: &p}
		for _, property := range k.Properties {
			if property.harm != nil {
				property.harm(w)
			}
		}
		k.harm(w)
	}
	if k.review != nil {
		err = k.review(ctx, a, &p)
	}
	for _, l := range k.Unkept(ctx, a, admin.Map(p.Steps, func(s Revision[T]) Copy[T] { return Copy[T]{s.Broker, s.After, true} })) {
		p.note(l.Text())
	}
	return p, cmp.Or(err, k.planLimits(ctx, a, &p))
}

// A weighing finds the harms of one Revision. It lasts for one call of Plan.
type weighing[T Config] struct {
	Revision[T]
	ctx   context.Context
	a     *admin.Admin
	plan  *Plan[T]
	stock *harms.Stock // see held
}

// stake records a harm, unless it is known to concern no message.
func (w *weighing[T]) stake(harm phrase.Phrase, t harms.Tally) { w.plan.Stakes.Add(w.Broker, harm, t) }

// stakeAlways records a harm that also concerns the messages that are sent later.
func (w *weighing[T]) stakeAlways(harm phrase.Phrase, t harms.Tally) {
	w.plan.Stakes.AddAlways(w.Broker, harm, t)
}

func (p *Plan[T]) note(note phrase.Phrase) {
	if !slices.ContainsFunc(p.Notes, func(other phrase.Phrase) bool { return other.String() == note.String() }) {
		p.Notes = append(p.Notes, note)
	}
}

// Steps edits each copy, and asks no server. It fails unless all brokers could take the change.
func (k planner[T]) Steps(copies []Copy[T], edit Edit[T]) (steps []Revision[T], err error) {
	if err := admin.RequireMasters(BrokersOf(copies)); err != nil {
		return nil, err
	}
	for _, c := range copies {
		s := Revision[T]{Copy: c}
		if s.Request, err = edit(c); err != nil {
			return nil, err
		}
		after := make(map[string]string)
		maps.Copy(after, attributesOf(c.Config))
		for change, value := range attributesOf(s.Request) {
			if name, removed := strings.CutPrefix(change, "-"); removed {
				delete(after, name)
			} else {
				after[change[1:]] = value
			}
		}
		s.After = s.Request
		*k.attributes(&s.After) = after
		steps = append(steps, s)
	}
	return steps, nil
}

// CarryOut writes each step of a plan, whatever its stakes, and reads it back. It returns the steps
// that were written, with what the brokers have now.
func (k planner[T]) CarryOut(ctx context.Context, a *admin.Admin, steps []Revision[T]) ([]Revision[T], error) {
	write := func(s Revision[T]) error {
		finish, err := k.Write(ctx, a, s)
		if finish != nil {
			return finish()
		}
		return err
	}
	return carryOut(steps, write, func(addr string) (T, bool, error) { return k.configAt(a, ctx, addr, k.name(&steps[0].Config)) })
}

func carryOut[T Config](steps []Revision[T], write func(Revision[T]) error, read func(addr string) (T, bool, error)) (done []Revision[T], err error) {
	err = admin.Each(steps, func(s Revision[T]) error {
		if err := write(s); err != nil {
			return fmt.Errorf("broker %s: %w", s.Broker.Name, err)
		}
		kept, ok, err := read(s.Broker.Addr)
		if err != nil {
			err = notReadBack(s.Broker, err)
		} else if ok {
			err = s.checkKept(kept)
			s.After = kept
		}
		done = append(done, s)
		return err
	})
	return done, err
}

// ReadBack checks the steps for many names that one broker has taken. It reads the broker's table
// once, because asking for a single group reads the whole table too.
func (k planner[T]) ReadBack(ctx context.Context, a *admin.Admin, b admin.Broker, steps []Revision[T]) error {
	table, err := k.TableAt(a, ctx, b.Addr)
	if err != nil {
		return notReadBack(b, err)
	}
	return admin.Each(steps, func(s Revision[T]) error {
		name := k.name(&s.After)
		if kept, ok := table[name]; ok {
			if err := s.checkKept(kept); err != nil {
				return fmt.Errorf("%s %s: %w", k.Noun, name, err)
			}
		}
		return nil
	})
}

// checkKept finds the settings of a later RocketMQ, which a broker of an earlier one accepts and drops.
func (s Revision[T]) checkKept(kept T) error {
	wanted := s.After
	if !s.Exists { // see createGroup
		wanted, kept = withoutInitialOrder(wanted), withoutInitialOrder(kept)
	}
	if dropped := Differences(wanted, kept); len(dropped) > 0 {
		d := dropped[0]
		return phrase.Errorf("broker %s has %s %s instead of %s; its version may not have the setting", s.Broker.Name, d.Name, d.After, d.Before)
	}
	return nil
}

func notReadBack(b admin.Broker, err error) error {
	return fmt.Errorf("broker %s has taken the change, but reading it back has failed: %w", b.Name, err)
}
