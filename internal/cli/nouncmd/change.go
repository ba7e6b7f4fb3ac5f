package nouncmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/catalog"
	"github.com/gantrymq/gantry/internal/admin/harms"
	"github.com/gantrymq/gantry/internal/admin/provision"
	"github.com/gantrymq/gantry/internal/cli/verbs"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
)

// A guard has the flags of a verb that may hide or end messages.
type guard struct{ force, dryRun *bool }

func (f flags) guard() guard {
	return guard{
		f.Bool("force", false, "continue although it hides or deletes messages, or breaks their order"),
		f.Bool("dry-run", false, "show what would change, and change nothing"),
	}
}

// pass returns the rejection of a change with stakes. If the user insists or only looks, it notes them.
func (s *session) pass(g guard, stakes harms.Stakes) error {
	refused := !*g.force && !*g.dryRun
	for _, stake := range stakes {
		switch {
		case refused:
			s.Object(object{"refused": stake.String(), "messages": stake.Messages, "unread": stake.Unread, "brokers": stake.Brokers, "incomplete": stake.Err != nil})
		case *g.force:
			s.Note("forced: %v", stake)
		default:
			s.Note("needs --force: %v", stake)
		}
	}
	if refused {
		return stakes.Refusal()
	}
	if *g.dryRun {
		s.Note("dry run: nothing is changed")
	}
	return nil
}

// A kind is topics or groups, whose configuration T is created and changed in the same way.
type kind[T catalog.Config] struct{ *catalog.Kind[T] }

// unchanged turns the failure of some brokers into that of a whole change. A change that some
// brokers have missed would leave them different.
func unchanged(err error) error {
	if admin.Partial(err) {
		return fmt.Errorf("nothing was changed, because not every broker has responded; --broker limits the command to the others:\n%v", err) // not wrapped: there is no partial result
	}
	return err
}

// read returns the copies of a name for a change. A broker that has vanished is an error like one that does not
// respond, unless the user has named the brokers.
func (k kind[T]) read(ctx context.Context, s *session, name string) ([]catalog.Copy[T], error) {
	copies, err := k.Copies(ctx, s.Admin, name)
	if admin.Failed(err) {
		return nil, err
	}
	return copies, errors.Join(err, s.RequireAll(ctx, s.reach(catalog.BrokersOf(catalog.Existing(copies)), when(k.Noun == "topic", name))))
}

// missing returns the error for a name that no broker has.
func (k kind[T]) missing(ctx context.Context, s *session, name string) error {
	if err := s.checkVanished(ctx, nil, when(k.Noun == "topic", name)); err != nil {
		return fmt.Errorf("no running broker has %s %q: %w", k.Noun, name, err)
	}
	where := ""
	if *s.scope.broker+*s.scope.cluster != "" {
		where = " on these brokers"
	}
	if s.destroys { // "orders-1" may be deleted already, and then "orders-2" was not meant
		return admin.NotFoundf(`%s %q does not exist%s; see "gantry %[1]s list"`, k.Noun, name, where)
	}
	if hint := k.Suggest(ctx, s.Admin, name); hint != "" {
		return admin.NotFoundf("%s %q does not exist%s%s", k.Noun, name, where, hint)
	}
	return admin.NotFoundf(`%s %q does not exist%s; see "gantry %[1]s list" and "gantry %[1]s create"`, k.Noun, name, where)
}

// existing returns the copies that a change of a name is for, and the brokers of their cluster that lack it.
func (k kind[T]) existing(ctx context.Context, s *session, name string) (have []catalog.Copy[T], lacking []string, err error) {
	copies, err := k.read(ctx, s, name)
	if err != nil {
		return nil, nil, unchanged(err)
	}
	if have = catalog.Existing(copies); len(have) == 0 {
		return nil, nil, k.missing(ctx, s, name)
	}
	return have, lackingIn(copies), s.oneCluster(catalog.BrokersOf(have))
}

// lackingIn returns the brokers without a copy in the clusters that have one.
func lackingIn[T catalog.Config](copies []catalog.Copy[T]) []string {
	clusters, lacking := clustersOf(catalog.BrokersOf(catalog.Existing(copies))), []string{}
	for _, c := range copies {
		if !c.Exists && slices.Contains(clusters, c.Broker.Cluster) {
			lacking = append(lacking, c.Broker.Name)
		}
	}
	return lacking
}

// ErrExists says that all brokers have the topic or the group that was to be created.
var ErrExists = errors.New("exists already")

