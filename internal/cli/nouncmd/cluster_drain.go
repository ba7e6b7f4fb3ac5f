package nouncmd

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/drain"
	"github.com/gantrymq/gantry/internal/cli/verbs"
	"github.com/gantrymq/gantry/internal/rpc/drainwire"
)

const drainSummary = `Take a broker out of the cluster, and wait until it can be switched off
Producers turn to the other brokers; this one takes sends until none has come for 35 s, and
for 95 s at most. Consumers continue. What is left is in three lists:
  STILL WAITS  ends by itself
  STUCK        ends by one of the commands that are printed for it
  ONLY HERE    is lost without this broker; --force accepts that loss, and does nothing else
A difference that loses nothing, such as a lower sum of a rate, is only a warning.
It exits with 0 when the broker can be switched off, and with 1 when the time is over or the
rest needs you. It does not begin if sends would fail or change their queues.
The broker continues draining, also after a restart or a failover, until "gantry cluster undrain".
A Java broker rejects no send, and drains only while the command waits. At the end it gets
brokerPermission=4, and writes all its settings to its broker.conf.`

const undrainSummary = `End a drain, so that producers use the broker again
The keys of ordered topics change their queues once more.
For a Java broker, first end a drain command that still waits: it would withdraw the broker again.`

const (
	defaultDrainWait = 10 * time.Minute
	// progressInterval is the least time between two lines about the progress of a drain.
	progressInterval = 10 * time.Second
)

func clusterDrain(f flags) action {
	force := f.Bool("force", false, "accept the loss of what is listed as ONLY HERE")
	dryRun := f.Bool("dry-run", false, "show what waits and what only this broker has, and change nothing")
	wait := f.duration("wait", 0, "wait this long; 0 looks once (default: while it advances, up to 10m)")
	f.cmd.MarkFlagsMutuallyExclusive("dry-run", "wait")
	return func(ctx context.Context, s *session) error {
		name := s.Args[0]
		if err := s.checkInScope(ctx, name); err != nil {
			return err
		}
		if *dryRun {
			return s.previewDrain(ctx, name, *force)
		}
		d, err := drain.Start(ctx, drain.EnvOf(s.Admin), name, *force)
		if errors.Is(err, admin.ErrRefused) {
			s.printDrain(d)
			s.warnOfDrain(d)
			s.printWaysOn(d, *force)
		}
		if err != nil {
			return err
		}
		w := drain.Wait{Force: *force, Limit: defaultDrainWait, Progress: s.drainProgress(d)}
		if f.Changed("wait") {
			w.Limit, w.Patient = *wait, true
		}
		s.printDrain(d)
		s.warnOfDrain(d)
		last, err := drain.Await(ctx, drain.EnvOf(s.Admin), d, w)
		if ctx.Err() != nil && d.Java {
			for _, what := range last.Unknown {
				s.Note("unknown: %s", what)
			}
			s.Note(`%s, or end the drain with "gantry cluster undrain %s"`, drain.JavaLapses, admin.ShellWord(name))
			return ctx.Err()
		} else if ctx.Err() != nil {
			s.Note(`broker %s continues draining; "gantry cluster undrain %s" ends that`, name, admin.ShellWord(name))
			return ctx.Err()
		}
		if last.Done != d.Done || len(last.Items) != len(d.Items) || last.Outline() != d.Outline() {
			s.Text("\n")
			s.printDrain(last)
		}
		s.printWaysOn(last, *force)
		if err == nil {
			s.Text("\n%s\n", last.Verdict().String())
			if last.OnRoster {
				s.Text("Stop all its replicas, then run:\n  %s\n", s.Reaching(admin.CommandLine("cluster retire", name)))
			} else {
				s.Text("Stop all its replicas.\n")
			}
		}
		return err
	}
}

// checkInScope rejects a broker that -c or --broker leaves out.
func (s *session) checkInScope(ctx context.Context, name string) error {
	if *s.scope.cluster+*s.scope.broker == "" {
		return nil
	}
	brokers, err := s.Brokers(ctx)
	if err == nil && !slices.Contains(namesOf(brokers), name) {
		return verbs.Usagef("broker %s is not among those of -c and --broker: %s", name, joined(namesOf(brokers)))
	}
	return err
}

// previewDrain fails unless the broker can be switched off, or its drain could begin.
func (s *session) previewDrain(ctx context.Context, name string, force bool) error {
	d, err := drain.Look(ctx, drain.EnvOf(s.Admin), name, force)
	if err != nil {
		return err
	}
	s.Note("dry run: nothing is changed")
	s.printDrain(d)
	s.warnOfDrain(d)
	s.printWaysOn(d, force)
	if d.Done {
		s.Text("\n%s\n", d.Verdict().String())
	}
	err = d.PreviewErr()
	if err == nil && !d.Draining {
		s.Text("\n")
		if d.Java {
			s.Wrapped("A drain would turn the producers of %s to the other brokers, wait until nothing has been left to deliver there for %v, and make it read-only.", name, drainwire.Grace)
		} else {
			s.Wrapped("A drain would turn the producers of %s to the other brokers, reject its sends once none has come for %v, and wait until no message is left to deliver there.", name, drainwire.Grace)
		}
	}
	return err
}

