package admincmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/catalog"
	"github.com/gantrymq/gantry/internal/admin/harms"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/remoting"
)

// A planned is an entry of a manifest with what it would change.
type planned[T catalog.Config] struct {
	entry[T]
	catalog.Plan[T]
}

// A review is what a manifest would change at some masters.
type review struct {
	masters []admin.Broker
	// rewrites says that an earlier attempt has failed. What it has changed may not be saved or replicated yet.
	rewrites bool
	topics   []planned[remoting.TopicConfig]
	groups   []planned[remoting.GroupConfig]

	stakes harms.Stakes
	notes  []string
	rows   []changeRow
}

type changeRow struct {
	Kind   string `json:"kind"`
	Name   string `json:"name"`
	Broker string `json:"brokerName"`
	admin.Difference
}

// review plans the topics and groups of a manifest, and changes nothing. Finding the stakes takes
// name servers, so it leaves them out for a broker that is given by its address.
func (s *session) review(ctx context.Context, where target, masters []admin.Broker, m manifest) (r *review, err error) {
	r = &review{masters: masters}
	if where.single() && len(m.Topics)+len(m.Groups) > 0 {
		masters[0], err = s.Named(ctx, masters[0])
	}
	if err == nil {
		r.topics, err = planEntries(ctx, s, r, catalog.TopicKind, m.Topics, !where.single())
	}
	if err == nil {
		r.groups, err = planEntries(ctx, s, r, catalog.GroupKind, m.Groups, !where.single())
	}
	if err != nil {
		return nil, fmt.Errorf("nothing was changed: %w", err)
	}
	return r, nil
}

func planEntries[T catalog.Config](ctx context.Context, s *session, r *review, k *catalog.Kind[T], entries []entry[T], weigh bool) (all []planned[T], err error) {
	if len(entries) == 0 {
		return nil, nil
	}
	tables, err := admin.Gather(r.masters, func(b admin.Broker) ([]map[string]T, error) { return admin.One(k.TableAt(s.Admin, ctx, b.Addr)) })
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		var copies []catalog.Copy[T]
		for i, b := range r.masters {
			config, exists := tables[i][e.name]
			if !exists {
				config = k.Defaults(e.name)
			}
			if e.isFor(b.Name) {
				copies = append(copies, catalog.Copy[T]{Broker: b, Config: config, Exists: exists})
			}
		}
		p := planned[T]{entry: e}
		if p.Steps, err = k.Steps(copies, e.wanted.Creating(copies)); err != nil {
			return nil, e.at.wrap(err)
		}
		all = append(all, p)
	}
	if weigh {
		if err := weighEntries(ctx, s.Remembering(), k, all); err != nil {
			return nil, err
		}
	}
	for _, p := range all {
		addPlan(r, k.Noun, p)
	}
	return all, nil
}

// weighEntries completes the plans of the entries that change something. It returns the error of the first entry that has one.
func weighEntries[T catalog.Config](ctx context.Context, a *admin.Admin, k *catalog.Kind[T], all []planned[T]) error {
	errs := make([]error, len(all))
	ended := base.Parallel(ctx, admin.MaxParallel, len(all), func(_, i int) (err error) {
		p := &all[i]
		if !slices.ContainsFunc(p.Steps, func(step catalog.Revision[T]) bool { return !step.ChangesNothing() }) {
			return nil
		}
		copies := admin.Map(p.Steps, func(step catalog.Revision[T]) catalog.Copy[T] { return step.Copy })
		if p.Plan, err = k.Plan(ctx, a, copies, p.wanted.Creating(copies)); err != nil {
			errs[i] = p.at.wrap(err)
		}
		return err
	})
	return cmp.Or(cmp.Or(errs...), ended)
}

func addPlan[T catalog.Config](r *review, kind string, p planned[T]) {
	about := kind + " " + p.name + ": "
	for _, stake := range p.Stakes {
		stake.About = about
		r.stakes = append(r.stakes, stake)
	}
	for _, note := range p.Notes {
		r.notes = append(r.notes, about+note.String())
	}
	for _, step := range p.Steps {
		changes := []admin.Difference{{Name: "exists", Before: "false", After: "true"}}
		if step.Exists {
			changes = catalog.Differences(step.Config, step.After)
		}
		for _, d := range changes {
			r.rows = append(r.rows, changeRow{kind, p.name, step.Broker.Name, d})
		}
	}
}