// create returns the action that gives a name to the brokers that lack it.
func (k kind[T]) create(f flags) action {
	edited := k.wanted(f, true)
	g, mayExist := f.guard(), f.Bool("if-not-exists", false, "succeed if it exists already")
	return func(ctx context.Context, s *session) error {
		name := s.Args[0]
		e, err := edited()
		if err = errors.Join(k.Valid(name), err); err != nil {
			return verbs.Usagef("%v", err)
		}
		copies, err := k.read(ctx, s, name)
		if err != nil {
			return unchanged(err)
		}
		if err := s.oneCluster(catalog.BrokersOf(copies)); err != nil {
			return err
		}
		c, err := provision.Prepare(ctx, s.Admin, provision.Request[T]{Name: name, Wanted: e, Copies: copies, Named: *s.scope.broker != ""})
		if errors.Is(err, provision.ErrAllDraining) {
			return fmt.Errorf("%w, and --broker chooses one all the same", err)
		}
		for _, note := range c.Notes {
			s.Note("%s", note)
		}
		switch {
		case err != nil:
			return err
		case len(c.Missing) > 0:
			return k.change(ctx, s, g, c.Missing, c.Edit)
		case !*mayExist:
			return fmt.Errorf(`%s %s %w; "gantry %[1]s update %[2]s" changes it`, k.Noun, name, ErrExists)
		}
		s.Row(object{k.Noun: name, "created": false}, "%s %s exists already and was left as it is\n", k.Noun, name)
		return nil
	}
}

// update returns the action that changes the settings which its flags name.
func (k kind[T]) update(f flags) action {
	edited := k.wanted(f, false)
	var settings []string
	f.VisitAll(func(flag *pflag.Flag) { settings = append(settings, flag.Name) })
	g := f.guard()
	return func(ctx context.Context, s *session) error {
		name := s.Args[0]
		if !slices.ContainsFunc(settings, f.Changed) {
			return verbs.Usagef("name what is to change: --%s", strings.Join(settings, ", --"))
		}
		e, err := edited()
		if err != nil {
			return verbs.Usagef("%v", err)
		}
		have, lacking, err := k.existing(ctx, s, name)
		if err == nil {
			err = k.change(ctx, s, g, have, e.Apply)
		}
		if err == nil && len(lacking) > 0 {
			s.Note(`%s %s does not exist on %s; "gantry %[1]s create %[2]s" adds it there`, k.Noun, name, joined(lacking))
		}
		return err
	}
}

func (k kind[T]) change(ctx context.Context, s *session, g guard, copies []catalog.Copy[T], apply catalog.Edit[T]) error {
	plan, err := k.Plan(ctx, s.Admin, copies, apply)
	if _, invalid := errors.AsType[*metadata.InvalidError](err); invalid {
		return verbs.Usagef("%v", err)
	}
	if err == nil {
		err = s.pass(g, plan.Stakes)
	}
	if err != nil {
		return err
	}
	for _, note := range plan.Notes {
		s.Note("%s", note)
	}
	steps := plan.Steps
	if !*g.dryRun {
		if len(plan.Stakes) > 0 {
			s.announce("change "+k.Noun+" "+s.Args[0], catalog.BrokersOf(copies))
		}
		steps, err = k.CarryOut(ctx, s.Admin, plan.Steps)
	}
	k.printSteps(s, steps, plan.Limits, *g.dryRun)
	if err == nil {
		s.printLimits(plan.Limits)
	}
	return err
}

// printSteps prints the settings of new copies, and before and after of the others. Brokers with
// the same outcome share their lines.
func (k kind[T]) printSteps(s *session, steps []catalog.Revision[T], limits []catalog.ClusterLimit, dryRun bool) {
	name := s.Args[0]
	for _, step := range steps {
		result := object{k.Noun: name, "brokerName": step.Broker.Name, "created": !step.Exists, "dryRun": dryRun, "after": settingsObject(step.After)}
		if step.Exists {
			result["before"], result["changes"] = settingsObject(step.Config), catalog.Differences(step.Config, step.After)
		}
		if len(limits) > 0 {
			result["clusterLimits"] = limits
		}
		s.Object(result)
	}
	outcome := func(step catalog.Revision[T]) string {
		if step.Exists {
			return fmt.Sprint(catalog.Differences(step.Config, step.After))
		}
		return fmt.Sprint(catalog.SettingsOf(step.After))
	}
	for _, same := range alike(steps, outcome) {
		step, brokers := same[0], joined(distinctOf(same, func(step catalog.Revision[T]) string { return step.Broker.Name }))
		changes := catalog.Differences(step.Config, step.After)
		switch {
		case !step.Exists:
			s.Text("%s %s %s on %s\n", k.Noun, name, tense("created", dryRun), brokers)
			k.printSettings(s, step.After)
		case len(changes) == 0:
			s.Text("%s %s has these settings already on %s\n", k.Noun, name, brokers)
		default:
			s.Text("%s %s %s on %s\n", k.Noun, name, tense("updated", dryRun), brokers)
			t := s.Table("SETTING", "BEFORE", "AFTER")
			for _, c := range changes {
				t.Row(nil, c.Name, c.Before, c.After)
			}
			t.Print()
		}
	}
}