// drainProgress returns what notes the changes of a drain after its first state.
func (s *session) drainProgress(first drain.Status) func(drain.Status) {
	outline, noted := first.Outline(), s.Now()
	return func(d drain.Status) {
		if d.Done || d.Outline() == outline || s.Now().Sub(noted) < progressInterval {
			return
		}
		outline, noted = d.Outline(), s.Now()
		var waiting int64
		for _, i := range d.Items {
			if i.Waits {
				waiting += i.Count
			}
		}
		if len(d.Unknown) > 0 {
			s.Note("unknown: %s", d.Unknown[0])
		} else {
			s.Note("messages that wait at %s: %d", d.Broker, waiting)
		}
	}
}

func (s *session) printDrain(d drain.Status) {
	d.Items = s.withReach(d.Items)
	s.Object(d)
	switch {
	case !d.Draining:
		s.Text("broker %s is not draining\n", d.Broker)
	case d.Since > 0:
		s.Text("broker %s has been draining since %s\n", d.Broker, s.clock(d.Since))
	}
	waits, stuck, only := s.Table("STILL WAITS", "TOPIC", "GROUP", "COUNT"), s.Table("STUCK", "TOPIC", "GROUP", "COUNT"), s.Table("ONLY HERE", "TOPIC", "GROUP", "COUNT")
	for _, i := range d.Items {
		out := only
		switch {
		case i.Kind == drainwire.Unsettled && len(waits.Rows) > 1: // what waits explains the writes
			continue
		case i.Warns:
			continue
		case i.Stuck:
			out = stuck
		case i.Waits:
			out = waits
		}
		out.Row(nil, i.What, cmp.Or(i.Topic, "-"), cmp.Or(i.Group, "-"), cmp.Or(when(i.Count > 0, strconv.FormatInt(i.Count, 10)), "-"))
	}
	for _, out := range []*verbs.Table{waits, stuck, only} {
		if len(out.Rows) > 1 {
			s.Text("\n")
			out.Print()
		}
	}
	// Other fixes may need a topic at another broker, as moving its timers does.
	sole := slices.DeleteFunc(slices.Clone(d.Items), func(i drain.Item) bool { return i.Kind != drainwire.SoleTopic })
	s.printRemedies(append(sole, slices.DeleteFunc(d.Items, func(i drain.Item) bool { return i.EndsByItself() || i.Warns })...))
	for _, what := range d.Unknown {
		s.Text("\n")
		s.Wrapped("Unknown: %s", what)
	}
	if len(d.Unstarted) > 0 {
		s.Text("\n")
		s.Wrapped("These groups have no known members: %s. The drain has waited for them only in the topics in which they have offsets. If one needs another topic of %s, start it before you switch that off.",
			joined(d.Unstarted), d.Broker)
	}
}

// warnOfDrain notes what will be different without the broker, although it does not stop the drain.
func (s *session) warnOfDrain(d drain.Status) {
	for _, i := range d.Items {
		if i.Warns {
			s.warn(i.Remedy.String(), i.Commands)
		}
	}
}

// warn notes a difference between brokers, with the commands that would remove it.
func (s *session) warn(difference string, commands []string) {
	s.Note("warning: %s", difference)
	for _, command := range commands {
		s.Note("to avoid that: %s", s.Reaching(command))
	}
}

// withReach returns a copy of items whose commands reach the cluster that this command has asked.
func (s *session) withReach(items []drain.Item) []drain.Item {
	items = slices.Clone(items)
	for i := range items {
		items[i].Commands = admin.Map(items[i].Commands, s.Reaching)
	}
	return items
}

// maxRemedies bounds the fixes that are printed for one kind of items. The next run prints the next ones.
const maxRemedies = 10

func (s *session) printRemedies(items []drain.Item) {
	printed, ofKind, more := make(map[string]bool), make(map[drainwire.Kind]int), 0
	for _, i := range items {
		if i.Remedy.IsZero() || printed[i.Remedy.String()] {
			continue
		}
		printed[i.Remedy.String()] = true
		if ofKind[i.Kind]++; ofKind[i.Kind] > maxRemedies {
			more++
			continue
		}
		s.Text("\n")
		s.Wrapped("%v", i.Remedy)
		for _, command := range i.Commands {
			s.Text("  %s\n", command)
		}
	}
	if more > 0 {
		s.Text("\nFurther fixes like these: %d; --json has them all.\n", more)
	}
}

// printWaysOn ends the output of a drain that is not done: with what could shorten a wait, and with the
// commands that continue from here.
func (s *session) printWaysOn(d drain.Status, force bool) {
	if d.Draining {
		s.printRemedies(slices.DeleteFunc(s.withReach(d.Items), func(i drain.Item) bool { return !i.EndsByItself() || len(i.Commands) == 0 }))
	}
	for _, way := range d.WaysOn(force) {
		s.Text("\n%s\n  %s\n", way.Purpose.String(), s.Reaching(way.Command))
	}
}

func clusterUndrain(flags) action {
	return func(ctx context.Context, s *session) error {
		name := s.Args[0]
		err := s.checkInScope(ctx, name)
		if err == nil {
			err = drain.Cancel(ctx, drain.EnvOf(s.Admin), name)
		}
		return s.Report(err, object{"brokerName": name, "draining": false}, "broker %s is not draining; producers use it again within 30 s\n", name)
	}
}