func (r *review) newTopics() (topics []remoting.TopicConfig) {
	for _, p := range r.topics {
		for _, step := range p.Steps {
			if !step.Exists {
				topics = append(topics, step.Request)
			}
		}
	}
	return topics
}

// errFewerQueues rejects a change after which nobody would read the messages in the dropped queues.
var errFewerQueues = errors.New(`fewer queues would hide the messages in the others: lower the number with "gantry topic update", first --write-queues and later --read-queues`)

func (r *review) refuseFewerQueues() error {
	for _, p := range r.topics {
		for _, step := range p.Steps {
			if had := step.Config.ReadQueueNums; step.Exists && step.After.ReadQueueNums < had {
				return fmt.Errorf("%s: topic %s has %d queues: %w", step.Broker.Addr, p.name, had, errFewerQueues)
			}
		}
	}
	return nil
}

// carryOutAt makes the changes of a review at one of its masters. Groups come first, because a topic that is
// new to the broker brings along the groups that it lacks. A broker takes consume modes only for topics that it has.
func (s *session) carryOutAt(ctx context.Context, b admin.Broker, r *review) error {
	var groups []string
	var modes []remoting.RequestMode
	groupsErr := carryOutEntries(ctx, s, b, catalog.GroupKind, r.groups, r.rewrites, nil, func(e entry[remoting.GroupConfig], _ remoting.GroupConfig) error {
		groups = append(groups, e.name)
		for _, m := range e.modes {
			modes = append(modes, remoting.RequestMode{Topic: m.Topic, ConsumerGroup: e.name, Mode: m.Mode, PopShareQueueNum: m.Share})
		}
		return nil
	})
	topicsErr := carryOutEntries(ctx, s, b, catalog.TopicKind, r.topics, r.rewrites, groups, func(e entry[remoting.TopicConfig], t remoting.TopicConfig) error {
		// The name servers may have lost their list of an ordered topic's queues, so a file that names them restores it.
		if t.Order && slices.ContainsFunc([]string{"order", "queues", "write-queues"}, e.wanted.Has) {
			return s.AddToOrder(ctx, b, t)
		}
		return nil
	})
	if topicsErr != nil {
		return errors.Join(groupsErr, topicsErr)
	}
	var stored map[string]map[string]metadata.Mode
	if len(modes) > 0 && !r.rewrites {
		stored, _ = catalog.ModesAt(ctx, s.Admin, b.Addr) // without them all are written
	}
	return errors.Join(groupsErr, admin.Each(modes, func(m remoting.RequestMode) error {
		if has := stored[m.Topic][m.ConsumerGroup]; has.Mode == m.Mode && has.Share == m.PopShareQueueNum {
			return nil
		}
		return about("group", m.ConsumerGroup, s.Do(ctx, b.Addr, remoting.ReqSetMessageRequestMode, nil, wire(&m)))
	}))
}

// carryOutEntries calls then for each entry that the broker has taken, or had already. It writes all entries before
// it finishes the first, so that their lead times overlap.
func carryOutEntries[T catalog.Config](ctx context.Context, s *session, b admin.Broker, k *catalog.Kind[T], all []planned[T], rewrites bool, keptGroups []string, then func(entry[T], T) error) error {
	var entries []entry[T]
	var steps, written []catalog.Revision[T]
	var errs []error
	for _, p := range all {
		i := slices.IndexFunc(p.Steps, func(step catalog.Revision[T]) bool { return step.Broker == b })
		if i < 0 {
			continue
		}
		step := p.Steps[i]
		step.KeptGroups = keptGroups
		if step.ChangesNothing() && !rewrites {
			errs = append(errs, about(k.Noun, p.name, then(p.entry, step.After)))
		} else {
			entries, steps = append(entries, p.entry), append(steps, step)
		}
	}
	for i, finish := range k.WriteAll(ctx, s.Admin, steps) {
		err := finish()
		if err == nil {
			written = append(written, steps[i])
			err = then(entries[i], steps[i].After)
		}
		errs = append(errs, about(k.Noun, entries[i].name, err))
	}
	if len(written) > 0 {
		errs = append(errs, k.ReadBack(ctx, s.Admin, b, written))
	}
	return errors.Join(errs...)
}