func tense(participle string, dryRun bool) string {
	if dryRun {
		return "would be " + participle
	}
	return participle
}

// printSettings leaves out the rare settings that have their defaults.
func (k kind[T]) printSettings(s *session, config T) {
	t := s.Table()
	for _, setting := range catalog.SettingsOf(config) {
		if !setting.Rare || setting.Value != catalog.SettingOf(k.Defaults(""), setting.Name) {
			t.Row(nil, "  "+setting.Name, cmp.Or(setting.Explained, setting.Value))
		}
	}
	t.Print()
}

// printCopies prints the settings of a name once for each set of brokers that agree.
func (k kind[T]) printCopies(ctx context.Context, s *session, copies []catalog.Copy[T]) {
	sets := alike(catalog.Existing(copies), func(c catalog.Copy[T]) string { return fmt.Sprint(catalog.SettingsOf(c.Config)) })
	for _, same := range sets {
		s.Wrapped("%s %s on %s", k.Noun, s.Args[0], joined(namesOf(catalog.BrokersOf(same))))
		k.printSettings(s, same[0].Config)
	}
	s.printLimits(catalog.ClusterLimits(copies))
	for _, l := range k.Unkept(ctx, s.Admin, copies) {
		s.Wrapped("%v", l.Text())
	}
	if len(sets) > 1 {
		s.Text("The brokers differ; \"gantry %s update\" makes them agree on what it names.\n", k.Noun)
	}
	if lacking := lackingIn(copies); len(lacking) > 0 {
		s.Text("It does not exist on %s.\n", joined(lacking))
	}
}

func settingsObject[T catalog.Config](config T) map[string]string {
	all := make(map[string]string)
	for _, s := range catalog.SettingsOf(config) {
		all[s.Name] = s.Value
	}
	return all
}

// alike splits items into sets with the same key, in the order of their first members.
func alike[T any](items []T, key func(T) string) (sets [][]T) {
	at := make(map[string]int)
	for _, item := range items {
		i, ok := at[key(item)]
		if !ok {
			i, sets = len(sets), append(sets, nil)
			at[key(item)] = i
		}
		sets[i] = append(sets[i], item)
	}
	return sets
}

// remove returns the action that deletes the names of the arguments. It checks all of them first.
func (k kind[T]) remove(g guard,
	weigh func(context.Context, *admin.Admin, []admin.Broker, string) (harms.Stakes, error),
	remove remover,
) action {
	return func(ctx context.Context, s *session) error {
		where := make(map[string][]admin.Broker)
		var stakes harms.Stakes
		for _, name := range slices.Compact(slices.Sorted(slices.Values(s.Args))) {
			have, _, err := k.existing(ctx, s, name)
			if err != nil {
				return err
			}
			where[name] = catalog.BrokersOf(have)
			more, err := weigh(ctx, s.Admin, where[name], name)
			if err != nil {
				return err
			}
			stakes = append(stakes, more...)
		}
		if err := s.pass(g, stakes); err != nil {
			return err
		}
		for _, name := range slices.Sorted(maps.Keys(where)) {
			if *g.dryRun {
				k.printRemoved(s, name, where[name], true)
			} else {
				s.announce("delete "+k.Noun+" "+name, where[name])
			}
		}
		if *g.dryRun {
			return nil
		}
		return k.removeAll(ctx, s, where, remove)
	}
}

// A remover deletes names from brokers that have all of them, and returns those that are deleted.
type remover func(_ context.Context, _ *admin.Admin, _ []admin.Broker, names []string) (removed []string, _ error)

// removeAll deletes names from their brokers. The names that are on the same brokers are one change.
func (k kind[T]) removeAll(ctx context.Context, s *session, where map[string][]admin.Broker, remove remover) error {
	sets := alike(slices.Sorted(maps.Keys(where)), func(name string) string { return joined(namesOf(where[name])) })
	return admin.Each(sets, func(names []string) error {
		removed, err := remove(ctx, s.Admin, where[names[0]], names)
		for _, name := range removed {
			k.printRemoved(s, name, where[name], false)
		}
		return err
	})
}

func (k kind[T]) printRemoved(s *session, name string, brokers []admin.Broker, dryRun bool) {
	s.Row(object{k.Noun: name, "clusterName": brokers[0].Cluster, "brokers": namesOf(brokers), "deleted": !dryRun},
		"%s %s %s from %s\n", k.Noun, name, tense("deleted", dryRun), joined(namesOf(brokers)))
}
